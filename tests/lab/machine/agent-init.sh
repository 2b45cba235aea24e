#!/bin/bash
# Runs inside the lab machine. Changes real bonds, bridges, corosync and the journal, and checks
# that the agent reports each change.
#
#   init RESULTS
#
# A case that times out fails the run, but the other cases continue. Its last snapshot is saved in
# RESULTS.
set -eu

results=${1:?usage: init RESULTS}
here=$(dirname "$0")

# shellcheck source=machine.sh
. "$here/machine.sh"
# shellcheck source=captures-bonding.sh
. "$here/captures-bonding.sh"
# shellcheck source=captures-node.sh
. "$here/captures-node.sh"
# shellcheck source=agent-bonds.sh
. "$here/agent-bonds.sh"
# shellcheck source=agent-node.sh
. "$here/agent-node.sh"

# One snapshot can take minutes on a busy host.
timeout_s=600
agent=/usr/local/bin/quorate-agent
install -m 755 "$here/quorate-agent" "$agent"
now=$results/now.json
lines=/run/lab-watch.lines
watcher=

# An agent without the `watch` command exits with a usage error.
has_watch=yes
status=0
"$agent" watch --help >/dev/null 2>&1 || status=$?
if [ "$status" = 64 ]; then
  has_watch=no
  log "this agent has no watch: what it tells is not checked, only what it sees"
fi

# The command prefix that enters the agent's namespace. Empty for the machine itself.
from=()
observe_from() { from=("$@"); }

snapshot() { "${from[@]}" "$agent" snapshot --json > "$now" 2>/run/lab-snapshot.errors; }

expect_fact() { # WHAT FILTER: jq finds it in a snapshot
  local end=$((SECONDS + timeout_s))
  until snapshot && jq -e "$2" "$now" >/dev/null; do
    if [ "$SECONDS" -ge "$end" ]; then
      log "NOT SEEN: $1"
      cp "$now" "$results/$(printf '%s' "$1" | tr -c 'A-Za-z0-9' '-').json"
      cat /run/lab-snapshot.errors
      failed=1
      return 0
    fi
    sleep 0.5
  done
  log "seen: $1"
}

start_watch() {
  [ "$has_watch" = yes ] || return 0
  : > "$lines"
  "${from[@]}" "$agent" watch --json > "$lines" 2>/run/lab-watch.errors &
  watcher=$!
  # The watch is ready once it reports the probe interface.
  local end=$((SECONDS + timeout_s))
  until [ -s "$lines" ]; do
    if [ "$SECONDS" -ge "$end" ]; then
      log "NOT REPORTED: the probe interface"
      cat /run/lab-watch.errors
      failed=1
      return 0
    fi
    "${from[@]}" ip link add probe type dummy
    sleep 0.5
    "${from[@]}" ip link del probe
    sleep 0.5
  done
}

stop_watch() {
  [ -n "$watcher" ] || return 0
  kill "$watcher" 2>/dev/null || true
  wait "$watcher" 2>/dev/null || true
  watcher=
}

# Skips an incomplete last line. The next poll reads it.
has_line() { sed '$!b; /}$/!d' "$lines" | jq -se "any(.[]; $1)"; }

expect_event() { # WHAT FILTER: jq finds it in a line of the watch
  [ "$has_watch" = yes ] || return 0
  local end=$((SECONDS + timeout_s))
  until has_line "$2" >/dev/null 2>&1; do
    if [ "$SECONDS" -ge "$end" ]; then
      log "NOT REPORTED: $1; the last lines were:"
      tail -n 5 "$lines"
      failed=1
      return 0
    fi
    sleep 0.5
  done
  log "reported: $1"
}

start_slow_bond_cases
check_every_mode
check_lacp
check_node
check_slow_bond_cases

rm -f "$now"
log "end, failed=$failed"
exit "$failed"
