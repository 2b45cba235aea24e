#!/bin/bash
# Runs inside the lab machine. Tests the packages on a whole cluster, in which each node and the
# collector is a container with systemd. It installs the packages, enrols the
# nodes, fails a port and a switch, upgrades while the nodes log, and purges
# everything.
#
#   init RESULTS
#
# A failed check fails the run, but the script continues. The log is saved as RESULTS/packages.txt.
# run-machine.sh reads the next line.
# memory: 4096
set -eu

results=${1:?usage: init RESULTS}
here=$(cd "$(dirname "$0")" && pwd)
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive
# shellcheck disable=SC1091 # the number of nodes, and the two versions
. "$here/settings"
: "${nodes:?}" "${this:?}" "${next:?}"

# shellcheck source=machine.sh
. "$here/machine.sh"
# shellcheck source=packages-node.sh
. "$here/packages-node.sh"

# Under emulation one poll takes seconds, and all nodes share the CPU.
timeout_s=900
# Time for all effects of a failure or an upgrade to appear.
settle_s=60
received=/var/lib/quorate/collector/received

record() {
  log "$*"
  printf '%s\n' "$*" >> "$results/packages.txt"
}
ok() { record "ok: $*"; }
fail() {
  record "FAILED: $*"
  failed=1
}
check() { # WHAT COMMAND...: checks once
  local what=$1
  shift
  if "$@" > /lab/output 2>&1; then ok "$what"; else
    fail "$what"
    tail -n 20 /lab/output
  fi
}
wait_for() { # WHAT COMMAND...: retries until it succeeds
  local what=$1 since=$SECONDS
  shift
  until "$@" > /lab/output 2>&1; do
    if [ "$((SECONDS - since))" -ge "$timeout_s" ]; then
      fail "$what"
      tail -n 20 /lab/output
      return 0
    fi
    sleep 1
  done
  ok "$what"
}

every_node() { seq "$nodes" | while read -r n; do name_of "$n"; echo; done; }
all() { # COMMAND...: succeeds if it does for every node
  local in
  for in in $(every_node); do "$@" "$in" || return 1; done
}

quorate() { on pve-01 quorate "$@"; }
# Compares the exit code, which encodes the verdict.
answers() { # CODE ARGUMENT...: quorate exits with CODE
  local expected=$1 code=0
  shift
  quorate "$@" || code=$?
  [ "$code" = "$expected" ]
}
status_matches() { quorate status --json | jq -e "$1"; }
problem() { quorate why --problems --json | jq -e "any(.clusters[0].problems[]; $1)"; }
no_open_problems() { quorate status --json | jq -e '[.clusters[0].problems[] | select(.closed == null and .severity != "info")] == []'; }

# Prints one line per alert received since the last `forget`.
messages() { tail -n "+$((alert_offset + 1))" "/lab/collector/root$received" 2>/dev/null | jq -r '"\(.kind) \(.problem.rule) \(.problem.subject)"'; }
forget() { alert_offset=$({ cat "/lab/collector/root$received" 2>/dev/null; } | wc -l); }
alert_offset=0
alerts_are() { [ "$(messages)" = "$1" ]; }

# Lists all files, except /results and the backup files of useradd and userdel.
listing() { # NAME
  on "$1" find / -xdev \( -path /proc -o -path /sys -o -path /dev -o -path /run -o -path /tmp -o -path /packages -o -path /results \
    -o -path '/etc/*-' \
    -o -path /var/lib/dpkg -o -path /var/log -o -path /var/cache -o -path /var/lib/apt \) -prune -o -printf '%M %u %g %p\n' | sort
}

install_on() { # VERSION NAME PACKAGE...
  local version=$1 in=$2 files=() package
  shift 2
  for package in "$@"; do files+=("/packages/${package}_${version}_amd64.deb"); done
  on "$in" env DEBIAN_FRONTEND=noninteractive dpkg --install "${files[@]}" >> "/lab/$in/dpkg" 2>&1
}
on_node() { install_on "$1" "$2" quorate-agent quorate; }
has_version() { # VERSION NAME
  [ "$(on "$2" dpkg-query -W -f '${Version}' quorate-agent)" = "$1" ]
}

build_site() {
  local n in
  # Install into the lower layer that all containers share.
  install -m 755 "$here/fleet" /usr/local/bin/fleet
  mark_clock_synchronised
  set_cpu_quota
  make_roots
  lay_out_pve
  cable_up
  for n in $(seq "$nodes"); do make_node "$n"; done
  make_root collector
  boot collector
  for in in $(every_node); do boot "$in" "$pve:/etc/pve"; done
  log "all have booted"
  for in in $(every_node); do on "$in" systemctl enable --now --no-block corosync.service; done
  wait_for "$nodes nodes are one corosync cluster" all sees_all_nodes
}
sees_all_nodes() { on "$1" corosync-quorumtool -s | grep -q "^Nodes: *$nodes\$"; }

install_all() {
  local in
  for in in "$purged" collector; do listing "$in" > "/lab/$in/before"; done
  on collector cat /etc/passwd > /lab/collector/passwd
  check "dpkg installs the collector's package" install_on "$this" collector quorate-collector quorate
  check "dpkg installs the agent's on $nodes nodes" all on_node "$this"
  check "no agent runs before its node is enrolled" all agent_is inactive
}
agent_is() { [ "$(on "$2" systemctl show -P ActiveState quorate-agent.service)" = "$1" ]; }

# High thresholds keep slow emulation and closely spaced failures from opening problems.
set_up_collector() {
  cat > /lab/collector/root/etc/quorate/collector.toml <<TOML
[thresholds]
latency_warning_us = 60000000
latency_critical_us = 60000000
clock_skew_ms = 60000
retransmits = 1000000
flaps = 100
cpu_pressure_percent = 101
io_pressure_percent = 101
memory_pressure_percent = 101

[[switch]]
name = "sw-a"
ports = ["*/eno0"]

[[switch]]
name = "sw-b"
ports = ["*/eno1", "*/eno2"]

[[dependency]]
service = "collector"
on = "external"

[[receiver.command]]
name = "lab"
program = "/bin/sh"
arguments = ["-c", "tr -d '\\\\n' >> $received; echo >> $received"]
changes = false
TOML
  check 'init sets the collector up' on collector sh -c "quorate-collector init --address $collector_address > /root/init"
  check 'collector.toml is valid' on collector quorate-collector check-config
  check 'systemctl starts the collector' on collector systemctl start quorate-collector.service
}

join_all() {
  local command
  command=$(on collector grep -o 'echo .*quorate-agent join .*' /root/init | head -n 1)
  record "  as init prints it: echo … |${command#*|}"
  check 'the command that init printed joins every node' all run_printed "$command"
  wait_for 'quorate status shows all of them' status_matches \
    ".clusters[0].nodes | length == $nodes and all(.[]; .agent_state == \"connected\" and .total_votes == $nodes and
      (.links | length == 2 and all(.[]; .peers_connected == $nodes - 1)))"
  check 'every agent runs by its unit' all agent_is active
  check 'in its sandbox' all is_confined
}
run_printed() { on "$2" sh -c "$1"; }
# Checks the sandbox: only CAP_NET_ADMIN, no new privileges, a seccomp filter and a read-only /.
is_confined() {
  local pid
  pid=$(on "$1" systemctl show -P MainPID quorate-agent.service)
  on "$1" grep -q '^CapBnd:.*0000000000001000$' "/proc/$pid/status" &&
    on "$1" grep -q '^NoNewPrivs:.*1$' "/proc/$pid/status" && on "$1" grep -q '^Seccomp:.*2$' "/proc/$pid/status" &&
    on "$1" sh -c "! nsenter --mount --target $pid touch /usr/written"
}

# Checks that a failure sends exactly one alert, and its recovery one more. The verdict is requested
# for an unaffected node.
test_failure() { # WORDS RULE SUBJECT INJECT... -- REPAIR...
  local words=$1 rule=$2 subject=$3 inject=()
  shift 3
  while [ "$1" != -- ]; do inject+=("$1"); shift; done
  shift
  wait_for 'nothing is wrong, and a reboot of pve-02 is a GO' is_healthy
  forget
  "${inject[@]}"
  wait_for "$words: one alert arrives" alerts_are "opened $rule $subject"
  record "  $(tail -n 1 "/lab/collector/root$received" | jq -r .summary)"
  check 'quorate status lists it' problem ".rule == \"$rule\" and .subject.label == \"$subject\" and .closed == null"
  check 'quorate status shows it' status_prints "$rule" "$subject"
  sleep "$settle_s"
  check 'a reboot of pve-02 is no longer GO' is_warn_or_no_go
  record "  $(quorate check pve-02 | head -n 1)"
  check 'no further alert arrives' alerts_are "opened $rule $subject"
  "$@"
  wait_for 'the repair resolves the problem and sends an alert' alerts_are "opened $rule $subject
over $rule $subject"
}
is_healthy() { no_open_problems && answers 0 check pve-02; }
is_warn_or_no_go() { ! answers 0 check pve-02 && ! answers 3 check pve-02; }
status_prints() { # RULE SUBJECT: the headline of this open problem
  local news
  news=$(quorate status --json | jq -er --arg rule "$1" --arg subject "$2" \
    '[.clusters[0].problems[] | select(.rule == $rule and .subject.label == $subject and .closed == null)][0].headline') &&
    quorate status | tr -s ' \n' ' ' | grep -qF "$news"
}

spool_of() { ask_agent "$1" report | jq -c '.agent.known.spool'; }
ask_agent() { # NAME QUESTION
  on "$1" perl -MIO::Socket::UNIX -e 'my $s = IO::Socket::UNIX->new(Peer => "/run/quorate/agent.sock") or die $!;
    print $s "$ARGV[0]\n"; print while <$s>' "$2"
}

upgrade_all() {
  local in before
  forget
  for in in $(every_node); do start_logging "$in"; done
  for in in $(every_node); do
    check "dpkg upgrades $in while its journal is written" on_node "$next" "$in"
  done
  # Restart the collector while a port is down.
  before=$(collector_pid)
  set_ports down p2-1
  check 'dpkg upgrades the collector' install_on "$next" collector quorate-collector quorate
  check 'it was restarted' was_restarted "$before"
  set_ports up p2-1
  check 'all nodes have the next version' all has_version "$next"
  wait_for 'all agents are connected' status_matches ".clusters[0].nodes | length == $nodes and all(.[]; .agent_state == \"connected\")"
  wait_for 'no problem is open' no_open_problems
  sleep "$settle_s"
  check 'the only alerts are about the port' only_port_alerts
  log "$(messages)"
}
collector_pid() { on collector systemctl show -P MainPID quorate-collector.service; }
was_restarted() { [ "$(collector_pid)" != "$1" ] && on collector systemctl is-active quorate-collector.service; }
only_port_alerts() { ! messages | grep -v ' bond-degraded pve-02/bond0$'; }

audit_all() {
  local in
  for in in $(every_node); do
    stop_logging "$in" > "/lab/$in/lines"
    spool_of "$in" > "/lab/$in/spool"
  done
  on collector quorate-collector operator add lab --role viewer --out /root/lab.json
  wait_for 'the collector has every event exactly once' all has_all_events_of
  quorate why --events --json --lines all > "$results/events.jsonl"
  check 'every logged line is stored exactly once' all lines_are_stored
  check 'the port going down and up is stored' port_events_are_stored
  check 'no agent dropped an event' all nothing_was_lost
  for in in $(every_node); do
    record "  $in: events 1 to $(jq .last "/lab/$in/spool") of spool $(jq -r '.id[0:8]' "/lab/$in/spool"), $(cat "/lab/$in/lines") lines logged"
  done
}
kept() { on collector fleet --audit /root/lab.json; }
has_all_events_of() {
  kept | jq -se --argjson spool "$(cat "/lab/$1/spool")" --arg node "$1" '[.[] | select(.node == $node)] |
    length == 1 and all(.[]; .spool == $spool.id and .first == 1 and .last >= $spool.last and .count == .last)'
}
lines_are_stored() {
  jq -se --arg node "$1" --argjson count "$(cat "/lab/$1/lines")" '
    [.[] | select(.node == $node) | .sentence | capture("line (?<n>[0-9]+) of the lab") | .n | tonumber] | sort == [range(1; $count + 1)]' \
    "$results/events.jsonl"
}
port_events_are_stored() { jq -se '[.[] | select(.node == "pve-02" and (.sentence | test("eno1")))] | length >= 2' "$results/events.jsonl"; }
nothing_was_lost() { jq -e '.records_dropped == 0 and .records_damaged == 0 and .overflows == 0' "/lab/$1/spool"; }

purge_all() {
  check "dpkg purges $purged" on "$purged" dpkg --purge quorate-agent quorate
  listing "$purged" > "/lab/$purged/after"
  check "and leaves nothing there" diff "/lab/$purged/before" "/lab/$purged/after"
  check "nor in /run" on "$purged" test ! -e /run/quorate
  check "dpkg purges the collector" on collector dpkg --purge quorate-collector quorate
  on collector rm -f /root/init /root/lab.json
  listing collector > /lab/collector/after
  check "and leaves nothing there" diff /lab/collector/before /lab/collector/after
  on collector cat /etc/passwd > /lab/collector/passwd.after
  check "nor a user" diff /lab/collector/passwd /lab/collector/passwd.after
}

purged=$(name_of "$nodes")
build_site
if [ "$failed" = 0 ]; then
  install_all
  set_up_collector
  join_all
fi
if [ "$failed" = 0 ]; then
  test_failure 'a port of pve-03 is pulled' bond-degraded pve-03/bond0 set_ports down p3-1 -- set_ports up p3-1
  test_failure 'the switch sw-a is killed' switch-down 'switch sw-a' set_switch down sw-a -- set_switch up sw-a
fi
if [ "$failed" = 0 ]; then
  upgrade_all
  audit_all
  purge_all
fi
[ "$failed" = 0 ] || on collector journalctl --no-pager -n 100 -u quorate-collector.service || true
log "end, failed=$failed"
exit "$failed"
