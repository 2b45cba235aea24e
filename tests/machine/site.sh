# The emulated server pve-01, with two more nodes and a collector as containers. Sourced by run.sh,
# which sets `machine`, `base` and `debs`.
# shellcheck shell=bash disable=SC2154

# shellcheck source=../packages/machines.sh
. "$(dirname "${BASH_SOURCE[0]}")/../packages/machines.sh"

collector=10.20.0.10
alerts=/var/lib/quorate/collector/alerts
qemu=

# Runs a command line as root on the server. The connection outlives an edit of sshd's settings.
server() { # COMMAND
  ssh -q -F none -i "$machine/key" -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
    -o ConnectTimeout=20 -o ServerAliveInterval=20 -o ControlMaster=auto -o ControlPersist=yes -o "ControlPath=$work/ssh" \
    root@10.20.0.11 "export DEBIAN_FRONTEND=noninteractive; $1"
}
hang_up() { ssh -q -F none -o "ControlPath=$work/ssh" -O exit server 2>/dev/null || true; }
monitor() { echo "$1" | socat -t 1 - "UNIX-CONNECT:$work/monitor" >/dev/null; }
quorate() { on collector quorate "$@" </dev/null; }

# There is one processor, because with two QEMU 7.2 can execute kernel code while it is being patched.
power_on() {
  : > "$work/console"
  qemu-system-x86_64 -M q35 -cpu qemu64,+rdrand -accel "${QUORATE_LAB_ACCEL:-tcg}" -m 1536 -display none -vga none \
    -chardev "file,id=console,path=$work/console,append=on" -serial chardev:console \
    -monitor "unix:$work/monitor,server,nowait" \
    -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd \
    -drive "if=pflash,format=raw,file=$work/firmware.fd" \
    -drive "if=virtio,format=qcow2,cache=unsafe,file=$work/disk.qcow2" \
    -device pcie-root-port,id=slot1,chassis=1 -device pcie-root-port,id=slot2,chassis=2 -device qemu-xhci \
    -netdev tap,id=cable1,ifname=tap1,script=no ${card1:+-device "$card1"} \
    -netdev tap,id=cable2,ifname=tap2,script=no -device "$card2" \
    -netdev tap,id=cable3,ifname=tap3,script=no -device "$card3" \
    -device i6300esb -global ICH9-LPC.noreboot=off </dev/null 2>"$work/qemu" &
  qemu=$!
}
card1=e1000e,id=card1,netdev=cable1,bus=slot1,mac=00:1b:21:00:01:01,romfile=
card2=vmxnet3,id=card2,netdev=cable2,bus=slot2,mac=00:1b:21:00:01:02,romfile=
card3=usb-net,id=card3,netdev=cable3,mac=00:1b:21:00:01:03

cut_power() {
  hang_up
  [ -z "$qemu" ] || { kill "$qemu" 2>/dev/null || true; wait "$qemu" || true; }
  qemu=
}

# Under emulation, the firmware needs over a minute after a reset, and seconds after a power cycle.
reboot_server() {
  shut_down --force
  power_on
}

shut_down() { # [OPTION]
  server "sync; systemctl poweroff ${1:-}" </dev/null || true
  timeout "$limit_s" tail --pid="$qemu" -f /dev/null || true
  cut_power
}

# Gives the server a new disk that starts as a copy of this one.
insert_disk() { # IMAGE FORMAT
  qemu-img create -q -f qcow2 -b "$1" -F "$2" "$work/disk.qcow2"
  cp "$machine/firmware.fd" "$work/"
}

is_member() { on pve-02 corosync-quorumtool -s | grep -q '^Nodes: *3$'; }
is_back() {
  is_member && server 'mountpoint -q /data && mountpoint -q /boot/efi && test -w / && ip link show bond0 | grep -q LOWER_UP'
}

# Prints `returns`, or where the boot has ended.
outcome_of_boot() {
  local end=$((SECONDS + 600)) dead_end login_end=
  while [ "$SECONDS" -lt "${login_end:-$end}" ]; do
    sleep 2
    dead_end=$(grep -aoE -m1 'grub rescue>|grub>|Enter username|Shell>|No bootable option|Press any key to continue|\(initramfs\)|Kernel panic|(emergency|rescue) mode' "$work/console" | head -n 1) || true
    [ -z "$dead_end" ] || { echo "$dead_end"; return; }
    grep -aq 'login:' "$work/console" || continue
    login_end=${login_end:-$((SECONDS + 120))}
    ! is_back >/dev/null 2>&1 </dev/null || { echo returns; return; }
  done
  if [ -z "$login_end" ]; then echo hangs; elif is_member; then echo 'no ssh or no mount'; else echo 'not in the cluster'; fi
}

boot_server() {
  power_on
  [ "$(outcome_of_boot)" = returns ] || {
    tail -n 40 "$work/console" >&2
    fail "the healthy server does not return"
  }
}

write_corosync_conf() {
  local n
  {
    printf 'totem {\n  version: 2\n  cluster_name: pve\n  config_version: 1\n  token: 10000\n}\n'
    printf 'system {\n  allow_knet_handle_fallback: yes\n  sched_rr: no\n}\n'
    printf 'logging {\n  to_syslog: yes\n}\nquorum {\n  provider: corosync_votequorum\n}\nnodelist {\n'
    for n in 1 2 3; do
      printf '  node {\n    name: pve-0%s\n    nodeid: %s\n    ring0_addr: 10.20.0.1%s\n    ring1_addr: 10.21.0.1%s\n  }\n' "$n" "$n" "$n" "$n"
    done
    printf '}\n'
  } > "$work/corosync.conf"
}

# The limits allow for emulation, so that no timing here says anything about Quorate.
start_collector() {
  check "the collector boots" boot collector "$collector"
  cp "$debs"/*.deb "$work/collector/root/root/"
  check "it gets its packages" on collector sh -c 'dpkg --install /root/quorate_*.deb /root/quorate-collector_*.deb'
  cat > "$work/collector/root/etc/quorate/collector.toml" <<TOML
[thresholds]
latency_warning_us = 60000000
latency_critical_us = 60000000
retransmits = 1000000
cpu_pressure_percent = 101
io_pressure_percent = 101
memory_pressure_percent = 101

[[dependency]]
service = "collector"
on = "external"

[[receiver.command]]
name = "file"
program = "/usr/bin/tee"
arguments = ["--append", "$alerts"]
TOML
  join=$(on collector quorate-collector init --address "$collector" | grep -o 'echo .*quorate-agent join .*')
  join+=' --cluster-id 0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c && systemctl start quorate-agent'
  check "it starts" on collector systemctl start quorate-collector
  check "and serves the time" on collector chronyd -x -f /dev/null 'local stratum 3' allow
}

start_node() { # NUMBER
  local name=pve-0$1
  check "$name boots" boot "$name" "10.20.0.1$1"
  ip link add "$name-b" master switch-b up type veth peer name eth1 netns "$(cat "$work/$name/init")"
  in_network_of "$name" ip address add "10.21.0.1$1/24" dev eth1
  in_network_of "$name" ip link set eth1 up
  cp "$work/corosync.conf" "$work/$name/root/etc/corosync/"
  cp "$debs"/quorate-agent_*.deb "$work/$name/root/root/"
  check "its corosync starts" on "$name" systemctl enable --now corosync
  check "it joins" on "$name" sh -c "dpkg --install /root/*.deb && $join"
}

# Leaves the disk of an enrolled server in ready.qcow2.
install_server() {
  insert_disk "$machine/disk.img" raw
  power_on
  check "the server boots" retry server true
  server 'cat > /etc/corosync/corosync.conf' < "$work/corosync.conf"
  server 'cat > /root/agent.deb' < "$(echo "$debs"/quorate-agent_*.deb)"
  server 'cd /etc/systemd/system && mkdir quorate-agent.service.d && cat > quorate-agent.service.d/lab.conf' \
    <<< $'[Service]\nTimeoutStartSec=120'
  check "it joins" server "systemctl restart corosync && dpkg --install /root/agent.deb && rm /root/agent.deb && $join"
  # Each copy of the disk needs a spool of its own.
  server 'systemctl stop quorate-agent && rm -r /var/lib/quorate/agent/spool'
  shut_down
  mv "$work/disk.qcow2" "$work/ready.qcow2"
}

build_site() {
  local n
  unpack "$base" collector pve-02 pve-03
  rm -f "$work"/base/etc/systemd/system/*/chrony.service
  ip link set lo up
  ip address add 10.20.0.1/24 dev switch
  ip link add switch-b up type bridge
  for n in 1 2 3; do
    ip tuntap add "tap$n" mode tap
    ip link set "tap$n" up master "$([ "$n" = 3 ] && echo switch-b || echo switch)"
  done
  write_corosync_conf
  start_collector
  start_node 2
  start_node 3
  install_server
}
