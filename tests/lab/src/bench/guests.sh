# Simulates a node's virtual machines: their files, processes, tasks and interfaces. The benchmark
# appends a call of one of these functions.
# shellcheck shell=bash

TASKS=/var/log/pve/tasks

create_guests() { # FIRST LAST
  local id ids='' node
  node=$(cat /etc/hostname)
  mkdir -p /etc/pve/qemu-server /run/qemu-server "$TASKS"
  for id in $(seq "$1" "$2"); do
    printf '%s\n' 'cores: 2' 'memory: 4096' "name: guest-$id" 'onboot: 1' "scsi0: local-lvm:vm-$id-disk-0,size=32G" \
      "net0: virtio=BC:24:11:00:0${id:0:1}:${id:1},bridge=vmbr0,firewall=1" > "/etc/pve/qemu-server/$id.conf"
    ids+="${ids:+,}\"$id\":{\"node\":\"$node\",\"type\":\"qemu\",\"version\":1}"
    echo "$(upid "$id" qmcreate) 655B1C81 OK" >> "$TASKS/index"
  done
  echo "{\"version\":1,\"ids\":{$ids}}" > /etc/pve/.vmlist
  echo '{"starttime":1,"vmlist":1}' > /etc/pve/.version
  : > "$TASKS/active"
  ip link add vmbr0 up type bridge
  ip link add nic0 up master vmbr0 type veth peer name cable0
  ip link set cable0 up
}

upid() { # ID KIND
  printf 'UPID:%s:%08X:00000001:655B1C80:%s:%s:root@pam:' "$HOSTNAME" $$ "$2" "$1"
}

# A guest with a firewall has four interfaces.
run_guest() { # ID
  local pidfile=/run/qemu-server/$1.pid
  ip tuntap add "tap$1i0" mode tap
  # 0x400454ca is TUNSETIFF, 0x1002 is IFF_TAP | IFF_NO_PI. The tap has carrier while it is open.
  # shellcheck disable=SC2016 # Perl's variables
  (exec -a kvm perl -e 'open($tun, "+<", "/dev/net/tun") or die; $request = pack("a16 S x22", shift, 0x1002);
    ioctl($tun, 0x400454ca, $request) or die; sleep' "tap$1i0" -pidfile "$pidfile") &>/dev/null &
  echo $! > "$pidfile"
  ip -batch - <<BATCH
link add fwbr$1i0 type bridge
link add fwln$1i0 master fwbr$1i0 type veth peer name fwpr$1p0
link set fwpr$1p0 master vmbr0
link set tap$1i0 master fwbr$1i0
link set fwbr$1i0 up
link set fwln$1i0 up
link set fwpr$1p0 up
link set tap$1i0 up
BATCH
}

run_guests() { # FIRST LAST
  local id
  # As on Proxmox VE, guests' interfaces have no IPv6.
  echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6
  for id in $(seq "$1" "$2"); do run_guest "$id"; done
}

# Starts one guest every 3 s, each in a task that takes a second.
start_guests() { # FIRST LAST
  local id next
  for id in $(seq "$1" "$2"); do
    sleep 3 &
    next=$!
    echo "$(upid "$id" qmstart) 0" > "$TASKS/active.tmp"
    mv "$TASKS/active.tmp" "$TASKS/active"
    run_guest "$id"
    sleep 1
    echo "$(upid "$id" qmstart) 1 655B1C81 OK" > "$TASKS/active.tmp"
    mv "$TASKS/active.tmp" "$TASKS/active"
    echo "$(upid "$id" qmstart) 655B1C81 OK" >> "$TASKS/index"
    wait "$next"
  done
}
