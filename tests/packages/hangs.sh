#!/bin/bash
# Checks that Quorate holds up nothing while /etc/pve or a storage hangs, on a node with real systemd
# and corosync that also runs the collector.
#
#   hangs.sh BASE THIS NEXT [--timed]
#
# The arguments are those of cluster.sh. With --timed, it compares a restart of corosync and a
# shutdown with and without Quorate, which needs an idle machine. Needs root.
set -euo pipefail

usage="usage: hangs.sh BASE THIS NEXT [--timed]"
base=${1:?$usage} this=${2:?$usage} next=${3:?$usage} timed=${4:-}

# shellcheck source=machines.sh
. "$(dirname "$0")/machines.sh"

root=$work/pve-01/root
mounts=(/etc/pve /mnt/pve/nas)
max_delay_ms=3000

node() { on pve-01 "$@"; }

# Gives the node a guest with a disk and an ISO image on a storage.
prepare() {
  unpack "$base" pve-01
  boot pve-01 10.20.0.11
  start_corosync pve-01 1
  node systemctl --quiet enable corosync

  mkdir -p "$root"/{this,next,etc/pve/qemu-server,mnt/pve/nas,var/log/pve/tasks}
  cp "$this"/*.deb "$root/this"
  cp "$next"/quorate-agent_*.deb "$root/next/agent.deb"
  cp "$(dirname "$0")/hung-mount.pl" "$root"
  echo '{"starttime":1}' > "$root/etc/pve/.version"
  printf 'nfs: nas\n\tpath /mnt/pve/nas\n' > "$root/etc/pve/storage.cfg"
  printf 'ide2: nas:iso/a.iso,media=cdrom\nscsi0: nas:100/vm-100-disk-0.raw\n' > "$root/etc/pve/qemu-server/100.conf"
}

install_all() {
  local command
  check "the packages can be installed" node sh -c 'dpkg -i /this/*.deb'
  command=$(node quorate-collector init --address 127.0.0.1 | grep -o 'echo .*quorate-agent join .*')
  check "the collector starts" node systemctl start quorate-collector
  check "the node joins" retry node sh -c "$command --cluster-id 0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c"
  check "the agent starts" node systemctl start quorate-agent
  check "and reads the node" retry has_logged "ready in"
}

is_mounted() { node grep -q "^hung $1 " /proc/mounts; }

# The server is the last process to end in a shutdown, which is the worst case.
hang() { # MOUNT killable|unkillable
  node systemd-run --quiet --unit=hung -p DefaultDependencies=no perl /hung-mount.pl "$@"
  retry is_mounted "$1"

  # The start of a guest makes the agent look at its files.
  node systemd-run --quiet bash -c 'mkdir -p /run/qemu-server; echo $BASHPID > /run/qemu-server/100.pid
    (sleep 1; touch /var/log/pve/tasks/active) &
    exec -a kvm perl -e sleep -- -pidfile /run/qemu-server/100.pid'
}

has_logged() { node journalctl --boot --unit=quorate-agent | grep "$1"; }
has_problem() { node quorate status --json | grep "\"$1\""; }
has_stored_shutdown() { grep -arq 'the node is shutting down' "$root/var/lib/quorate/agent/spool"; }
is_in_state() { [ "$(node systemctl show -P ActiveState "$1")" = "$2" ]; }

reports() { # TEXT
  # shellcheck disable=SC2016 # Perl's variables
  node perl -MIO::Socket::UNIX -e '$agent = IO::Socket::UNIX->new("/run/quorate/agent.sock") or die;
    print $agent "report\n"; print <$agent>' | grep -oF "$1"
}

# A process can be in this state for a moment, so callers retry.
has_stuck() { # MOST
  [ "$(node ps -eLo state= | grep -c D)" -le "$1" ]
}

survive_hang() { # MOUNT RULE
  hang "$1" unkillable
  check "the agent names $1" retry has_logged "$1/.* does not answer"

  for _ in 1 2 3; do
    check "it restarts" node systemctl restart quorate-agent
    check "and knows what hangs" retry reports "$1 hangs"
  done
  check "it can be upgraded" node dpkg -i /next/agent.deb
  check "the collector restarts" node timeout "$limit_s" systemctl restart quorate-collector
  check "and reports $2" retry has_problem "$2"
  check "one process is stuck, and one more for the network tests" retry has_stuck 2

  node umount --lazy --no-canonicalize "$1"
  check "the agent reads again while they are still stuck" retry reports '"name":"nas:iso/a.iso"'
  node systemctl stop hung
  check "they end with the server" retry has_stuck 0
}

# An agent that never finishes its start must delay neither a restart nor a boot of corosync.
never_start() {
  local dropin=$root/etc/systemd/system/quorate-agent.service.d/never.conf
  mkdir -p "${dropin%/*}"
  # Without its default dependencies, the machine counts as booted meanwhile.
  printf '[Unit]\nDefaultDependencies=no\n[Service]\nExecStartPre=/bin/sleep infinity\nTimeoutStartSec=infinity\n' > "$dropin"
  node systemctl daemon-reload
  node systemctl restart --no-block quorate-agent
  check "corosync restarts while the agent starts" node timeout "$limit_s" systemctl restart corosync

  power_off pve-01
  check "the node boots" boot pve-01 10.20.0.11
  check "with corosync" is_in_state corosync active
  check "while the agent still starts" is_in_state quorate-agent activating

  rm "$dropin"
  node systemctl daemon-reload
  node systemctl stop quorate-agent
  node systemctl start quorate-agent
}

watch_shutdown() {
  check "the order for a shutdown is in place" retry is_in_state quorate-shutdown.target active
  node systemd-run --quiet --unit=pve-guests --remain-after-exit -p TimeoutStopSec=infinity -p 'ExecStop=/bin/sleep infinity' true
  check "the node runs" retry reports '"state":"running"'
  if has_stored_shutdown; then fail "a restart of the agent counted as a shutdown"; fi

  node systemctl reboot
  check "the agent stores the shutdown" retry has_stored_shutdown
  check "and knows its kind" retry reports reboot.target
  check "the collector on this node learns of it" retry has_problem node-shutting-down
  check "the agent runs for as long as the guests stop" is_in_state quorate-agent active
}

milliseconds() { # COMMAND...
  local began=${EPOCHREALTIME/./}
  "$@" >&2 || fail "$*"
  echo $(((${EPOCHREALTIME/./} - began) / 1000))
}

# Returns when the agent's stop has begun.
disturb() { # AGENT
  local pid
  pid=$(node systemctl show -P MainPID quorate-agent)
  case $1 in
    restarting) node systemctl restart --no-block quorate-agent ;;
    upgrading) node systemd-run --quiet --collect --unit=upgrade dpkg -i /next/agent.deb ;;
    *) return 0 ;;
  esac
  node timeout "$limit_s" tail --sleep-interval=0.05 --pid="$pid" -f /dev/null
}

measure() { # AGENT MOUNT MODE
  local restart_ms shutdown_ms
  hang "$2" "$3"
  [ "$1" = absent ] || retry has_logged "$2/.* does not answer"

  disturb "$1"
  restart_ms=$(milliseconds node systemctl restart corosync)
  retry is_in_state upgrade inactive
  [ "$1" = absent ] || retry is_in_state quorate-agent active

  disturb "$1"
  shutdown_ms=$(milliseconds power_off pve-01)
  boot pve-01 10.20.0.11
  echo "$2 $3, agent $1: corosync restarts in $restart_ms ms, shutdown in $shutdown_ms ms"

  : "${without[restart $2 $3]:=$restart_ms}" "${without[shutdown $2 $3]:=$shutdown_ms}"
  [ $((restart_ms - ${without[restart $2 $3]})) -le $max_delay_ms ] || fail "Quorate delays corosync"
  [ $((shutdown_ms - ${without[shutdown $2 $3]})) -le $max_delay_ms ] || fail "Quorate delays the shutdown"
}

measure_all() { # AGENT...
  local agent mount mode
  for agent; do
    for mount in "${mounts[@]}"; do
      for mode in killable unkillable; do measure "$agent" "$mount" "$mode"; done
    done
  done
}

prepare
if [ "$timed" = --timed ]; then
  declare -A without
  measure_all absent
  install_all
  measure_all running restarting upgrading
else
  install_all
  survive_hang /etc/pve pmxcfs-silent
  survive_hang /mnt/pve/nas storage-inactive
  never_start
  watch_shutdown
fi
