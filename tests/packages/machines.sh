# Machines with a real systemd, as containers on one switch. Sourced by the tests beside it,
# which it starts again in namespaces.
# shellcheck shell=bash

# The first process of a namespace gets only the signals that it handles. Outside, the trap
# delays the cleanup until the namespaces have ended.
trap 'exit 130' INT TERM HUP

# Everything runs in namespaces, whose end removes all processes, mounts and links.
if [ $$ != 1 ]; then
  work=$(mktemp -d)
  export work
  mkdir "$work/cgroups"
  trap 'rm -rf --one-file-system "$work"' EXIT
  # Control groups outlive namespaces, so remove them from outside, once their processes are gone.
  unshare --mount --propagation private bash -c '
    mount -t cgroup2 cgroup2 "$work/cgroups"
    export group=$work/cgroups/quorate-release-$$
    trap "for _ in {1..50}; do find $group -depth -type d -exec rmdir {} + 2>/dev/null && break; sleep 0.2; done" EXIT
    mkdir "$group"
    unshare --net --pid --mount-proc --fork --kill-child bash "$@"' bash "$0" "$@"
  exit
fi
: "${group:?}"
# shellcheck source=common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

limit_s=300

on() { # MACHINE COMMAND...
  nsenter --target "$(cat "$work/$1/init")" --mount --uts --ipc --net --pid --cgroup --root --wd \
    env -i HOME=/root PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive "${@:2}"
}
in_network_of() { nsenter --target "$(cat "$work/$1/init")" --net "${@:2}"; }

retry() { # COMMAND...
  local end=$((SECONDS + limit_s))
  until "$@" >/dev/null 2>&1; do
    if [ "$SECONDS" -ge "$end" ]; then
      "$@"
      return
    fi
    sleep 0.5
  done
}

# Becomes the systemd of a machine.
init() { # MACHINE
  local device
  read -r pid _ </proc/self/stat
  cd "$work/$1/root" || exit
  mount -t proc proc proc
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs dev
  mkdir dev/pts dev/shm
  mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts dev/pts
  mount -t tmpfs -o mode=1777 tmpfs dev/shm
  for device in null zero full random urandom tty fuse; do
    touch "dev/$device"
    mount --bind "/dev/$device" "dev/$device"
  done
  ln -s pts/ptmx dev/ptmx
  cat proc/sys/kernel/random/uuid > ../boot_id
  mount --bind ../boot_id proc/sys/kernel/random/boot_id
  echo "$pid" > ../init
  mkdir .old
  pivot_root . .old
  exec chroot . /bin/sh -c 'umount -l /.old; rmdir /.old; mount --make-rshared /
    exec env -i container=lab /lib/systemd/systemd --log-target=journal --show-status=no'
}
export -f init

has_booted() { on "$1" systemctl is-active multi-user.target; }

boot() { # MACHINE ADDRESS
  local dir=$work/$1 cgroup
  cgroup=$(mktemp -d "$group/$1.XXXX")
  mkdir -p "$dir"/{upper,scratch,root}
  mountpoint -q "$dir/root" ||
    mount -t overlay -o "lowerdir=$work/base,upperdir=$dir/upper,workdir=$dir/scratch" overlay "$dir/root"
  echo "$1" > "$dir/root/etc/hostname"
  (
    echo 0 > "$cgroup/cgroup.procs"
    exec unshare --cgroup --mount --uts --ipc --net --pid --fork bash -euc 'init "$0"' "$1"
  ) </dev/null >"$dir/console" 2>&1 &
  retry has_booted "$1"
  # The link of an earlier boot can still be there.
  ip link delete "$1" 2>/dev/null || true
  ip link add "$1" master switch up type veth peer name eth0 netns "$(cat "$dir/init")"
  in_network_of "$1" ip address add "$2/24" dev eth0
  in_network_of "$1" ip link set eth0 up
}

power_off() { # MACHINE
  local pid
  pid=$(cat "$work/$1/init")
  # The shutdown can kill this command before it returns.
  on "$1" systemctl poweroff || true
  timeout "$limit_s" tail --sleep-interval=0.05 --pid="$pid" -f /dev/null
}

unpack() { # BASE MACHINE...
  local machine
  # An overlay cannot have its upper layer on another overlay, which /tmp can be.
  for machine in base "${@:2}"; do
    mkdir "$work/$machine"
    mount -t tmpfs -o mode=755 tmpfs "$work/$machine"
  done
  tar -xf "$1" -C "$work/base"
  rm -f "$work"/base/etc/apt/sources.list "$work"/base/etc/apt/apt.conf.d/*proxy* "$work"/base/etc/systemd/system/*/corosync.service
  find "$work/base/etc/systemd/system" -name '*.wants' -empty -delete
  ip link add switch up type bridge
}

start_corosync() { # NODE COUNT
  local n
  {
    printf 'totem {\n  version: 2\n  cluster_name: pve\n  config_version: 1\n}\n'
    # With real-time priority, a corosync that spins could starve the one that it waits for.
    printf 'system {\n  allow_knet_handle_fallback: yes\n  sched_rr: no\n  priority: max\n}\n'
    printf 'quorum {\n  provider: corosync_votequorum\n}\nnodelist {\n'
    for n in $(seq "$2"); do printf '  node {\n    name: pve-0%s\n    nodeid: %s\n    ring0_addr: 10.20.0.1%s\n  }\n' "$n" "$n" "$n"; done
    printf '}\n'
  } > "$work/$1/root/etc/corosync/corosync.conf"
  on "$1" systemctl start corosync
}
