# A three-node cluster with an agent on each node. Sourced by stories-init.sh.
#
# Each node is a set of namespaces with its own /run, /dev/shm, state, configuration and host name.
# The namespace `far` is the switch: a VLAN-aware bridge with one LACP bond per node. vmbr0 carries
# corosync link 0. VLAN 30 on the same bond carries link 1, with jumbo frames. The collector runs on
# the machine itself, on a management network that switch failures do not affect.
# shellcheck shell=bash

nodes=(1 2 3)
# All bonds of the switch share one LACP system id.
switch_mac=02:00:00:00:fa:ff
cluster_id=0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c
collector_address=10.99.0.1
operator=/lab/operator.json

in_node() { # NODE-NUMBER COMMAND...
  local init
  init=$(cat "/lab/pve-0$1/init")
  shift
  nsenter --target "$init" --mount --uts --ipc --net --pid --wd=/ "$@"
}

# init reads its PID while the outer /proc is still mounted.
create_namespaces() { # NODE-NUMBER
  local name=pve-0$1
  mkdir -p "/lab/$name/disk"
  unshare --fork --kill-child --propagation private --pid --mount --net --uts --ipc sh -eu -c '
    read -r init rest </proc/self/stat
    disk=/lab/$1/disk
    hostname "$1"
    echo "$1" > "$disk/hostname"
    printf %s "$1" | md5sum | cut -d" " -f1 > "$disk/machine-id"
    for dir in etc/corosync etc/quorate var/lib/corosync var/lib/quorate var/log; do
      mkdir -p "/$dir" "$disk/$dir"
      mount --bind "$disk/$dir" "/$dir"
    done
    mkdir /var/log/corosync
    mount --bind "$disk/hostname" /etc/hostname
    mount --bind "$disk/machine-id" /etc/machine-id
    mount -t tmpfs tmpfs /dev/shm
    mount -t sysfs sysfs /sys
    ip link set lo up
    echo "$init" > "/lab/$1/init.new"
    mount -t proc proc /proc
    mount -t tmpfs tmpfs /run
    mv "/lab/$1/init.new" "/lab/$1/init"
    exec sleep infinity
  ' node "$name" &
  poll 60 "the namespaces of $name" test -s "/lab/$name/init"
  ip netns attach "$name" "$(cat "/lab/$name/init")"
}

set_up_switch() {
  # End the line that echo has sent to QEMU's monitor so far. The monitor's replies are ignored.
  stty -F /dev/ttyS2 raw -echo
  echo > /dev/ttyS2
  ip netns add far
  ip -n far link add far-core type bridge vlan_filtering 1
  ip -n far link set far-core up
  ip link add mgmt type bridge
  ip link set mgmt up
  ip addr add "$collector_address/24" dev mgmt
}

# Moves a NIC that QEMU has connected into its namespace.
plug() { # MAC NETNS NAME
  ip link set "$(ip -j link | jq -r ".[] | select(.address == \"$1\") | .ifname")" netns "$2" name "$3"
}

# Sets the carrier at both ends of a cable.
set_link() { # ON-OR-OFF NODE-PORT...
  local how=$1 cable
  shift
  for cable in "$@"; do printf 'set_link eno-p%s %s\nset_link far-p%s %s\n' "$cable" "$how" "$cable" "$how"; done > /dev/ttyS2
}

set_up_node() { # NODE-NUMBER
  local n=$1 in=pve-0$1 port
  for port in 0 1; do
    plug "02:00:00:00:0$n:0$port" "$in" "eno$port"
    plug "02:00:00:00:fa:$n$port" far "far-p$n-$port"
  done
  ip -n far -batch - <<BATCH
link add far-b$n type bond mode 802.3ad miimon 100 lacp_rate fast ad_actor_system $switch_mac
link set far-p$n-0 master far-b$n
link set far-p$n-1 master far-b$n
link set far-b$n mtu 9000
link set far-b$n master far-core
link set far-b$n up
BATCH
  bridge -n far vlan add dev "far-b$n" vid 30
  ip -n "$in" -batch - <<BATCH
link add bond0 type bond mode 802.3ad miimon 100 lacp_rate fast
link set eno0 master bond0
link set eno1 master bond0
link set bond0 mtu 9000
link add vmbr0 mtu 1500 type bridge vlan_filtering 1
link set bond0 master vmbr0
link set vmbr0 mtu 1500
link add link bond0 name bond0.30 type vlan id 30
link set bond0 up
link set bond0.30 up
link set vmbr0 up
addr add 10.20.0.1$n/24 dev vmbr0
addr add 10.30.0.1$n/24 dev bond0.30
BATCH
  ip link add "mgmt$n" type veth peer name mgmt0 netns "$in"
  ip link set "mgmt$n" master mgmt up
  ip -n "$in" link set mgmt0 up
  ip -n "$in" addr add "10.99.0.1$n/24" dev mgmt0
}

start_corosync() { # NODE-NUMBER
  cp /etc/corosync/{corosync.conf,authkey} "/lab/pve-0$1/disk/etc/corosync/"
  in_node "$1" corosync -f > "/lab/pve-0$1/corosync" 2>&1 &
}

# Emulation is slow, and the nodes have no journal.
slow_corosync_conf() {
  write_corosync_conf
  sed -i -e 's/^totem {/&\n  token: 5000/' \
    -e 's,to_syslog: yes,to_syslog: no\n  to_logfile: yes\n  logfile: /var/log/corosync/corosync.log,' /etc/corosync/corosync.conf
}

# High thresholds keep slow emulation from opening incidents.
start_collector() {
  mkdir -p /etc/quorate
  cat > /etc/quorate/collector.toml <<'TOML'
[thresholds]
latency_warning_us = 60000000
latency_critical_us = 60000000
clock_skew_ms = 60000
retransmits = 1000000
# Closely spaced scenarios must not count as flapping.
flaps = 100
TOML
  quorate-collector init --address "$collector_address" > /lab/collector.init
  quorate-collector operator add lab --role viewer --out "$operator" >/dev/null
  quorate-collector run > /lab/collector 2>&1 &
  poll 120 'the collector' listens 7460
}
listens() { (exec 3<>"/dev/tcp/$collector_address/$1") 2>/dev/null; }

start_agents() {
  local token n
  token=$(quorate-collector token create --json | jq -r .token)
  poll 60 'the enrolment' listens 7461
  for n in "${nodes[@]}"; do
    in_node "$n" quorate-agent join "$collector_address" --token "$token" --cluster-id "$cluster_id" >/dev/null
    in_node "$n" quorate-agent run > "/lab/pve-0$n/agent" 2>&1 &
  done
}

members_of() { in_node "$1" corosync-quorumtool -s 2>/dev/null | grep -q "^Nodes: *$2\$"; }

build_site() {
  local n
  set_up_switch
  slow_corosync_conf
  for n in "${nodes[@]}"; do
    create_namespaces "$n"
    set_up_node "$n"
  done
  for n in "${nodes[@]}"; do poll 120 "LACP of pve-0$n" lacp_up "pve-0$n"; done
  log "the network is up"
  for n in "${nodes[@]}"; do start_corosync "$n"; done
  for n in "${nodes[@]}"; do poll 300 "a cluster of three at pve-0$n" members_of "$n" 3; done
  log "corosync is up"
  start_collector
  start_agents
  poll 300 'the collector to see the cluster as it is' is_healthy
  log "the agents are heard"
}
