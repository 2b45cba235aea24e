#!/bin/sh
# Connects a guest's interface to a bridge, with the result that Proxmox VE produces.
#
#   plug-guest.sh INTERFACE BRIDGE [TAG [TRUNK...]]
#
# An empty TAG is none.
set -eu

interface=$1 bridge=$2 tag=${3:-}

ip link set "$interface" up
if [ ! -d "/sys/class/net/$bridge/bridge" ]; then
  ovs-vsctl --timeout 20 --may-exist add-port "$bridge" "$interface" ${tag:+"tag=$tag"}
elif [ -z "$tag" ]; then
  ip link set "$interface" master "$bridge"
  shift $(($# < 3 ? $# : 3))
  for trunk; do bridge vlan add dev "$interface" vid "$trunk"; done
elif [ "$(cat "/sys/class/net/$bridge/bridge/vlan_filtering")" = 1 ]; then
  ip link set "$interface" master "$bridge"
  bridge vlan add dev "$interface" vid "$tag" pvid untagged
  bridge vlan del dev "$interface" vid 1
else
  # A bridge that is not VLAN-aware gets a sibling for each tag in use.
  tagged=${bridge}v$tag
  if [ ! -d "/sys/class/net/$tagged" ]; then
    ip link add "$tagged" up type bridge
    for port in "/sys/class/net/$bridge/brif"/*; do
      port=${port##*/}
      case $port in
        nic* | bond*) ip link add "$port.$tag" link "$port" up master "$tagged" type vlan id "$tag" ;;
      esac
    done
  fi
  ip link set "$interface" master "$tagged"
fi
