#!/bin/bash
# Runs inside the lab machine. Captures the bonding and node fixtures of crates/facts/fixtures.
#
#   init RESULTS
#
# Output is saved unchanged. The script fails only if a state is not reached in time. Timeouts are
# long because the machine can be emulated.
set -eu

results=${1:?usage: init RESULTS}
here=$(dirname "$0")
kernel=$(uname -r | cut -d. -f1,2)

# shellcheck source=machine.sh
. "$here/machine.sh"
# shellcheck source=captures-bonding.sh
. "$here/captures-bonding.sh"
# shellcheck source=captures-node.sh
. "$here/captures-node.sh"

mkdir -p "$results/bonding"
start_slow_cases
capture_node_trees
capture_every_mode
capture_active_backup
capture_lacp
capture_oddities
capture_slow_cases

{
  echo "kernel      $(uname -sr) ($(uname -v))"
  echo "iproute2    $(ip -V)"
  dpkg-query -W -f '${Package} ${Version}\n' corosync libknet1t64 systemd ifupdown2 ethtool
  echo "date        $(date -u +%F)"
} > "$results/versions"
cat "$results/versions"
log "end, $(find "$results" -type f | wc -l) files, failed=$failed"
exit "$failed"
