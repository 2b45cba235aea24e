#!/bin/bash
# Builds the disk of a server: Debian 13 with UEFI, GRUB, its root on LVM, udev and real drivers.
#
#   build.sh DIR
#
# DIR receives the disk, the firmware's variables and root's ssh key. The upgrades from Debian's
# security archive are downloaded, but not installed, so that a case can install them without a
# network. The caller caches DIR by the hash of this file. Needs root.
set -euo pipefail

dir=${1:?usage: build.sh DIR}

# The mounts end with the namespace, even after a kill.
if [ -z "${QUORATE_UNSHARED:-}" ]; then
  QUORATE_UNSHARED=1 exec unshare --mount --propagation private bash "$0" "$@"
fi

packages=linux-image-amd64,initramfs-tools,zstd,grub-efi-amd64,efibootmgr,lvm2,e2fsprogs,dosfstools,systemd,systemd-sysv,udev,dbus,kmod,procps,iproute2,ethtool,ifupdown2,nftables,iptables,chrony,openssh-server,corosync,libcfg7,libcmap4,libquorum5,libvotequorum8,ca-certificates,tzdata,cron,apt
# In MiB. LVM puts its first volume one MiB into the partition.
esp=64 root=3072 data=64
root_at=$((1 + esp + 1))

mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$(dirname "$dir")/.build.XXXXXX")
loop=
trap '[ -z "$loop" ] || losetup --detach "$loop"; umount --quiet --recursive "$work"/root/{dev,proc,sys} || true; rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' INT TERM HUP
tree=$work/root out=$work/out
mkdir "$out"

inside() { chroot "$tree" env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive "$@"; }

install_debian() {
  # Under emulation, depmod needs minutes for the drivers that no server has.
  local unused=() part
  for part in sound 'net/[mw][ai][cr]*' drivers/{gpu,media,staging,iio,infiniband,comedi,hid,hwmon,input,platform,scsi/*/*,net/wireless,net/ethernet/[a-hj-uw-z]*}; do
    unused+=("--dpkgopt=path-exclude=/usr/lib/modules/*/kernel/$part*")
  done
  mmdebstrap --quiet --variant=minbase --include="$packages" --skip=cleanup/apt "${unused[@]}" \
    --aptopt='Acquire::Languages "none"' \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
    --essential-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" && echo MODULES=list > "$1/etc/initramfs-tools/conf.d/lab"' \
    --customize-hook='echo "deb [check-valid-until=no] http://deb.debian.org/debian-security trixie-security main" >> "$1/etc/apt/sources.list"' \
    --customize-hook='chroot "$1" sh -c "apt-get clean && apt-get -qq update && apt-get -qq --download-only --yes dist-upgrade"' \
    trixie "$tree" 'deb http://deb.debian.org/debian trixie main' >&2
  mount --bind /dev "$tree/dev"
  mount -t proc proc "$tree/proc"
  mount -t sysfs sysfs "$tree/sys"
}

configure() {
  echo pve-01 > "$tree/etc/hostname"
  printf '127.0.0.1 localhost\n10.20.0.11 pve-01\n' > "$tree/etc/hosts"
  : > "$tree/etc/resolv.conf"
  mkdir -p "$tree"/{boot/efi,data,etc/iproute2/rt_tables.d,root/.ssh,var/log/journal}
  cat > "$tree/etc/fstab" <<'FSTAB'
/dev/pve/root / ext4 errors=remount-ro 0 1
UUID=AAAA-0001 /boot/efi vfat defaults 0 1
/dev/pve/data /data ext4 defaults 0 2
FSTAB
  cat > "$tree/etc/network/interfaces" <<'INTERFACES'
auto lo
iface lo inet loopback

iface enp1s0 inet manual

iface enp2s0 inet manual

auto bond0
iface bond0 inet manual
	bond-slaves enp1s0 enp2s0
	bond-mode active-backup
	bond-miimon 100
	bond-primary enp1s0

auto vmbr0
iface vmbr0 inet static
	address 10.20.0.11/24
	bridge-ports bond0
	bridge-stp off
	bridge-fd 0

auto enx001b21000103
iface enx001b21000103 inet static
	address 10.21.0.11/24
INTERFACES
  # Proxmox's ifupdown2 waits for udev. Debian's would start before the cards are there.
  mkdir "$tree/usr/lib/systemd/system/networking.service.d"
  printf '[Unit]\nWants=systemd-udev-settle.service\nAfter=systemd-udev-settle.service\n' \
    > "$tree/usr/lib/systemd/system/networking.service.d/lab.conf"
  # It would take the USB card before cdc_ether does.
  echo 'blacklist cdc_subset' > "$tree/etc/modprobe.d/lab.conf"
  printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic >> "$tree/etc/initramfs-tools/modules"
  # no_timer_check avoids "IO-APIC + timer doesn't work!" on a busy host.
  cat > "$tree/etc/default/grub.d/lab.cfg" <<'GRUB'
GRUB_TIMEOUT=0
GRUB_TERMINAL=console
GRUB_CMDLINE_LINUX="$GRUB_CMDLINE_LINUX console=ttyS0 no_timer_check mitigations=off"
GRUB
  printf 'server 10.20.0.10 iburst minpoll 2 maxpoll 4\n' > "$tree/etc/chrony/sources.d/lab.sources"
  sed -i '/^pool /d' "$tree/etc/chrony/chrony.conf"
  inside systemctl --quiet disable apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
    e2scrub_all.timer e2scrub_reap.service fstrim.timer getty@tty1.service
  inside systemd-machine-id-setup >&2
  ssh-keygen -q -t ed25519 -N '' -C lab -f "$out/key"
  cp "$out/key.pub" "$tree/root/.ssh/authorized_keys"
  inside update-initramfs -u >&2
}

# The host's kernel need not have the device mapper: the volumes are never activated here.
fill_disk() {
  local lvm=(--config 'global{activation=0} devices{use_devicesfile=0 obtain_device_list_from_udev=0}' --quiet)
  truncate --size="$((root_at + root + data + 64))M" "$out/disk.img"
  printf 'label: gpt\n1M,%sM,U\n,,V\n' "$esp" | sfdisk --quiet "$out/disk.img"
  loop=$(losetup --find --show --offset "$((1 + esp))M" --sizelimit "$((root + data + 32))M" "$out/disk.img")
  inside vgcreate "${lvm[@]}" --devices "$loop" pve "$loop" >&2
  inside lvcreate "${lvm[@]}" --devices "$loop" -an -Zn -kn --size "${root}M" --name root pve >&2
  inside lvcreate "${lvm[@]}" --devices "$loop" -an -Zn -kn --size "${data}M" --name data pve >&2
  inside mkfs.vfat -C -F 32 -s 1 -i AAAA0001 /esp.img "$((esp * 1024))" >&2
  dd if="$tree/esp.img" of="$out/disk.img" bs=1M seek=1 conv=notrunc,sparse status=none
  rm "$tree/esp.img"

  umount --recursive "$tree"/{dev,proc,sys}
  mke2fs -q -F -t ext4 -E "nodiscard,offset=$((root_at << 20))" -d "$tree" "$out/disk.img" "${root}M"
  mke2fs -q -F -t ext4 -E "nodiscard,offset=$(((root_at + root) << 20))" "$out/disk.img" "${data}M"
}

# GRUB's own programs install it, in the machine. For that, QEMU loads the kernel once.
install_grub() {
  cp /usr/share/OVMF/OVMF_VARS_4M.fd "$out/firmware.fd"
  timeout 1200 qemu-system-x86_64 -M q35 -m 1024 -display none -no-reboot -nic none -serial "file:$work/console" \
    -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd \
    -drive "if=pflash,format=raw,file=$out/firmware.fd" \
    -drive "if=virtio,format=raw,cache=unsafe,file=$out/disk.img" \
    -kernel "$tree/vmlinuz" -initrd "$tree/initrd.img" \
    -append 'root=/dev/mapper/pve-root ro console=ttyS0 quiet no_timer_check mitigations=off systemd.unit=kernel-command-line.target systemd.run=/root/install-grub systemd.run_success_action=poweroff systemd.run_failure_action=poweroff'
  grep -q 'GRUB is installed' "$work/console" || {
    tail -n 40 "$work/console" >&2
    exit 1
  }
}

install_debian
configure
cat > "$tree/root/install-grub" <<'SCRIPT'
#!/bin/sh -e
exec >/dev/console 2>&1
echo 'grub-efi-amd64 grub2/force_efi_extra_removable boolean true' | debconf-set-selections
grub-install --force-extra-removable
update-grub
rm /root/install-grub
echo 'GRUB is installed'
SCRIPT
chmod 755 "$tree/root/install-grub"
fill_disk
install_grub
rm -rf "$dir"
mv "$out" "$dir"
