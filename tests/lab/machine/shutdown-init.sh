#!/bin/bash
# Runs inside the lab machine. Starts the agent's shipped unit, runs `systemctl reboot`, and checks
# that the agent writes the shutdown to its spool before it stops.
#
#   init RESULTS
set -eu

results=${1:?usage: init RESULTS}
here=$(dirname "$0")
log() { echo "shutdown: $*"; }

install -m 755 "$here/quorate-agent" /usr/bin/quorate-agent
install -m 644 "$here/quorate-agent.service" /etc/systemd/system/quorate-agent.service
# Remove the unit's condition, because this agent is not enrolled.
mkdir -p /etc/systemd/system/quorate-agent.service.d
printf '[Unit]\nConditionPathExists=\n' > /etc/systemd/system/quorate-agent.service.d/lab.conf
systemctl daemon-reload
systemctl start dbus.service systemd-logind.service quorate-agent.service

for _ in $(seq 120); do
  if systemd-inhibit --list --no-pager | grep -q Quorate; then break; fi
  sleep 1
done
if ! systemd-inhibit --list --no-pager | grep Quorate; then
  log "NOT SEEN: an inhibitor of the agent"
  journalctl -b --no-pager -u quorate-agent | tail -n 20
  exit 1
fi
quorate-agent guard-reboot enable
quorate-agent guard-reboot status

# The reboot stops this script. The witness process survives until the end of the shutdown.
cat > /run/witness <<WITNESS
exec >/dev/ttyS1 2>&1
began=\$(date +%s%N)
ms() { echo \$(((\$(date +%s%N) - began) / 1000000)); }
systemctl reboot
status=1
for _ in \$(seq 600); do
  if grep -arq '"path":"announced[^]]*"reboot"' /var/lib/quorate/agent/spool; then
    status=0
    break
  fi
  sleep 0.05
done
echo "shutdown: \$(ms) ms after systemctl reboot: in the spool \$([ \$status = 0 ] && echo yes || echo NO), the agent is \$(systemctl is-active quorate-agent)"
journalctl -b --no-pager -o short-precise | grep -E 'quorate-agent|logind' | tail -n 12
echo "\$status" > $results/status
tar -cf /dev/vdc -C $results .
sync
poweroff -ff
WITNESS
systemd-run --quiet --unit=lab-witness -p DefaultDependencies=no -p SendSIGHUP=no bash /run/witness
sleep 600
