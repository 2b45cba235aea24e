#!/bin/sh
# Tests install, upgrade, removal and purge of the packages in /packages/one (this version) and
# /packages/two (the next). Runs as root in a minimal Debian without a running systemd.
set -eu
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

check() { # WHAT COMMAND...
    what=$1
    shift
    "$@" >/tmp/output 2>&1 || {
        cat /tmp/output >&2
        fail "$what"
    }
    echo "ok: $what"
}

# /run/adduser is a lock file from lldpd's installation.
listing() {
    find / -xdev \( -path /proc -o -path /sys -o -path /dev -o -path /packages -o -path /tmp -o -path /run/lock \
        -o -path /run/adduser \
        -o -path /var/lib/dpkg -o -path /var/log -o -path /var/cache -o -path /var/lib/apt \) -prune -o -printf '%M %u %g %p\n' | sort
}

install_log=/tmp/installed
agent_toml=/etc/quorate/agent.toml
collector=/var/lib/quorate/collector
enrolment=/var/lib/quorate/agent/enrolment/current

listing >/tmp/before
cp /etc/passwd /tmp/passwd
dpkg -i /packages/one/*.deb >"$install_log" 2>&1 || {
    cat "$install_log" >&2
    fail "the packages can be installed"
}
echo "ok: the packages can be installed"
check "the agent's package says what to do next" grep -q "quorate-agent join" "$install_log"
check "the collector's package says what to do next" grep -q "quorate-collector init" "$install_log"
check "the output contains no token" sh -c "! grep -q quorate1_ $install_log"
check "the programs run" sh -c "quorate --version && quorate-agent --version && quorate-collector --version"
for program in quorate quorate-agent quorate-collector; do
    check "$program has an SBOM" grep -q '"purl": "pkg:cargo/rustls@' "/usr/share/doc/$program/$program.cdx.json"
done
check "the guide that verdicts name is there" grep -q network-undo /usr/share/doc/quorate/network-changes.md
check "the collector has a user of its own" getent passwd quorate
check "collector.toml is readable only by the collector" test "$(stat -c '%a %U %G' /etc/quorate/collector.toml)" = "640 root quorate"
check "its state too" test "$(stat -c '%a %U' $collector)" = "700 quorate"
check "the example configuration is valid" quorate-collector check-config
check "the units are enabled" test -e /etc/systemd/system/multi-user.target.wants/quorate-agent.service \
    -a -e /etc/systemd/system/multi-user.target.wants/quorate-collector.service

check "a second install of the same version changes nothing" dpkg -i /packages/one/*.deb

check "root sets the collector up" quorate-collector init --address collector.example
check "the collector owns all of its state" test -z "$(find $collector ! -user quorate)"
check "the collector's user can use it" setpriv --reuid quorate --regid quorate --clear-groups quorate-collector list token
mkdir -p $enrolment
echo chain >$enrolment/chain.pem

dropin=/etc/systemd/system/quorate-agent.service.d/50-quorate-lldp.conf
check "no LLDP drop-in without lldpd" test ! -e $dropin
check "lldpd is installed" dpkg -i /root/lldpd_*.deb
check "the agent's unit has its group" grep -q _lldpd $dropin
check "lldpd is purged" dpkg --purge lldpd
check "and its group with it" test ! -e $dropin
check "lldpd is installed again" dpkg -i /root/lldpd_*.deb

echo '# of the admin' >>$agent_toml
check "the next version is installed over it" dpkg -i /packages/two/*.deb
check "local configuration changes survive" grep -q '# of the admin' $agent_toml
check "the enrolment stays" test -e $enrolment/chain.pem
check "the collector stays" setpriv --reuid quorate --regid quorate --clear-groups quorate-collector list token
dpkg -i /packages/two/*.deb >"$install_log" 2>&1
check "an enrolled agent is not told to join" sh -c "! grep -q 'quorate-agent join' $install_log"
check "the packages can be downgraded" dpkg -i /packages/one/*.deb

check "they can be removed" dpkg --remove quorate quorate-agent quorate-collector
check "removing the agent removes the LLDP drop-in" test ! -e $dropin
check "the programs are gone" sh -c "! command -v quorate-agent"
check "configuration and state stay" test -e $agent_toml -a -e $enrolment/chain.pem -a -e $collector/collector.db
check "they can be purged" dpkg --purge quorate quorate-agent quorate-collector
check "lldpd is purged, too" dpkg --purge lldpd
listing >/tmp/after
check "purged, they leave nothing" diff /tmp/before /tmp/after
check "and no user" diff /tmp/passwd /etc/passwd
