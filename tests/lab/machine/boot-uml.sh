#!/bin/bash
# Boots the lab machine on user-mode Linux, and exits when it powers off. Needs root.
#
#   boot-uml.sh MACHINE WORK DISK [KERNEL-ARGUMENT...]
#
# WORK/input.tar is /dev/ubdb, and WORK/DISK is /dev/ubdc. Writes to the root disk are discarded.
# The console goes to WORK/console, and /dev/ttyS1 is appended to WORK/log. SIGKILL to this process,
# or the death of its parent, cuts the power. WORK is locked until the machine is gone.
set -eu

export machine=${1:?usage: boot-uml.sh MACHINE WORK DISK [KERNEL-ARGUMENT...]}
export work=${2:?no working directory}
disk=${3:?no disk}
shift 3

boot() {
  local root=$work/uml
  # Every process of the machine inherits the lock.
  exec 3<"$work"
  flock 3
  mkdir -p "$root"
  mount -t tmpfs tmpfs "$root"
  cp -R "$machine/uml/." "$machine/root.img" "$root/"
  mkdir "$root"/{proc,dev,tmp,disks}
  mount -t proc proc "$root/proc"
  mount --rbind /dev "$root/dev"
  mount --bind "$work" "$root/disks"
  # The kernel signals its process group on exit, so it needs its own. As the group's leader it
  # also cannot start a session, where the scheduler would ignore its nice value.
  TMPDIR=/tmp perl -e 'setpgrp; exec @ARGV' setarch -R chroot "$root" /bin/linux.uml "$@" &
  # As PID 1, the kernel could not abort after a panic.
  wait $!
}
export -f boot

# Each system call is a switch between two host processes, which is much cheaper on one CPU. Use the
# one that the scheduler chose for this script.
cpu=$(cut -d' ' -f39 /proc/$$/stat)

# The kernel consists of many host processes, which all end with the PID namespace.
exec setpriv --pdeathsig KILL taskset -c "$cpu" unshare --mount --pid --kill-child bash -euc 'boot "$@"' boot \
  seccomp=auto mem=1024M uml_dir=/tmp ubd0=/root.img ubd1r=/disks/input.tar "ubd2=/disks/$disk" root=/dev/ubda rw \
  con=null con0=null,fd:1 ssl=null ssl1=null,fd:4 quiet "$@" </dev/null >"$work/console" 2>&1 4>>"$work/log"
