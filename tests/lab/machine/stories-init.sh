#!/bin/bash
# Runs inside the lab machine, with a collector and three nodes that have real bonds, VLANs,
# corosync and agents. Each scenario injects one failure, and expects exactly one root incident with
# the right rule and subject.
#
#   init RESULTS
#
# A failed scenario fails the run, but the others continue. RESULTS receives `stories.txt`, and all
# incidents of each failed scenario. run-machine.sh reads the next line.
# nodes: 3
set -eu

results=${1:?usage: init RESULTS}
here=$(dirname "$0")
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

# shellcheck source=machine.sh
. "$here/machine.sh"
# shellcheck source=captures-node.sh
. "$here/captures-node.sh"
# shellcheck source=stories-node.sh
. "$here/stories-node.sh"

# Under emulation one poll takes seconds.
timeout_s=420
# Time for all effects of a failure to appear.
settle_s=45
# The incidents count as stable after this long without a change.
stable_s=45

mkdir -p /lab
install -m 755 "$here"/quorate* /usr/local/bin/
before=/lab/before.json
after=/lab/after.json

ask() { quorate "$@" --json --identity "$operator"; }
incidents() { ask incidents --all; }

is_healthy() {
  ask status | jq -e '.clusters[0].nodes | length == 3 and all(.[]; .agent_state == "connected" and .total_votes == 3
    and (.links | length == 2 and all(.[]; .peers_connected == 2)))'
}

# Selects incidents that opened or reopened since the baseline, except those with severity "info".
new_incidents='
  ($before[0].clusters[0].incidents | map({key: (.number | tostring), value: .}) | from_entries) as $was
  | [.clusters[0].incidents[] | select(.severity != "info")
     | $was[.number | tostring] as $old
     | select($old == null or ($old.closed != null and (.closed == null or .recurrences > $old.recurrences)))]'
query_new() { # FILTER: applied to the new incidents
  incidents > "$after" && jq -re --slurpfile before "$before" "$new_incidents | $1" "$after"
}
root='[.[] | select(.cause == null)]'
words='.[] | "  \(.number), \(if .cause then "under \(.cause)" else "alone" end), \(if .closed then "over" else "open" end), "
  + "\(.severity): \(.rule) \(.subject.label): \([.headline, .detail] - [""] | join(": "))"'

all_closed() { query_new 'all(.[]; .closed != null)'; }

# Waits until the set of open incidents stops changing.
wait_until_stable() {
  local standing='' now since=$SECONDS end=$((SECONDS + timeout_s))
  until [ "$((SECONDS - since))" -ge "$stable_s" ]; do
    if [ "$SECONDS" -ge "$end" ]; then
      log "TIMED OUT: stable incidents"
      failed=1
      return 0
    fi
    now=$(incidents | jq -c '[.clusters[0].incidents[] | select(.closed == null) | [.rule, .subject.label]] | sort')
    if [ "$now" != "$standing" ]; then
      standing=$now
      since=$SECONDS
    fi
    sleep 2
  done
}

record() {
  log "$*"
  printf '%s\n' "$*" >> "$results/stories.txt"
}

run_scenario() { # NAME WORDS RULE SUBJECT: calls NAME_inject and NAME_repair
  local name=$1 rule=$3 subject=$4 since end
  record "$2"
  since=$SECONDS
  end=$((SECONDS + timeout_s))
  "${name}_inject"
  local is_it=".rule == \"$rule\" and .subject.label == \"$subject\" and .cause == null"
  until query_new "any(.[]; $is_it)" >/dev/null; do
    if [ "$SECONDS" -ge "$end" ]; then break; fi
    sleep 1
  done
  since=$((SECONDS - since))
  sleep "$settle_s"
  if query_new "$root | length == 1 and all(.[]; $is_it)" >/dev/null; then
    record "  after $since s:"
  else
    record "  FAILED: expected only $rule $subject, got:"
    cp "$after" "$results/$name.json"
    failed=1
  fi
  record "$(query_new "$words" || true)"
  "${name}_repair"
  since=$SECONDS
  poll "$timeout_s" 'the cluster is healthy again' is_healthy
  poll "$timeout_s" 'all new incidents are closed' all_closed
  # Recovery must not open another incident.
  if ! query_new "$root | all(.[]; $is_it)" >/dev/null; then
    record "  FAILED: new incidents during recovery:"
    record "$(query_new "$root | $words" || true)"
    cp "$after" "$results/$name-recovery.json"
    failed=1
  fi
  log "over after $((SECONDS - since)) s"
  wait_until_stable
  incidents > "$before"
}

vlan_inject() { bridge -n far vlan del dev far-b2 vid 30; }
vlan_repair() { bridge -n far vlan add dev far-b2 vid 30; }

switch_inject() { set_link off {1,2,3}-{0,1}; }
switch_repair() { set_link on {1,2,3}-{0,1}; }

# The switch keeps its links up, but drops all traffic.
mute() { # ADD-OR-DEL
  local n port
  for n in "${nodes[@]}"; do
    for port in 0 1; do echo "qdisc $1 dev far-p$n-$port root netem loss 100%"; done
  done | tc -n far -batch -
}
mute_inject() { mute add; }
mute_repair() { mute del; }

cable_inject() { set_link off 3-1; }
cable_repair() { set_link on 3-1; }

finish() {
  if [ "$failed" != 0 ]; then tail -n 30 /lab/collector /lab/pve-0*/agent /lab/pve-0*/corosync || true; fi
  log "end, failed=$failed"
  exit "$failed"
}

build_site
if [ "$failed" != 0 ]; then finish; fi
wait_until_stable
incidents > "$before"
log "baseline incidents:"
jq -r ".clusters[0].incidents | $words" "$before"

run_scenario vlan 'VLAN 30 is taken off the port of pve-02 on the switch' corosync-link-down pve-02
run_scenario switch 'the switch dies' switch-down "switch $switch_mac"
run_scenario mute 'the switch keeps its links and passes nothing' switch-down "switch $switch_mac"
run_scenario cable 'one cable of pve-03 is cut' bond-degraded pve-03/bond0

finish
