# Shared helpers for logging, polling and devices. Sourced by the *-init.sh scripts.
# shellcheck shell=bash disable=SC2034 # failed: used by the sourcing script

failed=0
failures=

log() { echo "[$(cut -d' ' -f1 /proc/uptime)] $*"; }

record_failure() { # MESSAGE
  log "$1"
  failed=1
  failures+="; $1"
}

# A timeout fails the run, but the script continues.
poll() { # SECONDS WHAT COMMAND...: runs the command until it succeeds
  local end=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    if [ "$SECONDS" -ge "$end" ]; then
      record_failure "TIMED OUT: $what"
      return 0
    fi
    sleep 0.3
  done
}

# A tap has carrier only while a process holds it open. This starts such a process.
hold_taps() { # NETNS-COMMAND... -- NAME...
  local within=()
  while [ "$1" != -- ]; do within+=("$1"); shift; done
  shift
  # 0x400454ca is TUNSETIFF, 0x1002 is IFF_TAP | IFF_NO_PI
  "${within[@]}" perl -e 'for (@ARGV) {
      open(my $tun, "+<", "/dev/net/tun") or die "tun: $!"; push @held, $tun;
      ioctl($tun, 0x400454ca, pack("a16 S x22", $_, 0x1002)) or die "$_: $!";
    } sleep' "$@" &
}

# A container uses the host's modules.
systemd-detect-virt --quiet --container || modprobe -a bonding 8021q bridge veth sch_netem dummy tun
# Loading the driver creates an unwanted bond0.
ip link del bond0 2>/dev/null || true
