#!/bin/bash
# Builds the lab machine, a Debian 13 (the base of Proxmox VE 9), as root.img with two kernels:
# user-mode Linux in uml/, and vmlinuz and initrd for QEMU.
#
#   build-machine.sh DIR
#
# At boot, the machine unpacks the tar on /dev/vdb and runs its `init`. It then writes the results
# directory to /dev/vdc as a tar, with the exit code in `status`. The caller caches DIR by the hash
# of this file. Needs root.
set -eu

dir=${1:?usage: build-machine.sh DIR}

# User-mode Linux is from Debian 14: its seccomp mode makes system calls twice as fast.
# Its index expires after a week. Any signed one will do, so that an older mirror works too.
packages=systemd,systemd-sysv,systemd-container,udev,dbus,kmod,procps,util-linux,iproute2,ethtool,ifupdown2,corosync,jq,tzdata,linux-image-cloud-amd64,user-mode-linux/forky

missing=
need() { # PROGRAM PACKAGE
  command -v "$1" >/dev/null || missing="$missing $2"
}
need mmdebstrap mmdebstrap
need mke2fs e2fsprogs
if [ -n "$missing" ]; then
  if [ "$(id -u)" != 0 ]; then
    echo "build-machine: not installed:$missing; install them (apt-get install$missing)" >&2
    exit 1
  fi
  apt-get update -qq
  # shellcheck disable=SC2086 # a list of words
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing >&2
fi
if [ "$(id -u)" != 0 ]; then
  echo "build-machine: only root can build the machine's root file system; run this once with sudo" >&2
  exit 1
fi

mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$(dirname "$dir")/.build.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' INT TERM HUP
root=$work/root

# A private mount namespace removes all mounts on exit, even after a kill.
unshare --mount --propagation private mmdebstrap --quiet --variant=minbase --include="$packages" \
  --aptopt='Acquire::Languages "none"' \
  --dpkgopt='path-exclude=/usr/share/doc/*' \
  --dpkgopt='path-exclude=/usr/share/man/*' \
  --dpkgopt='path-exclude=/usr/share/locale/*' \
  --aptopt='APT::Default-Release "trixie"' \
  trixie "$root" 'deb http://deb.debian.org/debian trixie main' \
  'deb [check-valid-until=no] http://deb.debian.org/debian forky main' >&2

# Include only the drivers for the root disk. Loading all of them takes half a minute under
# emulation.
echo 'MODULES=list' > "$root/etc/initramfs-tools/conf.d/lab"
printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic > "$root/etc/initramfs-tools/modules"
unshare --mount --propagation private chroot "$root" update-initramfs -u >&2
ln -sr "$root"/usr/lib/uml/modules/* "$root/usr/lib/modules/"

cat > "$root/usr/local/sbin/lab-run" <<'RUN'
#!/bin/bash
# ttyS0 is the console. The script's output goes to the second port.
exec >/dev/ttyS1 2>&1
mkdir -p /run/lab /results
# User-mode Linux has other names for the disks.
if [ -e /dev/ubdb ]; then ln -s ubdb /dev/vdb; ln -s ubdc /dev/vdc; fi
if tar -xf /dev/vdb -C /run/lab; then
  bash /run/lab/init /results
  status=$?
else
  status=127
fi
echo "$status" > /results/status
tar -cf /dev/vdc -C /results .
sync
poweroff -f
RUN
chmod 755 "$root/usr/local/sbin/lab-run"
cat > "$root/etc/systemd/system/lab.service" <<'UNIT'
[Unit]
Description=What this machine was booted for
After=basic.target

[Service]
ExecStart=/usr/local/sbin/lab-run
# The script starts its own daemons in namespaces.
TasksMax=infinity

[Install]
WantedBy=multi-user.target
UNIT
ln -sf /etc/systemd/system/lab.service "$root/etc/systemd/system/multi-user.target.wants/lab.service"
for unit in networking.service corosync.service apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
    e2scrub_all.timer e2scrub_reap.service fstrim.timer getty@tty1.service serial-getty@ttyS0.service; do
  find "$root/etc/systemd/system" -name "$unit" -delete
done
ln -sf /dev/null "$root/etc/systemd/system/serial-getty@ttyS0.service"
ln -sf /dev/null "$root/etc/systemd/system/getty@tty1.service"
: > "$root/etc/machine-id"
rm -rf "$root"/var/cache/apt/*.bin "$root"/var/lib/apt/lists/*

mkdir "$work/machine"
cp -L "$root/vmlinuz" "$root/initrd.img" "$work/machine/"
mv "$work/machine/initrd.img" "$work/machine/initrd"
# linux.uml needs Debian 13's C library, so boot-uml.sh runs it in a chroot.
mkdir "$work/machine/uml"
(cd "$root" && cp -L --parents bin/linux.uml lib64/ld-linux-x86-64.so.2 lib/x86_64-linux-gnu/libc.so.6 "$work/machine/uml/")
mke2fs -q -t ext4 -d "$root" "$work/machine/root.img" 2G
rm -rf "$dir"
mv "$work/machine" "$dir"
