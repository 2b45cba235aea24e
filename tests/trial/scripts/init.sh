#!/bin/sh
# Runs the worker inside the root directory. In user-mode Linux, this is the first process.
#
#   init.sh [user-mode]
set -eu

export PATH=/trial/bin:/usr/sbin:/usr/bin TMPDIR=/tmp

if [ "${1:-}" != user-mode ]; then
  exec quorate-trial worker
fi

trap 'sync; echo o >/proc/sysrq-trigger; sleep 60' EXIT
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
mkdir -p /dev/shm
for dir in /dev/shm /run /tmp; do mount -t tmpfs trial "$dir"; done
modprobe bonding max_bonds=0
modprobe -a 8021q bridge veth overlay fuse
quorate-trial worker
