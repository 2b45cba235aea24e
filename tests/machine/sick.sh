# Makes the server sick. Each function `sick_NAME` is a case. Sourced by run.sh, which sets `out`.
# shellcheck shell=bash disable=SC2154

# Prints the messages of this case.
messages() { tail -n "+$((messages_before + 1))" "$work/collector/root$alerts"; }
has_message() { messages | jq -r .summary | grep -E "$1" >/dev/null; }

# Waits for a message, and notes how long it took.
told() { # PATTERN
  local began=$SECONDS
  if limit_s=150 retry has_message "$1"; then
    notes+=("told after $((SECONDS - began)) s")
  else
    notes+=("WRONG: no message has '$1'")
  fi
  quorate check pve-01 >> "$out/verdict" || true
}

# A node that is down again and again gets no more messages, and here it is.
is_down() { quorate status | grep 'critical: pve-01 is down' >/dev/null; }
seen_down() { limit_s=60 retry is_down || notes+=('WRONG: not seen down'); }

never_told() { ! has_message "$1" || notes+=("WRONG: a message has '$1'"); }

# Runs the command that the newest message advises.
follow_step() {
  local command
  # shellcheck disable=SC2016
  command=$(messages | jq -r '.problem.step | select(. != "")' | tail -n 1 | sed -n 's/[^`]*`\([^`]*\)`.*/\1/p')
  if [ -n "$command" ] && server "$command" </dev/null >> "$out/step" 2>&1; then
    notes+=("ran \`$command\`")
  else
    notes+=("WRONG: cannot run '$command'")
  fi
}

repaired() { limit_s=120 retry has_message '^RESOLVED' || notes+=('WRONG: not resolved'); }

# Waits for the boot after a crash, and asks for its cause.
explained() { # PATTERN
  hang_up
  [ "$(outcome_of_boot)" = returns ] || fail "the server does not return"
  server 'cat > /root/cli.deb && dpkg --install /root/cli.deb' < "$(echo "$debs"/quorate_*.deb)" >/dev/null
  server 'quorate why --local --since 10m | tee /root/why; quorate why --local -v' </dev/null > "$out/why"
  if server "grep -qE '$1' /root/why" </dev/null; then notes+=(explained); else notes+=("WRONG: why lacks '$1'"); fi
}

sick_card_unplugged() {
  monitor 'device_del card1'
  told 'enp1s0.* is gone'
  monitor "device_add $card1"
  sleep 20
  apply 'ifreload -a'
  repaired
}

sick_card_reset() {
  monitor 'device_del card3'
  sleep 3
  monitor "device_add $card3"
  told enx001b21000103
  follow_step
  repaired
}

sick_driver_reloaded() {
  apply 'modprobe -r e1000e && modprobe e1000e'
  told enp1s0
  follow_step
  repaired
}

sick_root_full() {
  # shellcheck disable=SC2016
  apply 'fallocate --length $(df --output=avail -B1 / | tail -n 1) /var/tmp/dump'
  told 'root disk of pve-01 is full'
  follow_step
  apply 'rm /var/tmp/dump'
  repaired
}

sick_root_read_only() {
  apply 'echo test > /sys/fs/ext4/dm-0/trigger_fs_error || true'
  told 'cannot write to its root disk'
  grep -q 'EXT4-fs error' "$work/console" || notes+=('WRONG: the console has no error')
  [ "$(ask)" = NO-GO ] || notes+=('WRONG: no NO-GO')
}

# Expects a refusal, runs its command, and asks again.
refused_until_repaired() {
  local command
  [ "$(ask)" != GO ] || notes+=('WRONG GO')
  # shellcheck disable=SC2016
  command=$(sed -n 's/^  do [^`]*`\([^`]*\)`.*/\1/p' "$work/verdict" | head -n 1)
  apply "$command"
  notes+=("ran \`$command\`")
  limit_s=120 retry gets_go || notes+=('WRONG: the step does not help')
}

sick_late_boot_mount() {
  apply 'umount /boot/efi && cp -a /boot /root/boot && mount --bind /root/boot /boot && mount /boot/efi && truncate --size=-1M /boot/initrd.img-*'
  refused_until_repaired
}

sick_ssh_disabled() {
  apply 'systemctl disable ssh'
  refused_until_repaired
}

# One slow disk is no outage.
sick_hung_task() {
  apply 'sysctl kernel.hung_task_timeout_secs=10; fsfreeze --freeze /data; setsid touch /data/x >/dev/null 2>&1 & sleep 60; fsfreeze --unfreeze /data'
  sleep 70
  never_told ^CRITICAL
}

sick_out_of_memory() {
  apply 'tail /dev/zero || true'
  told 'out of memory'
}

sick_panic() {
  : > "$work/console"
  apply 'sysctl kernel.panic=3; sync; setsid sh -c "sleep 2; echo c > /proc/sysrq-trigger" >/dev/null 2>&1 &'
  retry grep -aq BdsDxe "$work/console"
  : > "$work/console"
  seen_down
  explained 'sysrq triggered crash'
}

# A program arms the watchdog, and ends.
sick_watchdog() {
  # The kernel's lines in the first minutes count as those of its boot.
  sleep 120
  : > "$work/console"
  apply 'echo > /dev/watchdog0; sleep 2; journalctl --sync'
  seen_down
  explained 'watchdog did not stop'
}

sick_pause() {
  monitor stop
  seen_down
  sleep 40
  monitor cont
  sleep 15
  # At its start, chrony steps the clock.
  apply 'systemctl restart chrony'
  sleep 100
  never_told 'clock of'
  [ "$(ask)" != UNKNOWN ] || notes+=('WRONG: the readings look old')
}

# Not sick at all.
sick_maintenance() {
  check "the maintenance begins" quorate maintenance begin pve-01 --reason kernel
  : > "$work/console"
  apply 'setsid systemctl reboot >/dev/null 2>&1 &'
  hang_up
  notes+=("$(outcome_of_boot)")
  retry gets_go
  never_told '^(WARNING|CRITICAL)'
}

# Runs a case, and keeps its messages and its recording.
fall_sick() { # NAME
  local began notes=() messages_before
  retry is_quiet
  began=$SECONDS messages_before=$(wc -l < "$work/collector/root$alerts")
  "sick_${1//-/_}" >&2
  messages | jq -r '.problem.at[11:19] + " " + .summary + "\n  " + .problem.step' > "$out/messages"
  quorate export --keep-names --last "$((SECONDS - began + 10))s" --out "/root/$1.jsonl.gz" >/dev/null
  mv "$work/collector/root/root/$1.jsonl.gz" "$out/"
  printf '%-42s %s\n' "$1" "$(printf '%s; ' "${notes[@]:-quiet}" | sed 's/; $//')"
}

# The containers' clocks are the only problem of the healthy site.
is_quiet() { ! quorate status | grep -E '^  #[0-9]+' | grep -v 'clock is not synchronised'; }
