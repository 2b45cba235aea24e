#!/bin/bash
# Runs inside the lab machine. Measures the agent with 100 untagged guests on a VLAN-aware bridge,
# where Proxmox VE gives each port all VLANs. Fails if the agent cannot read the bridge completely.
#
#   init RESULTS
#
# RESULTS/cost receives the agent's memory in KiB, its CPU seconds, and the seconds that passed.
set -eu

results=${1:?usage: init RESULTS}
agent=$(dirname "$0")/quorate-agent

modprobe -a 8021q bridge veth tun
ip link add vmbr0 up type bridge vlan_filtering 1
ip link add nic0 up master vmbr0 type veth peer name cable0
ip link set cable0 up
bridge vlan add dev nic0 vid 2-4094
for id in {100..199}; do
  ip tuntap add "tap${id}i0" mode tap
  ip link set "tap${id}i0" up master vmbr0
  bridge vlan add dev "tap${id}i0" vid 2-4094
done

"$agent" run &
pid=$!
ticks() { awk '{ print $14 + $15 + $16 + $17 }' "/proc/$pid/stat"; }
sleep 30
before=$(ticks) began=$SECONDS
sleep 120
echo "$(awk '/^Pss:/ { print $2 }' "/proc/$pid/smaps_rollup")" \
  "$(jq -n "($(ticks) - $before) / $(getconf CLK_TCK)")" $((SECONDS - began)) > "$results/cost"
kill "$pid"

bridge fdb add 02:00:00:00:00:01 dev nic0 vlan 30 master dynamic
"$agent" snapshot --json | jq .bridges > "$results/bridges.json"
jq -c '.problems // empty' "$results/bridges.json"
jq -e '.problems == null and any(.known[].seen[]; .port == "nic0" and .vlan == 30)' "$results/bridges.json"
