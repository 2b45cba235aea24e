#!/bin/bash
# Runs inside the lab machine instead of systemd. Starts a collector with its state on a separate
# disk, and simulated agents that send events, fail links and print what the collector acknowledges.
# The host cuts the power at a random time. With `last` on the kernel command line, the script
# prints the stored data instead.
#
# Output goes to the second serial port. Each line is JSON or starts with "power:".
exec >/dev/ttyS1 2>&1
set -eu

here=/lab
state=/mnt
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
ip link set lo up
mount -t ext4 /dev/ubdc "$state"

collector() { "$here/quorate-collector" "$@" --config "$state/collector.toml"; }

# Start over if the power was cut during setup.
if [ ! -e "$state/ready" ]; then
  rm -rf "$state/collector" "$state/fleet" "$state/viewer.json"
  cat > "$state/collector.toml" <<TOML
state_dir = "$state/collector"
listen = "127.0.0.1:7460"
enrolment.listen = "127.0.0.1:7461"
TOML
  collector init --address 127.0.0.1 > /dev/null
  collector add token --uses 100 --json > "$state/token.json"
  collector add operator lab --role viewer --out "$state/viewer.json" >/dev/null
  sync
fi
collector run &
running=$!
listens() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
until listens 7460; do sleep 0.1; done

fleet() { "$here/fleet" --agents 8 --address 127.0.0.1:7460 --identities "$state/fleet" "$@"; }

if grep -qw last /proc/cmdline; then
  fleet --watch-problems "$state/viewer.json" > "$state/problems" &
  watcher=$!
  fleet --audit "$state/viewer.json"
  until grep -q '}$' "$state/problems"; do
    kill -0 "$watcher"
    sleep 0.1
  done
  grep '}$' "$state/problems"
  echo "power: audited"
  kill "$running"
  wait "$running" || true
  sync
  echo o > /proc/sysrq-trigger
  sleep 60
fi
if [ ! -e "$state/ready" ]; then
  until listens 7461; do sleep 0.1; done
  fleet --enrolment 127.0.0.1:7461 --token "$(jq -r .token "$state/token.json")" --seconds 5
  touch "$state/ready"
  sync
fi
fleet --watch-problems "$state/viewer.json" &
fleet --events-per-second 50 --print-acks --pull-cables
