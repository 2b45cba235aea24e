#!/bin/bash
# Like run-machine.sh, but boots the lab machine as a container, which takes seconds instead of
# minutes. Bonds and VLANs work only if the host's kernel has them.
#
#   run-container.sh MACHINE RESULTS SECONDS INIT [FILE...]
#
# Files in the container's /dev replace the disks and the serial port. Needs root.
set -eu

# A private mount namespace removes all mounts on exit, even after a kill.
[ -n "${LAB_IS_PRIVATE:-}" ] || LAB_IS_PRIVATE=1 exec unshare --mount --propagation private bash "$0" "$@"

machine=${1:?usage: run-container.sh MACHINE RESULTS SECONDS INIT [FILE...]}
results=${2:?no directory for the results}
seconds=${3:?no number of seconds}
init=${4:?no script to run}
shift 4

# shellcheck source=run-files.sh
. "$(dirname "$0")/run-files.sh"

work=$(mktemp -d "${TMPDIR:-/tmp}/quorate-lab.XXXXXX")
group=$work/cgroups/quorate-lab-$$
container=
clean() {
  if [ -n "$container" ]; then kill -KILL "$container" 2>/dev/null && wait "$container" 2>/dev/null; fi
  for _ in $(seq 50); do
    if find "$group" -depth -type d -exec rmdir {} + 2>/dev/null; then break; fi
    sleep 0.1
  done
  umount "$work/cgroups" "$work/lower" 2>/dev/null || true
  rm -rf --one-file-system "$work"
}
trap clean EXIT
trap 'exit 130' INT TERM HUP

mkdir "$work"/{lower,upper,scratch,root,cgroups}
pack_input "$init" "$@"
: > "$work/results.tar"
mount -o loop,ro,noload "$machine/root.img" "$work/lower"
mount -t cgroup2 cgroup2 "$work/cgroups"
mkdir "$group"

# PID 1 of the container: mounts the kernel file systems and executes systemd.
boot() {
  mount -t overlay -o "lowerdir=$work/lower,upperdir=$work/upper,workdir=$work/scratch" overlay "$work/root"
  cd "$work/root"
  mount -t proc proc proc
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs dev
  mount -t tmpfs -o mode=755 tmpfs run
  mkdir -p dev/{pts,shm,net}
  mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts dev/pts
  mount -t tmpfs -o mode=1777 tmpfs dev/shm
  local device
  for device in null zero full random urandom tty fuse net/tun; do lend "/dev/$device" "dev/$device"; done
  lend "$work/input.tar" dev/vdb
  lend "$work/results.tar" dev/vdc
  lend "$work/output-pipe" dev/ttyS1
  ln -s pts/ptmx dev/ptmx
  ln -s /proc/self/fd dev/fd
  ln -s fd/0 dev/stdin
  ln -s fd/1 dev/stdout
  ln -s fd/2 dev/stderr
  hostname lab
  mkdir .old
  pivot_root . .old
  # Mounts must be shared, or services with a mount namespace miss later mounts.
  exec chroot . /bin/sh -c 'umount -l /.old; rmdir /.old; mount --make-rshared /
    exec env -i container=lab PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --log-target=journal --show-status=no'
}
lend() { # FILE PLACE
  : > "$2"
  mount --bind "$1" "$2"
}
enter() {
  echo "$BASHPID" > "$group/cgroup.procs"
  exec setpriv --pdeathsig KILL unshare --cgroup --mount --uts --ipc --net --pid --fork --kill-child bash -euc boot
}
export work
export -f boot lend

# Stream the machine's output.
mkfifo "$work/output-pipe"
tee "$work/log" <"$work/output-pipe" >&2 &
exec 3>"$work/output-pipe"
enter </dev/null >"$work/console" 2>&1 3>&- &
container=$!

while kill -0 "$container" 2>/dev/null; do
  if [ "$SECONDS" -ge "$seconds" ]; then
    echo "run-container: the container did not end within $seconds s and was ended" >&2
    exit 1
  fi
  sleep 0.2
done
container=
exec 3>&-

unpack_results
