#!/bin/bash
# Installs a collector and three nodes from the apt repository, on plain Debian with systemd and
# corosync. Then upgrades the nodes, upgrades the collector, reboots a node, and purges everything.
#
#   cluster.sh BASE THIS NEXT [ARM64]
#
# BASE is an image from build-base.sh. THIS and NEXT are directories with the packages of two
# versions. With ARM64, the nodes then report to the collector from that directory, under emulation.
# Prints the results, and its progress on standard error. Needs root.
set -euo pipefail

usage="usage: cluster.sh BASE THIS NEXT [ARM64]"
base=${1:?$usage} this=${2:?$usage} next=${3:?$usage} arm64=${4:-}

# shellcheck source=machines.sh
. "$(dirname "$0")/machines.sh"

nodes=(pve-01 pve-02 pve-03)
machines=(collector "${nodes[@]}")
collector=10.20.0.10
port=8080
cluster_id=0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c

serve_repository() { # MACHINE
  in_network_of "$1" python3 -m http.server --bind 127.0.0.1 --directory "$work/site" "$port" >/dev/null 2>&1 &
  retry in_network_of "$1" curl --noproxy '*' --silent --fail "http://127.0.0.1:$port/quorate.sources"
}

# Lists all files except the records of apt, corosync and systemd, and the backups that useradd makes.
listing() { # MACHINE
  on "$1" find / -xdev \( -path /var/lib/dpkg -o -path /var/lib/apt -o -path /var/log -o -path /var/cache -o -path /tmp -o -path /var/tmp \
    -o -path /var/lib/corosync -o -path /var/backups -o -path /var/lib/systemd/timers -o -path '/etc/*-' \) -prune -o -printf '%M %u %g %p\n' | sort
  on "$1" find /run -name '*quorate*'
  on "$1" cat /etc/passwd /etc/group
}

build_site() {
  local n=0 machine
  unpack "$base" "${machines[@]}"
  check "there is no compiler" test ! -e "$work/base/usr/bin/cc"
  check "this version can be published" publish "$work/site" "http://127.0.0.1:$port" "$this"/*.deb ${arm64:+"$arm64"/*.deb}
  check "the next one too" publish "$work/next" "http://127.0.0.1:$port" "$next"/*.deb
  for machine in "${machines[@]}"; do
    check "$machine boots" boot "$machine" "10.20.0.1$((n++))"
    check "and reaches the repository" serve_repository "$machine"
  done
  for machine in "${nodes[@]}"; do check "corosync starts on $machine" start_corosync "$machine" 3; done
  for machine in "${machines[@]}"; do listing "$machine" > "$work/$machine/before"; done
}

install_on() { # MACHINE PACKAGE...
  in_network_of "$1" curl --noproxy '*' --silent --fail "http://127.0.0.1:$port/quorate.sources" \
    > "$work/$1/root/etc/apt/sources.list.d/quorate.sources" &&
    on "$1" apt-get update --error-on=any && on "$1" apt-get --yes install "${@:2}"
}

# Runs the command that `init` printed, with the id that nodes without Proxmox VE need.
join_nodes() { # OUTPUT-OF-INIT
  local node command
  command=$(grep -o 'echo .*quorate-agent join .*' <<<"$1")
  for node in "${nodes[@]}"; do
    check "$node joins" retry on "$node" sh -c "$command --cluster-id $cluster_id"
    check "its agent starts" on "$node" systemctl start quorate-agent
  done
}

shows_all_nodes() { # COMMAND...: how to run quorate
  "$@" status --json | jq -e '.clusters[0].nodes | length == 3 and all(.[]; .agent_state == "connected" and .total_votes == 3)'
}

install_all() {
  local node printed since=$SECONDS
  check "apt installs the collector" install_on collector quorate-collector quorate
  printed=$(on collector quorate-collector init --address "$collector")
  check "the collector starts" on collector systemctl start quorate-collector
  for node in "${nodes[@]}"; do check "apt installs the agent on $node" install_on "$node" quorate-agent quorate; done
  join_nodes "$printed"
  check "quorate status shows all nodes" retry shows_all_nodes on pve-01 quorate
  installed_s=$((SECONDS - since))
  check "that took $installed_s s, within the limit" test "$installed_s" -le "$limit_s"
}

upgrade() { # MACHINE PACKAGE
  local pid
  pid=$(on "$1" systemctl show -P MainPID "$2")
  on "$1" apt-get update --error-on=any && on "$1" apt-get --yes upgrade &&
    [ "$(on "$1" dpkg-query -W -f '${Version}' "$2")" = "$(dpkg-deb --field "$next/$2"_*.deb Version)" ] &&
    [ "$(on "$1" systemctl show -P MainPID "$2")" != "$pid" ]
}

upgrade_all() {
  local node
  # Copying sets new times, so the web server reports the index as modified.
  cp -R "$work/next/." "$work/site/"
  for node in "${nodes[@]}"; do check "apt upgrades and restarts the agent on $node" upgrade "$node" quorate-agent; done
  check "the old collector shows all nodes" retry shows_all_nodes on pve-01 quorate
  check "apt upgrades and restarts the collector" upgrade collector quorate-collector
  check "the new collector shows all nodes" retry shows_all_nodes on pve-01 quorate
}

# Whether the filters that pve-02 sends after a restart pass a jq test.
filters_are() { # TEST
  on pve-02 systemctl restart quorate-agent && sleep 5 &&
    on collector sh -c 'rm -f /tmp/r.gz; quorate export --keep-names --out /tmp/r.gz >&2 && zcat /tmp/r.gz' |
    jq -se "[.. | arrays | select(.[0]? == \"filters\") | .[1].known?] | last | $1"
}

# The agent's unit cannot read the rules of iptables-legacy itself, and the firewall of Proxmox VE uses them.
read_filters() {
  local rules
  rules=$(dirname "$0")/../../crates/facts/fixtures/filters/pve-firewall.txt
  in_network_of pve-02 ip link add vmbr1 up type bridge nf_call_iptables 1
  # The node has none of the firewall's sets of addresses.
  check "pve-02 gets a firewall" on pve-02 iptables-legacy-restore --counters < <(grep -v -e --match-set "$rules")
  on pve-02 iptables-legacy --policy FORWARD DROP
  check "Docker's policy is read as an obstruction" retry filters_are 'any(.bridges[]; .bridge == "vmbr1" and .drops_all)'
  on pve-02 iptables-legacy --policy FORWARD ACCEPT
  check "the firewall alone is none" retry filters_are '.bridges == []'
  # shellcheck disable=SC2016
  check "listing the rules does not wake the next listing" on pve-02 sh -c '
    listings() { systemctl show --value --property NAccepted quorate-iptables.socket; }
    before=$(listings); sleep 5; test "$(listings)" -le $((before + 2))'

  # shellcheck disable=SC2016
  check "the counter gets its socket, and is not root" on pve-02 perl -MIO::Socket::UNIX -e '
    my $socket = IO::Socket::UNIX->new("/run/quorate/counter.sock") or die $!;
    print $socket qq({"cards":{},"addresses":{"locals":[],"inner":{}}}\n);
    <$socket> =~ /"Ok"/ or die "it cannot count";
    # With exec, the socket would close, and the counter could end before pgrep looks.
    system(qw(pgrep --euid daemon --full ^quorate-counter)) == 0 or die "it does not run as daemon"'
}

has_problem() { on collector quorate status --json | grep -q "\"$1\""; }

reboot_quietly() {
  local alerts=$work/collector/root/var/lib/quorate/collector/alerts
  cat >> "$work/collector/root/etc/quorate/collector.toml" <<'TOML'
[[receiver.command]]
name = "file"
program = "/usr/bin/tee"
arguments = ["--append", "/var/lib/quorate/collector/alerts"]
TOML
  check "the collector gets a receiver" on collector systemctl reload quorate-collector

  check "pve-03 shuts down" power_off pve-03
  check "the collector knows why" retry has_problem node-shutting-down
  sleep 30
  check "pve-03 boots" boot pve-03 10.20.0.13
  on pve-03 systemctl start corosync
  check "and is back" retry shows_all_nodes on pve-01 quorate
  sleep 30
  check "that sent no alert" sh -c "! grep -s pve-03 $alerts"

  kill -KILL "$(cat "$work/pve-03/init")"
  check "a power cut does" retry grep pve-03 "$alerts"
  check "pve-03 boots again" boot pve-03 10.20.0.13
  on pve-03 systemctl start corosync
}

purge() { # MACHINE PACKAGE
  check "apt purges $1" on "$1" apt-get --yes purge "$2" quorate
  rm "$work/$1/root/etc/apt/sources.list.d/quorate.sources"
  listing "$1" > "$work/$1/after"
  check "and leaves nothing" diff "$work/$1/before" "$work/$1/after"
}

# The loader is that of libc6:arm64, like the libraries. With that of the cross-compiler, a program can hang.
emulated() { # PROGRAM ARGUMENT...: runs it at the collector's address
  in_network_of collector qemu-aarch64 "$work/arm64/usr/bin/$1" "${@:2}"
}
emulated_collector() { emulated quorate-collector "$@" --config "$work/arm64.toml"; }
# The verdict itself can be WARN, because the nodes share this machine's load.
has_verdict() { { emulated quorate check pve-03 --json || true; } | jq -e 'any(.reasons[]; .kind == "votes")'; }

has_snapshot() { emulated quorate-agent snapshot --json | jq -e .links; }

has_plain_dependencies() { # DEB
  local name
  for name in $(dpkg-deb --field "$1" Depends | tr , '\n' | awk '{print $1}'); do
    on collector dpkg-query --show "$name" || return 1
  done
}

report_to_arm64() {
  local deb node printed
  for deb in "$arm64"/*.deb; do
    # The agent also needs corosync, as the nodes have it.
    [[ $deb == */quorate-agent_* ]] || check "${deb##*/} needs only what plain Debian has" has_plain_dependencies "$deb"
    dpkg-deb --extract "$deb" "$work/arm64"
  done
  check "the arm64 agent reads a node" has_snapshot
  echo "state_dir = \"$work/arm64/state\"" > "$work/arm64.toml"
  export QUORATE_IDENTITY=$work/operator.json
  printed=$(emulated_collector init --address "$collector")
  check "the arm64 collector adds an operator" emulated_collector add operator anna --out "$QUORATE_IDENTITY"
  emulated_collector run >&2 &
  for node in "${nodes[@]}"; do
    check "$node leaves its collector" on "$node" sh -c 'systemctl stop quorate-agent && quorate-agent leave'
  done
  join_nodes "$printed"
  check "the arm64 quorate shows all nodes" retry shows_all_nodes emulated quorate
  check "and gets a verdict on their votes" retry has_verdict
  echo "the arm64 collector and quorate serve three agents under emulation"
}

build_site
install_all
upgrade_all
read_filters
reboot_quietly
purge collector quorate-collector
[ -z "$arm64" ] || report_to_arm64
for node in "${nodes[@]}"; do purge "$node" quorate-agent; done
echo "three nodes in quorate status after $installed_s s (limit $limit_s s); upgraded, nodes first; purged without a trace"
