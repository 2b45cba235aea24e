#!/bin/bash
# Stands in for ssh in a test. Starts the sshd of pve-02 in new namespaces, runs the real ssh, and
# fails if that has written a file.
set -eu
[ $$ = 1 ] || exec unshare --net --mount --pid --fork "$0" "$@"
change=$(cat "${0%/usr/bin/ssh}/change")

ip link set lo up
ip address add 10.10.0.2/24 dev lo
ip address add 10.50.0.2/24 dev lo
mount -t tmpfs -o mode=755 test /etc
mount -t tmpfs -o mode=755 test /run
mkdir -p /run/sshd /etc/root/.ssh /etc/pve/nodes/pve-02
printf '%s\n' 'root:*:0:0::/etc/root:/bin/bash' 'sshd:*:99:99::/run/sshd:/bin/false' >/etc/passwd

cd /etc/root/.ssh
for key in id_ed25519 host; do ssh-keygen -q -t ed25519 -N '' -f $key; done
cp id_ed25519.pub authorized_keys
known=/etc/pve/nodes/pve-02/ssh_known_hosts
echo "pve-02 $(cat host.pub)" >$known
sshd() { echo "$@" >>/etc/sshd_config; }
sshd HostKey "$PWD/host"
eval "$change"

/usr/sbin/sshd -f /etc/sshd_config
until [ -e /run/sshd.pid ]; do sleep 0.1; done

before=$(ls -lAR /etc)
# The first value counts, and the test machine can be slow.
/usr/bin/ssh -oConnectTimeout=300 "$@"
[ "$(ls -lAR /etc)" = "$before" ]
