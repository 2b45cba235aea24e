# Turns a test container into a plain machine for `quorate install`.
#
#   install.sh SHARED PROGRAM...
#
# ssh, apt and dpkg are real. The packages in SHARED/packages and SHARED/next are empty, because /usr is
# the host's: the PROGRAMs are linked instead. systemctl only starts and stops them.
# shellcheck shell=sh
set -eu
shared=$1
shift

if [ ! -e "$shared/key" ]; then
  ssh-keygen -q -t ed25519 -N '' -f "$shared/key"
  mkdir "$shared/packages" "$shared/next"
  architecture=$(dpkg --print-architecture)
  for package in quorate quorate-agent quorate-collector; do
    control=$shared/$package/DEBIAN
    install -d "$control"
    # shellcheck disable=SC2016
    printf '#!/bin/sh\n/usr/local/bin/systemctl stop %s\n[ "$1" = upgrade ] || rm -rf /var/lib/quorate/%s\n' \
      $package "${package#quorate-}" >"$control/postrm"
    chmod 755 "$control/postrm"
    # As text, 10 sorts before 9.
    for place in packages/9 next/10; do
      version=${place#*/}
      printf 'Package: %s\nVersion: %s\nArchitecture: %s\nMaintainer: none\nDescription: empty\n' \
        $package "$version" "$architecture" >"$control/control"
      dpkg-deb --build "$shared/$package" "$shared/${place%/*}/${package}_${version}_$architecture.deb"
    done
  done
fi

mkdir -p /usr/local/bin /etc/ssh /etc/quorate /run/sshd
for dir in /usr/local/bin /etc/apt /etc/ssh /var/lib/dpkg /var/lib/apt /var/cache/apt; do
  mount -t tmpfs -o mode=755 quorate-rack $dir
done
mkdir -p /etc/apt/apt.conf.d /etc/apt/preferences.d /var/log/apt
touch /var/lib/dpkg/status
getent group quorate || echo quorate:x:64000: >>/etc/group

ln -s "$@" /usr/local/bin
cat >/usr/local/bin/systemctl <<'END'
#!/bin/sh
unit=${2%.service}
pid=/run/$unit.pid
case $1 in
start) [ -e "$pid" ] || { setsid "$unit" run </dev/null >"/run/$unit.log" 2>&1 & echo $! >"$pid"; } ;;
stop)
  [ -e "$pid" ] || exit 0
  kill -KILL "$(cat "$pid")"
  while grep -qs '^State:.[^Z]' /proc/"$(cat "$pid")"/task/*/status; do sleep 0.1; done
  rm "$pid"
  ;;
esac
END
chmod 755 /usr/local/bin/systemctl

# One key serves as every host's and as root's.
echo "* $(cat "$shared/key.pub")" >/etc/ssh/ssh_known_hosts
echo "IdentityFile $shared/key" >/etc/ssh/ssh_config
sed -i 's/^root:[^:]*/root:*/' /etc/shadow
/usr/sbin/sshd -f /dev/null -h "$shared/key" -o "AuthorizedKeysFile=$shared/key.pub" -o StrictModes=no \
  -o SetEnv=PATH=/usr/local/bin:/usr/bin:/bin
