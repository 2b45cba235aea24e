#!/bin/bash
# Runs inside the lab machine. Starts agent and collector with the shipped units, and compares the
# sandboxed agent's facts with those of an unsandboxed agent on the same node.
#
#   init RESULTS
set -eu

results=${1:?usage: init RESULTS}
here=$(dirname "$0")
cluster_id=0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c

# shellcheck source=machine.sh
. "$here/machine.sh"
# shellcheck source=captures-node.sh
. "$here/captures-node.sh"

check() { # WHAT COMMAND...: checks once
  local what=$1
  shift
  if "$@" >/dev/null 2>&1; then
    log "ok: $what"
  else
    record_failure "FAILED: $what"
  fi
}

ask() { # SOCKET QUESTION
  perl -MIO::Socket::UNIX -e 'my $s = IO::Socket::UNIX->new(Peer => $ARGV[0]) or die "$ARGV[0]: $!";
    print $s "$ARGV[1]\n"; print while <$s>' "$@"
}

install_all() {
  install -m 755 "$here/quorate-agent" "$here/quorate-collector" /usr/bin/
  install -m 644 "$here"/quorate-*.{service,target} /etc/systemd/system/
  install -D -m 644 "$here/quorate.sysusers" /usr/lib/sysusers.d/quorate.conf
  install -D -m 644 "$here/quorate.tmpfiles" /usr/lib/tmpfiles.d/quorate.conf
  systemd-sysusers
  mkdir -p /etc/quorate
  echo '[alerts]' > /etc/quorate/collector.toml
  systemd-tmpfiles --create /usr/lib/tmpfiles.d/quorate.conf
  # Remove the unit's condition, because this agent is not enrolled yet.
  add_agent_dropin lab '[Unit]\nConditionPathExists=\n'
}

add_agent_dropin() { # NAME TEXT
  mkdir -p /etc/systemd/system/quorate-agent.service.d
  printf '%b' "$2" > "/etc/systemd/system/quorate-agent.service.d/$1.conf"
  systemctl daemon-reload
}

remove_agent_dropin() { # NAME
  rm "/etc/systemd/system/quorate-agent.service.d/$1.conf"
  systemctl daemon-reload
}

start_outside() {
  cat > /run/outside.toml <<'TOML'
state_dir = "/var/lib/outside"
socket = "/run/outside.sock"
TOML
  mkdir -p /var/lib/outside
  quorate-agent run --config /run/outside.toml >/run/outside.log 2>&1 &
}

reports() {
  ask /run/quorate/agent.sock report > "$results/inside.json" && ask /run/outside.sock report > "$results/outside.json"
}

# Lists the paths of values that are known outside the sandbox but not inside. Ignores the agent's
# own state, data that depends on timing (journal, tasks, tests), and read errors.
missing='
  def known: [paths(type != "object" and type != "array" and . != null)
    | select(.[0] != "agent" and .[0] != "tasks" and .[0] != "tests" and .[0:3] != ["journal", "known", "events"])
    | select(any(.[]; . == "problems" or . == "failed") | not)];
  ($outside[0] | known) - ($inside[0] | known) | map(map(tostring) | join("."))'
missing_inside() {
  reports && jq -cn --slurpfile outside "$results/outside.json" --slurpfile inside "$results/inside.json" "$missing"
}
nothing_is_missing() { [ "$(missing_inside)" = "[]" ]; }
is_missing() { missing_inside | jq -e "any(.[]; $1)"; }
inside_matches() { reports && jq -e "$1" "$results/inside.json"; }
outside_matches() { reports && jq -e "$1" "$results/outside.json"; }

agent_pid() { systemctl show -P MainPID quorate-agent.service; }
within() { nsenter --mount --target "$(agent_pid)" "$@"; }
mount_pve() { # STORAGE
  mount -t tmpfs pve /etc/pve
  printf 'dir: %s\n\tpath /var/lib/vz\n' "$1" > /etc/pve/storage.cfg
  # As with pmxcfs, this file tells an agent that the others have appeared.
  echo '{"starttime":1,"clinfo":1,"vmlist":1,"kvstore":{}}' > /etc/pve/.version
}
# Retry, because the agent can have a file open.
unmount_pve() { poll 10 'unmounting /etc/pve' umount /etc/pve; }

# Simulates a dead pmxcfs: the file system is still mounted, but has no server. The numbers are for
# mount(2).
kill_pve() {
  [ -e /dev/fuse ] || modprobe fuse
  perl -e 'open(my $fuse, "+<", "/dev/fuse") or die "/dev/fuse: $!";
    my ($source, $target, $type) = ("pmxcfs", "/etc/pve", "fuse");
    my $options = "fd=" . fileno($fuse) . ",rootmode=40000,user_id=0,group_id=0";
    syscall(165, $source, $target, $type, 0, $options) == 0 or die "mount: $!";'
}

has_bonds() { ! systemd-detect-virt --quiet --container; }

# Builds a single-node cluster.
build_single() {
  ip link set lo up
  cat > /etc/corosync/corosync.conf <<'CONF'
totem {
  cluster_name: lab
  version: 2
  secauth: on
}
nodelist {
  node {
    name: pve-01
    nodeid: 1
    ring0_addr: 127.0.0.1
  }
}
quorum {
  provider: corosync_votequorum
}
logging {
  to_syslog: yes
}
CONF
  corosync-keygen -l >/dev/null
  systemctl start corosync
}

status_matches() { systemctl show -P StatusText "$1" | grep -q "$2"; }

# Gives the agent a boot to judge: proxmox-boot-tool with the installed kernel. It is not booted.
prepare_boot() {
  rm -f /run/systemd/container
  mkdir -p /etc/kernel '/run/udev/links/disk\x2fby-uuid\x2fAAAA-0001'
  touch '/run/udev/links/disk\x2fby-uuid\x2fAAAA-0001/b8:2'
  echo AAAA-0001 > /etc/kernel/proxmox-boot-uuids
}

# Adds an ordering cycle, without telling the running systemd.
add_cycle() {
  mkdir -p /etc/systemd/system/lab.service.d
  printf '[Unit]\nBefore=basic.target\n' > /etc/systemd/system/lab.service.d/cycle.conf
}

# The sandbox keeps the host name that it starts with.
hostname pve-01
install_all
prepare_boot
mkdir -p /etc/pve
systemctl start dbus.service systemd-logind.service
# systemctl returns when the agent is ready. Corosync and /etc/pve do not exist yet.
systemctl start quorate-agent.service
check 'the agent is ready before there is a corosync' systemctl is-active quorate-agent.service
start_outside
# An agent reads the journal's history only once. Neither may find corosync's start in it.
poll 100 'the journal, read outside' outside_matches '.journal.known'
if has_bonds; then build_cluster; else build_single; fi
mount_pve first
poll 200 'corosync, seen inside the sandbox' inside_matches '.corosync.known.quorate == true'
check '/etc/pve, mounted after the start, is seen inside the sandbox' within grep -q first /etc/pve/storage.cfg
check 'and can be written' within touch /etc/pve/invitation
check 'while /etc/corosync cannot' sh -c "! nsenter --mount --target $(agent_pid) touch /etc/corosync/written"
has_bonds && poll 200 'LACP partners, seen inside the sandbox' \
  inside_matches '[.bonds.known[] | .slaves[] | .partner_mac | strings] | length == 2'
poll 400 'corosync -t, inside the sandbox' \
  inside_matches '.corosync_conf.known.start | .errors == [] and .rejection == null'
poll 100 'PSI, seen inside the sandbox' inside_matches '.host.known.pressure != null'
poll 100 'that / can be written' inside_matches '.boot.known.file_systems[] | select(.mount_point == "/") | .read_only == false'
poll 100 'the next kernel with its initrd and modules, seen inside the sandbox' \
  inside_matches '.boot.known.kernels.next | .has_modules and .initrd_bytes > 0'
check 'the ESP is found without its device' inside_matches '.boot.known.kernels.loader.esps[0].exists'
check 'the modules cannot be written' sh -c "! nsenter --mount --target $(agent_pid) touch /usr/lib/modules/written"
check 'no disk is visible' sh -c "[ -z \"\$(nsenter --mount --target $(agent_pid) find /dev -type b)\" ]"
check 'the units are read' inside_matches '.boot.known.units | .at_boot["corosync.service"] == "not_enabled" and .cycles == []'
add_cycle
poll 100 'a cycle that was never booted' inside_matches '.boot.known.units.cycles | any(index("lab.service"))'
rm -r /etc/systemd/system/lab.service.d
poll 100 'the end of that cycle' inside_matches '.boot.known.units.cycles == []'
poll 100 'the journal, seen inside the sandbox' inside_matches '.journal.known.events | length > 0'
poll 100 'routes and forwarding, seen inside the sandbox' inside_matches '.routes.known.forwards != null'
poll 100 'the storage, seen inside the sandbox' inside_matches '.storage.known.configured[0].id == "first"'
poll 100 'the storage, seen outside' outside_matches '.storage.known.configured[0].id == "first"'
poll 300 'the sandbox hides no value' nothing_is_missing
log "missing inside: $(missing_inside)"
log "known values outside: $(jq -c '[paths(type != "object" and type != "array" and . != null)] | length' "$results/outside.json"), inside: $(jq -c '[paths(type != "object" and type != "array" and . != null)] | length' "$results/inside.json")"
log "failed outside: $(jq -c '[to_entries[] | select(.value.failed?) | .key]' "$results/outside.json"), inside: $(jq -c '[to_entries[] | select(.value.failed?) | .key]' "$results/inside.json")"
log "problems inside: $(jq -c '[to_entries[] | select((.value.problems? // []) != []) | {(.key): .value.problems}]' "$results/inside.json")"
log "blind spots inside: $(jq -c .agent.known.blind_spots "$results/inside.json")"
cp "$results/inside.json" "$results/inside-first.json"
unmount_pve

# Restart pve-cluster under an agent that started after it.
mount_pve second
systemctl restart quorate-agent.service
check '/etc/pve, mounted before the start, is seen' within grep -q second /etc/pve/storage.cfg
check 'and can be written, too' within touch /etc/pve/invitation
unmount_pve
check 'it is gone inside the sandbox' sh -c "! nsenter --mount --target $(agent_pid) grep -q second /etc/pve/storage.cfg"
mount_pve third
check '/etc/pve, remounted, is seen' within grep -q third /etc/pve/storage.cfg
unmount_pve

# The agent must start even if pmxcfs is dead.
kill_pve
check 'a dead /etc/pve is inaccessible' sh -c 'stat /etc/pve 2>&1 | grep -q "not connected"'
check 'the agent starts anyway' systemctl restart quorate-agent.service
check 'and runs' systemctl is-active quorate-agent.service
check 'and did so at the first try' sh -c '[ "$(systemctl show -P NRestarts quorate-agent.service)" = 0 ]'
unmount_pve
mount_pve fourth
check '/etc/pve, restored while the agent runs, is seen' within grep -q fourth /etc/pve/storage.cfg
check 'and can be written' within touch /etc/pve/invitation
unmount_pve

# Verify that the comparison detects the settings that the unit must not have.
if has_bonds; then
  add_agent_dropin blind '[Service]\nPrivateUsers=yes\n'
  systemctl restart quorate-agent.service
  poll 200 'that PrivateUsers= hides LACP partners' is_missing '(contains("bonds") and contains("partner"))'
  hidden=bonds
else
  hidden=pressure
fi
add_agent_dropin blind '[Service]\nProcSubset=pid\n'
systemctl restart quorate-agent.service
poll 200 "that ProcSubset=pid hides the $hidden" is_missing "contains(\"$hidden\")"
add_agent_dropin blind '[Service]\nProtectKernelModules=yes\n'
systemctl restart quorate-agent.service
poll 200 'that hidden modules are unreadable, not missing' \
  inside_matches '.boot | .known.kernels == null and any(.problems[]; .source | contains("lib/modules"))'
remove_agent_dropin blind

# The watchdog restarts a hung agent.
add_agent_dropin watchdog '[Service]\nWatchdogSec=15\n'
systemctl restart quorate-agent.service
kill -STOP "$(systemctl show -P MainPID quorate-agent.service)"
restarted() { [ "$(systemctl show -P NRestarts quorate-agent.service)" -ge 1 ] && systemctl is-active quorate-agent.service; }
poll 120 'a hung agent is restarted' restarted
remove_agent_dropin watchdog
systemctl restart quorate-agent.service

# Set up the collector as root.
check 'the collector does not start before init' sh -c 'systemctl start quorate-collector.service && ! systemctl is-active quorate-collector.service'
quorate-collector init --address 127.0.0.1 > /run/collector.init
systemctl start quorate-collector.service
check 'the collector is ready' systemctl is-active quorate-collector.service
check 'it runs as its own user' sh -c '[ "$(ps -o user= -p "$(systemctl show -P MainPID quorate-collector.service)")" = quorate ]'
check 'it owns what root made' sh -c '[ -z "$(find /var/lib/quorate/collector ! -user quorate)" ]'
check 'its configuration is closed to others' sh -c '[ "$(stat -c %U:%G:%a /etc/quorate/collector.toml)" = root:quorate:640 ]'
check 'it reads its configuration again' systemctl reload quorate-collector.service
poll 60 'it reports the reload' status_matches quorate-collector.service 'Reloaded the configuration\|Waiting for the first'
token=$(quorate-collector add token --json | jq -r .token)
listens() { (exec 3<>/dev/tcp/127.0.0.1/7461) 2>/dev/null; }
poll 60 'the enrolment' listens
echo "$token" | quorate-agent join 127.0.0.1 --cluster-id "$cluster_id" >/dev/null
poll 120 'the agent says that its collector is connected' status_matches quorate-agent.service 'its collector is connected'
poll 120 'the collector reports the node' status_matches quorate-collector.service '^1 of .* nodes report'
kill -KILL "$(systemctl show -P MainPID quorate-agent.service)"
journal_has_node_field() { journalctl -u quorate-collector.service QUORATE_NODE=pve-01 -o json | jq -e 'select(.MESSAGE | contains("stream ended"))'; }
poll 120 'the journal can be filtered by node' journal_has_node_field
check 'the collector logs its fields in the message' sh -c "journalctl -u quorate-collector.service -o cat | grep -q 'stream ended.*node=\"pve-01\"'"
level() { journalctl -u "$1" -o json | jq -se "any(.[]; .PRIORITY == \"$2\" and .SYSLOG_IDENTIFIER == \"$3\")"; }
check 'lines of the agent have their level' level quorate-agent.service 6 quorate-agent
check 'and none has it in its text' sh -c "! journalctl -u quorate-agent.service -o cat | grep -q '^<[0-9]>'"
check 'lines of the collector have their level' level quorate-collector.service 6 quorate-collector
log "$(journalctl -u quorate-agent.service -u quorate-collector.service --no-pager -o short-precise | tail -n 40)"
systemctl stop quorate-collector.service quorate-agent.service

# The test runner shows only the end of the log.
log "end, failed=$failed$failures"
exit "$failed"
