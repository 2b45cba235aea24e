#!/bin/sh
# Enters the root directory and runs the worker, on this kernel or in user-mode Linux. Runs in its
# own namespaces, so that all mounts and processes end with it.
#
#   enter.sh ROOT PROGRAMS OUTPUT host
#   enter.sh ROOT PROGRAMS OUTPUT user-mode PROCESSOR
set -eu

source=$1 programs=$2 output=$3 kernel=$4 processor=${5:-}
root=/run/root

mkdir "$root"
# The cached files stay read-only, but Quorate must see a healthy, writable root file system.
mount -t tmpfs trial "$root"
cp -P "$source"/bin "$source"/sbin "$source"/lib* "$root"
for dir in etc usr var; do mount --mkdir --bind -o ro "$source/$dir" "$root/$dir"; done
mkdir "$root/proc" "$root/sys" "$root/dev" "$root/run" "$root/tmp" "$root/trial"
mount -t proc proc "$root/proc"
mount -t sysfs sysfs "$root/sys"
mount --rbind /dev "$root/dev"
mount -t tmpfs trial "$root/dev/shm"
mkdir "$root/trial/bin" "$root/trial/output"
mount --bind "$output" "$root/trial/output"
# Copies, so that a build during the trial changes nothing.
cp "$programs"/* "$root/trial/bin"
cp "$(dirname "$0")/init.sh" "$root/trial/init"

set -- /bin/sh /trial/init
if [ "$kernel" = user-mode ]; then
  # Its kernel and its processes take turns. On one processor, a system call takes half the time.
  set -- taskset -c "$processor" linux.uml seccomp=auto mem=4G root=/dev/root rootfstype=hostfs rw uml_dir=/tmp con=null con0=null,fd:1 \
    quiet init=/bin/sh -- /trial/init user-mode
fi
# User-mode Linux signals its whole process group when it ends.
exec setsid --wait env -i PATH=/trial/bin:/usr/sbin:/usr/bin HOME=/tmp TMPDIR=/dev/shm chroot "$root" "$@"
