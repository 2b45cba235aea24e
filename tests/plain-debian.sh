#!/bin/sh
# Runs a command on a fresh clone, in a minimal Debian that has only Rust, gcc, Python, sudo and ca-certificates. This finds tools
# that the project uses without installing them.
#
#   plain-debian.sh DIR USER COMMAND [SUITE]
#
# DIR becomes the Debian. USER is root, or the name of a new user with sudo. SUITE is a release such as trixie, by default this
# machine's. Needs root.
set -eu

usage="usage: plain-debian.sh DIR USER COMMAND [SUITE]"
root=${1:?$usage} user=${2:?$usage} command=${3:?$usage}
# shellcheck disable=SC1091 # a file of the host
suite=${4:-$(. /etc/os-release && echo "$VERSION_CODENAME")}

rm -rf --one-file-system "$root"
mkdir -p "$root"
# The private mount namespace removes all mounts even if this script is killed.
unshare --mount --propagation private mmdebstrap --quiet --variant=minbase \
  --include=gcc,libc6-dev,python3,sudo,ca-certificates "$suite" "$root"
cp -L /etc/resolv.conf /etc/hosts "$root/etc/"
cp -a /usr/local/share/ca-certificates "$root/usr/local/share/"
chroot "$root" update-ca-certificates >/dev/null
cp -a "$(rustc --print sysroot)" "$root/opt/rust"

home=/root path=/opt/rust/bin:/usr/bin:/bin
if [ "$user" = root ]; then
  path=$path:/usr/sbin:/sbin
else
  home=/home/$user
  chroot "$root" useradd --create-home "$user"
  echo "$user ALL=(ALL) NOPASSWD: ALL" > "$root/etc/sudoers.d/$user"
fi
git clone --quiet --no-hardlinks . "$root$home/quorate"
chroot "$root" chown -R "$user:" "$home"

# pivot_root is used because a chroot cannot create user namespaces. The shell stays as PID 1 to reap orphans; otherwise the
# namespaces of a test cluster would never end.
# shellcheck disable=SC2016 # expanded by the inner shell
exec unshare --mount --propagation private --pid --fork --kill-child sh -ec '
  mount --bind "$0" "$0"
  for dir in dev sys; do mount --rbind "/$dir" "$0/$dir"; done
  mount -t proc proc "$0/proc"
  mount -t tmpfs -o mode=755 run "$0/run"
  cd "$0"
  pivot_root . mnt
  cd "$2/quorate"
  umount --lazy /mnt
  setpriv --reuid "$1" --regid "$1" --init-groups \
    env -u CARGO_HOME -u RUSTUP_HOME HOME="$2" USER="$1" PATH="$3" bash -c "$4" || exit' "$root" "$user" "$home" "$path" "$command"
