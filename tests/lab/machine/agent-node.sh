# Checks what the agent reports about bridges, VLANs, MTU, corosync and the journal. Sourced by
# agent-init.sh. The machine is pve-01 in the cluster that captures-node.sh builds.
# shellcheck shell=bash

vmbr0='.bridges.known[] | select(.name == "vmbr0")'
entry() { # MEANING PORT: a line of the kernel
  echo 'any(.journal.known.events[]; .identifier == "kernel" and .meaning == "'"$1"'" and (.message | contains("'"$2"'")))'
}
connected='[.corosync.known.links[] | .link as $link | .peers[] | select(.connected) | $link]'

check_node() {
  build_cluster
  observe_from
  expect_fact 'node: three members, quorate, every link connected' \
    "(.corosync.known | .quorate and (.members | length) == 3) and ($connected == [0, 0, 1, 1])"
  start_watch

  bridge vlan del dev bond0 vid 30
  expect_fact 'node: a trunk port lost VLAN 30' \
    "$vmbr0 | .ports[] | select(.name == \"bond0\") | all(.vlans[]; .first > 30 or .last < 30)"
  expect_event 'node: a trunk port lost VLAN 30' \
    '.family == "bridges" and .subject == "vmbr0" and (.sentence | contains("port bond0 lost VLAN 30"))'
  bridge vlan add dev bond0 vid 30

  ip link set vmbr0 mtu 1400
  expect_fact 'node: the MTU of one bridge is lower' \
    '(.links.known[] | select(.name == "vmbr0") | .mtu_bytes == 1400) and (.links.known[] | select(.name == "bond0") | .mtu_bytes == 1500)'
  expect_event 'node: the MTU of one bridge is lower' \
    '.family == "links" and .subject == "vmbr0" and (.sentence | contains("MTU is 1400 bytes"))'
  ip link set vmbr0 mtu 1500

  ip -n far link set far-p1-1 down
  expect_fact 'node: one port of the bond is down, and the kernel logged it' \
    "($(port eno1) | .mii_status == \"down\") and $(entry port_lost eno1)"
  expect_event 'node: the line of the kernel' \
    '.identifier == "kernel" and (.message | contains("slave eno1"))'
  expect_fact 'node: corosync keeps its links over the other port' "$connected == [0, 0, 1, 1]"

  # Take down the last port. All corosync links use this bond.
  ip -n far link set far-p1-0 down
  expect_fact 'node: without the bond no link is connected, and quorum is lost' \
    "($connected == []) and .corosync.known.quorate == false"
  expect_event 'node: quorum is lost' '.family == "corosync" and .subject == "quorum" and (.sentence | contains("lost"))'
  ip -n far link set far-p1-0 up
  ip -n far link set far-p1-1 up
  expect_fact 'node: three members again' '.corosync.known | .quorate and (.members | length) == 3'
  stop_watch
  systemctl stop corosync
  expect_fact 'node: corosync stopped is failed, not empty' '.corosync | has("failed")'
}
