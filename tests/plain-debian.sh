#!/bin/sh
# Runs `cargo xtask test --all` in a plain Debian that has nothing but Rust, gcc, Python and ca-certificates. A tool that was found
# by luck elsewhere is missing here.
#
#   plain.sh ROOT
#
# ROOT becomes the Debian, with a clone of this repository in it. Needs root.
set -eu

root=${1:?usage: plain.sh ROOT}
# shellcheck disable=SC1091 # of this machine
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")

rm -rf --one-file-system "$root"
mkdir -p "$root"
# In a mount namespace of its own: whatever is mounted into the root goes away with it, also when it is killed.
unshare --mount --propagation private mmdebstrap --quiet --variant=minbase \
  --include=gcc,libc6-dev,python3,ca-certificates "$suite" "$root"
# As in every container: what is installed is not started.
printf '#!/bin/sh\nexit 101\n' > "$root/usr/sbin/policy-rc.d"
chmod 755 "$root/usr/sbin/policy-rc.d"
cp -L /etc/resolv.conf /etc/hosts "$root/etc/"
# Those whom this machine trusts besides.
cp -a /usr/local/share/ca-certificates "$root/usr/local/share/"
chroot "$root" update-ca-certificates >/dev/null
cp -a "$(rustc --print sysroot)" "$root/opt/rust"
git clone --quiet . "$root/root/quorate"

# It becomes the root of its mount namespace: in a chroot nobody may make a container or a namespace of users. The shell stays, as
# its first process: one that takes leave of orphans, without which no cluster's namespace would ever end.
# shellcheck disable=SC2016 # it is the inner shell's
exec unshare --mount --propagation private --pid --fork --kill-child sh -ec '
  mount --bind "$0" "$0"
  for dir in dev sys; do mount --rbind "/$dir" "$0/$dir"; done
  mount -t proc proc "$0/proc"
  mount -t tmpfs -o mode=755 run "$0/run"
  cd "$0"
  pivot_root . mnt
  cd /root/quorate
  umount --lazy /mnt
  env -u CARGO_HOME -u RUSTUP_HOME HOME=/root PATH=/opt/rust/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    cargo xtask test --all || exit' "$root"
