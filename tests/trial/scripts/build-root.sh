#!/bin/bash
# Builds the root directory of all machines in a trial: a Debian 13, the base of Proxmox VE 9.
#
#   build-root.sh DIR [PACKAGE...]
#
# The caller caches DIR by the hash of this file and of the extra packages. Needs root.
set -eu

dir=${1:?usage: build-root.sh DIR [PACKAGE...]}
shift
# The kernel is from Debian 14: its seccomp mode makes system calls twice as fast as that of 6.12.
# Its index expires after a week. Any signed one will do, so that an older mirror works too.
packages="user-mode-linux/forky kmod procps util-linux openssl iproute2 iputils-ping ifupdown2 ethtool
  corosync corosync-qdevice corosync-qnetd lldpd frr openvswitch-switch tcpdump nftables iptables
  keepalived $*"

root=$dir.partial
rm -rf --one-file-system "$root"
trap 'rm -rf --one-file-system "$root"' EXIT
trap 'exit 130' INT TERM HUP

# A private mount namespace removes all mounts on exit, even after a kill.
unshare --mount --propagation private mmdebstrap --quiet --variant=minbase --include="$packages" \
  --aptopt='Acquire::Languages "none"' \
  --dpkgopt='path-exclude=/usr/share/doc/*' \
  --dpkgopt='path-exclude=/usr/share/man/*' \
  --dpkgopt='path-exclude=/usr/share/locale/*' \
  --aptopt='APT::Default-Release "trixie"' \
  trixie "$root" 'deb http://deb.debian.org/debian trixie main' \
  'deb [check-valid-until=no] http://deb.debian.org/debian forky main' >&2

ln -sfT /usr/lib/uml/modules "$root/usr/lib/modules"
# The rig moves guests without ssh, so the test logins of the agents always work. A node's address in
# the migration network ends like its own.
cat >"$root/usr/bin/ssh" <<'END'
#!/bin/sh
echo "$*" | sed -nE 's|.*root@[0-9.]*\.([0-9]+) .* show to ([0-9.]*)\.0/24 up$|    inet \2.\1/24|p'
END
chmod +x "$root/usr/bin/ssh"
mv "$root" "$dir"
