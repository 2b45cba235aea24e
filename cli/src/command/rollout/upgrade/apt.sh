# Upgrades a node as "System Software Updates" in Proxmox VE's manual says: apt-get update, then
# apt-get dist-upgrade. It never edits a repository.
#
#   refresh     fetch the lists of packages, then simulate
#   simulate    print the repositories and what the upgrade would do
#   start       begin the upgrade, unless it is running
#   state       print how far it is
# shellcheck shell=sh

unit=quorate-upgrade.service
log=/var/log/quorate-upgrade.log

# A failure of apt is an answer. The exit code is left to failures of the login.
apt_get() {
  output=$(apt-get --quiet "$@" 2>&1 </dev/null) && return
  echo "Error $(echo "$output" | grep -m 1 '^E: ' || echo "$output" | tail -n 1)"
  exit 0
}

simulate() {
  # shellcheck disable=SC2016 # apt fills these in
  apt-get indextargets --format 'Repository $(ORIGIN)|$(CODENAME)|$(COMPONENT)' 'Created-By: Packages'
  apt-cache madison pve-manager | awk '$NF == "Packages" { print "Offered", $3 }'
  echo "Installed $(dpkg-query --show --showformat '${Version}' pve-manager)"
  for package in pve-manager ceph-common; do
    apt-cache policy $package | sed -n "s/^ *Candidate:/Candidate $package/p"
  done
  apt_get --simulate dist-upgrade
  echo "$output"
}

case $1 in
refresh)
  # Without this option, a repository that cannot be reached is only a warning.
  apt_get --error-on=any update
  # This rewrites the list of updates that the agent reads (pve-manager 9.3.1, `list_updates` in
  # PVE/API2/APT.pm). Without it, the plan is only as new as the last night.
  pvesh get /nodes/localhost/apt/update >/dev/null 2>&1
  simulate
  ;;
simulate)
  simulate
  ;;
start)
  [ "$(systemctl show --value --property SubState $unit)" != running ] || exit 0
  systemctl stop $unit 2>/dev/null
  systemctl reset-failed $unit 2>/dev/null
  # A unit outlives the ssh session. Daemons that a package starts must outlive the unit, and
  # needrestart must not restart corosync or a guest.
  systemd-run --quiet --unit $unit --remain-after-exit \
    --property KillMode=process --property StandardOutput=truncate:$log \
    --setenv HOME=/root --setenv LC_ALL=C.UTF-8 --setenv NEEDRESTART_SUSPEND=1 \
    --setenv DEBIAN_FRONTEND=noninteractive --setenv APT_LISTCHANGES_FRONTEND=none \
    --setenv UCF_FORCE_CONFFOLD=1 \
    apt-get --quiet --yes -o DPkg::Lock::Timeout=300 -o Dpkg::Use-Pty=0 \
    -o Dpkg::Options::=--force-confold dist-upgrade
  ;;
state)
  state=$(systemctl show --value --property SubState $unit) || exit 1
  echo "State $state"
  echo "Configured $(grep -cs '^Setting up ' $log)"
  [ "$state" != running ] || exit 0
  grep -s -m 1 '^E: \|^dpkg: error' $log | sed 's/^/Error /'
  # dpkg and ucf put the package's version beside a file that was edited.
  find /etc -xdev \( -name '*.dpkg-dist' -o -name '*.ucf-dist' \) -ctime -1 -printf 'Kept %p\n' || true
  ;;
esac
