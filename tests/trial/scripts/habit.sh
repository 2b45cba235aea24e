#!/bin/sh
# Plays the habit of a guest, or of its client, in the current network namespace. It does not return.
#
#   habit.sh HABIT PEER GATEWAY
#
# NETNS is the file of that namespace, and INNER_ADDRESS the address for a container inside the guest.
set -eu

habit=$1 peer=$2 gateway=$3

# Connects to the peer every 2 s. With an argument, it does that so many times. A refusal is an answer too.
poll() {
  # shellcheck disable=SC2016 # These are Perl's variables.
  perl -MIO::Socket::IP -e '($peer, $times) = @ARGV;
    while ($times--) {
      $socket = IO::Socket::IP->new(PeerHost => $peer, PeerPort => 80, Timeout => 1) and close $socket;
      sleep 2;
    }' "$peer" "${1:--1}"
}

serve() {
  # shellcheck disable=SC2016 # These are Perl's variables.
  perl -MIO::Socket::IP -e '$server = IO::Socket::IP->new(LocalHost => "::", LocalPort => 80,
    V6Only => 0, Listen => 64) or die $@; $server->accept while 1'
}

case $habit in
  serves) serve ;;
  polls) poll ;;
  sleeps) while poll 20; do sleep 240; done ;;
  internet)
    ip route add default via "$gateway"
    poll
    ;;
  containers)
    # The container has a hardware address of its own, which no configuration on the node names.
    # shellcheck disable=SC2016 # The inner shell expands these.
    exec unshare --net sh -ec 'nsenter --net="$1" ip link add inner link eth0 type macvlan mode bridge
      nsenter --net="$1" ip link set inner netns $$
      ip address add "$2" dev inner
      ip link set inner up
      while [ -e "$1" ]; do ping -qc 5 "$3" >/dev/null || sleep 1; done' - "$NETNS" "$INNER_ADDRESS" "$peer"
    ;;
  routes)
    sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
    ip route add default via "$gateway"
    serve
    ;;
  vrrp)
    # The peer is the shared address. The guest with the highest own address holds it.
    dir=$(mktemp -d) own=${INNER_ADDRESS%/*}
    cat >"$dir/keepalived.conf" <<END
vrrp_instance gateway {
  interface eth0
  virtual_router_id 1
  priority ${own##*.}
  use_vmac
  virtual_ipaddress {
    $peer/24
  }
}
END
    serve &
    exec keepalived --dont-fork --vrrp --log-console -f "$dir/keepalived.conf" -p "$dir/pid" -r "$dir/vrrp.pid"
    ;;
  *)
    echo "unknown habit: $habit" >&2
    exit 2
    ;;
esac
