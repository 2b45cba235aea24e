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
state=/run/lab-agent
watcher=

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

# Prints the changes and journal entries in the agent's spool: the JSON objects between the binary
# headers of its records. An incomplete last one does not match.
spooled() {
  LC_ALL=C grep -ahoP '(?=\{"(?:at|time)":)(\{(?:[^{}"]++|"(?:[^"\\]++|\\.)*+"|(?1))*+\})' "$state"/spool/*.segment || true
}

# Runs an agent without a collector, and waits until it has read every source.
start_watch() {
  rm -rf "$state"
  printf 'state_dir = "%s"\nsocket = "%s/agent.sock"\ntests.echo = false\n' "$state" "$state" > "$state.toml"
  : > "$state.log"
  "${from[@]}" "$agent" run --config "$state.toml" 2> "$state.log" &
  watcher=$!
  local end=$((SECONDS + timeout_s))
  until grep -q 'ready in' "$state.log"; do
    if [ "$SECONDS" -ge "$end" ]; then
      log "NOT READY: the agent"
      cat "$state.log"
      failed=1
      break
    fi
    sleep 0.5
  done
  old_events=$(spooled | wc -l)
}

stop_watch() {
  [ -n "$watcher" ] || return 0
  kill "$watcher" 2>/dev/null || true
  wait "$watcher" 2>/dev/null || true
  watcher=
}

has_line() { spooled | jq -se "any(.[$old_events:][]; $1)"; }

expect_event() { # WHAT FILTER: jq finds it in an event since start_watch
  local end=$((SECONDS + timeout_s))
  until has_line "$2" >/dev/null 2>&1; do
    if [ "$SECONDS" -ge "$end" ]; then
      log "NOT REPORTED: $1; the last lines were:"
      spooled | tail -n 5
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
