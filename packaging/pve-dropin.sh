#!/bin/sh
# Lets the agent start after pmxcfs has died. /etc/pve is then still mounted, but every access
# fails. systemd cannot start a unit with such a path in ReadWritePaths= (226/NAMESPACE, even with
# the "-" prefix), so a drop-in resets the setting while that lasts. Idempotent;
# quorate-agent-pve.service runs it before each start of the agent.
#
# If /etc/pve is mounted again while the agent runs, it is writable without the setting.
set -eu

root=${QUORATE_ROOT:-}
dir=$root/run/systemd/system/quorate-agent.service.d
# Sorts before the admin's drop-ins, so that their ReadWritePaths= still apply.
file=$dir/00-quorate-pve.conf

# A missing /etc/pve is fine: systemd skips paths with the "-" prefix.
is_dead() {
  said=$(LC_ALL=C stat -L "$root/etc/pve" 2>&1 >/dev/null) && return 1
  case $said in *'No such file or directory'*) return 1 ;; esac
}

if is_dead; then
  [ ! -e "$file" ] || exit 0
  mkdir -p "$dir"
  printf '# /etc/pve is dead.\n[Service]\nReadWritePaths=\n' >"$file"
else
  [ -e "$file" ] || exit 0
  rm -f "$file"
  rmdir "$dir" 2>/dev/null || true
fi
if [ -z "$root" ]; then systemctl daemon-reload; fi
