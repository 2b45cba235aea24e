#!/bin/sh
# Adds the drop-in that gives the agent access to lldpd, or removes it if lldpd is not installed.
# Idempotent; called by postinst, postrm and a trigger on lldpd's files.
#
# The drop-in is in /etc because /usr belongs to dpkg and /run is empty after a boot. An admin can
# replace it: a file with a different first line is left alone.
set -eu

root=${QUORATE_ROOT:-}
source=$root/usr/share/quorate-agent/lldp.conf
dir=$root/etc/systemd/system/quorate-agent.service.d
file=$dir/50-quorate-lldp.conf
ours='# Only where lldpd is installed:'

has_group() { grep -q "^$1:" "$root/etc/group"; }
is_ours() { [ -f "$file" ] && head -n 1 "$file" | grep -qF "$ours"; }

changed=no
if [ -e "$source" ] && [ -x "$root/usr/sbin/lldpcli" ] && has_group _lldpd; then
  if [ ! -e "$file" ] || { is_ours && ! cmp -s "$source" "$file"; }; then
    mkdir -p "$dir"
    cp "$source" "$file.new"
    chmod 644 "$file.new"
    mv "$file.new" "$file"
    changed=yes
  fi
elif is_ours; then
  rm -f "$file"
  rmdir "$dir" 2>/dev/null || true
  changed=yes
fi

# Restart a running agent to apply the change. No events are lost.
if [ "$changed" = yes ] && [ -z "$root" ] && [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  # A failed restart must not leave the package half configured.
  systemctl try-restart quorate-agent.service || true
fi
