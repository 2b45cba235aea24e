#!/bin/bash
# Runs the commands of docs/guide/network-changes.md on a node with real systemd and ifupdown2.
#
#   network-undo.sh BASE
#
# BASE is from build-base.sh, with ifupdown2 and iputils-ping. Needs root, and takes five minutes.
set -euo pipefail

base=${1:?usage: network-undo.sh BASE}
guide=$(dirname "$0")/../../docs/guide/network-changes.md

# shellcheck source=machines.sh
. "$(dirname "$0")/machines.sh"

network=$work/pve-01/root/etc/network

node() { on pve-01 "$@"; }
is_connected() { node ping -c 1 -W 1 10.20.0.1; }
has_new_address() { node ip address show vmbr0 | grep 10.30.0.11; }
not() { ! "$@"; }

step() { # HEADING
  local commands
  commands=$(sed -n "/^## .*$1/,/^## /p" "$guide" | sed -n '/^```sh/,/^```$/{/^```/!p}')
  node sh -c "${commands:?the guide has no step $1}"
}

# The card appears only after the boot, so this does what Proxmox VE's services would have done.
start() {
  boot pve-01 10.20.0.11
  node ip address flush dev eth0
  [ ! -e "$network/interfaces.new" ] || mv "$network/interfaces.new" "$network/interfaces"
  node systemctl restart networking
}

reset() {
  local pid
  pid=$(cat "$work/pve-01/init")
  kill -KILL "$pid"
  timeout "$limit_s" tail --sleep-interval=0.05 --pid="$pid" -f /dev/null
  start
}

try() { # SED-SCRIPT
  sed "$1" "$network/interfaces" > "$network/interfaces.new"
  step Try
}

cut_off() {
  check "a change can be tried" try 's/bridge-ports eth0/bridge-ports none/; s/10.20.0.11/10.99.0.11/'
  check "it cuts the node off" not is_connected
}

unpack "$base" pve-01
# The ifupdown2 of Debian 13 expects a directory that its iproute2 no longer has.
mkdir -p "$work/base/etc/iproute2/rt_tables.d"
ip address add 10.20.0.1/24 dev switch
cat > "$work/base/etc/network/interfaces.new" <<'END'
auto lo
iface lo inet loopback

iface eth0 inet manual

auto vmbr0
iface vmbr0 inet static
    address 10.20.0.11/24
    bridge-ports eth0
    bridge-stp off
    bridge-fd 0
END
start
check "the node has its network" retry is_connected

cut_off
reset
check "a reset brings the old network back" retry is_connected
check "the change can no longer be kept" not step Keep

cut_off
check "the timer brings the old network back" retry is_connected
retry not node systemctl is-active network-undo.service
check "the change can no longer be kept" not step Keep

check "a change whose hook hangs is given up" not try 's/10.20.0.11/10.99.0.11/; /bridge-fd/a post-up sleep 1000'
check "and undone" retry is_connected
retry not node systemctl is-active network-undo.service

check "a good change can be tried" try '/address/a address 10.30.0.11/24'
check "it is in effect" has_new_address
check "it can be kept" step Keep
check "no undo is left" not node systemctl is-active network-undo.timer
reset
check "it outlasts a reset" has_new_address
