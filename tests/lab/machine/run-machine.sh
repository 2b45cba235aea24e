#!/bin/bash
# Boots the lab machine, runs a script in it, and extracts the results.
#
#   run-machine.sh MACHINE RESULTS SECONDS INIT [FILE...]
#
# MACHINE is the output of build-machine.sh, and is not modified. INIT and the FILEs are copied into
# one directory, where INIT runs. RESULTS receives its files, exit code (`status`) and output
# (`log`). The machine is killed after SECONDS.
#
# Emulation is 10 to 20 times slower than the host, but works everywhere. Set QUORATE_LAB_ACCEL=kvm
# to use KVM.
set -eu

machine=${1:?usage: run-machine.sh MACHINE RESULTS SECONDS INIT [FILE...]}
results=${2:?no directory for the results}
seconds=${3:?no number of seconds}
init=${4:?no script to run}
shift 4

# shellcheck source=run-files.sh
. "$(dirname "$0")/run-files.sh"

command -v qemu-system-x86_64 >/dev/null || {
  echo "run-machine: qemu-system-x86_64 is not installed (apt-get install qemu-system-x86)" >&2
  exit 1
}

work=$(mktemp -d "${TMPDIR:-/tmp}/quorate-lab.XXXXXX")
qemu=
clean() {
  if [ -n "$qemu" ]; then kill -KILL "$qemu" 2>/dev/null || true; fi
  rm -rf "$work"
}
trap clean EXIT
trap 'exit 130' INT TERM HUP

pack_input "$init" "$@"
truncate -s 64M "$work/results.tar"
: > "$work/log"

# A line `# memory: N` in INIT sets the memory size in MiB.
memory=$(sed -n 's/^# memory: \([0-9]*\)$/\1/p' "$init")

# The unconnected NIC provides a bus address and a driver-reported speed, which a veth lacks. QEMU
# stores writes to the root disk in TMPDIR. no_timer_check avoids "IO-APIC + timer doesn't work!" on
# a busy host. There is one CPU, because with two QEMU 7.2 can execute kernel code while it is being
# patched (an int3 panic, about once in hundreds of boots).
TMPDIR=$work qemu-system-x86_64 -M q35 -cpu max -accel "${QUORATE_LAB_ACCEL:-tcg}" -m "${memory:-2048}" -display none -no-reboot \
  -serial "file:$work/console" -serial "file:$work/log" \
  -kernel "$machine/vmlinuz" -initrd "$machine/initrd" \
  -append 'root=/dev/vda rw console=ttyS0 quiet no_timer_check' \
  -drive "file=$machine/root.img,if=virtio,format=raw,cache=unsafe,snapshot=on" \
  -drive "file=$work/input.tar,if=virtio,format=raw,cache=unsafe,readonly=on" \
  -drive "file=$work/results.tar,if=virtio,format=raw,cache=unsafe" \
  -netdev hubport,id=nowhere,hubid=0 \
  -device virtio-net-pci,netdev=nowhere,mac=02:00:00:00:00:99,speed=25000,duplex=full,romfile= \
  </dev/null &
qemu=$!

printed=0
while kill -0 "$qemu" 2>/dev/null; do
  if [ "$SECONDS" -ge "$seconds" ]; then
    tail -n 30 "$work/console" >&2 || true
    echo "run-machine: the machine did not end within $seconds s and was ended" >&2
    exit 1
  fi
  sleep 1
  # Stream the machine's output.
  size=$(stat -c %s "$work/log")
  if [ "$size" -gt "$printed" ]; then
    tail -c "+$((printed + 1))" "$work/log" | head -c "$((size - printed))" >&2
    printed=$size
  fi
done
# QEMU's exit code can be lost after `kill -0`. The results show if the run succeeded.
wait "$qemu" || true
qemu=

unpack_results
