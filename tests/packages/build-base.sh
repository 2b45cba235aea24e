#!/bin/sh
# Builds a minimal Debian root file system as a tar, for installation tests.
#
#   build-base.sh SUITE TAR [PACKAGE...]
#
# It contains the packages' dependencies, corosync and the lldpd .deb, so that the tests need no
# network. The caller caches TAR by the hash of this file. Needs root.
set -eu

suite=${1:?usage: build-base.sh SUITE TAR}
tar=${2:?usage: build-base.sh SUITE TAR}
shift 2
packages=systemd,tzdata,ca-certificates,procps,dbus,iptables,corosync,libcfg7,libcmap4,libquorum5,libvotequorum8

# A private mount namespace removes all mounts on exit, even after a kill.
unshare --mount --propagation private mmdebstrap --quiet --variant=minbase --include="$packages $*" \
  --aptopt='Acquire::Languages "none"' \
  --customize-hook='chroot "$1" sh -c "cd /root && apt-get -qq download lldpd && apt-get -qq -y --no-install-recommends install ./lldpd_*.deb && dpkg --purge lldpd"' \
  "$suite" "$tar.new.tar" >&2
mv "$tar.new.tar" "$tar"
