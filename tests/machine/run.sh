#!/bin/bash
# Changes an emulated server, asks whether it is safe to reboot it, boots it whatever the answer was,
# and scores the answer. Then it makes the server sick.
#
#   run.sh MACHINE BASE DEBS RESULTS [CASE...]
#
# MACHINE comes from build.sh. Each case leaves its texts and a score in a folder of RESULTS. Without
# CASE, it runs those that have no score yet, so it can be interrupted. Needs root.
set -euo pipefail

machine=${1:?usage: run.sh MACHINE BASE DEBS RESULTS [CASE...]} base=$2 debs=$3 results=$4
here=$(dirname "$0")
# shellcheck source=site.sh
. "$here/site.sh"
# shellcheck source=sick.sh
. "$here/sick.sh"

is_sickness() { declare -F "sick_${1//-/_}" >/dev/null; }
rows() { grep -v '^#' "$here/$1.tsv"; }
all_cases() {
  rows changes | cut -f 1
  echo everyday
  compgen -A function sick_ | cut -c 6- | tr _ -
}

# Runs a case's command on the server, or on QEMU's monitor.
apply() { # COMMAND
  case $1 in
    'monitor '*) monitor "${1#monitor }" && sleep 10 ;;
    *) server "$1" </dev/null ;;
  esac >>"$out/change" 2>&1 || fail "the change failed: see $out/change"
}

# Each question has the slow machine read its files again.
gets_go() { quorate check pve-01 || { sleep 8; false; }; }

has_verdict() {
  quorate check pve-01 > "$work/verdict" || true
  ! grep -qE '^UNKNOWN|Ask again' "$work/verdict"
}

# Prints the first word of the verdict. The slow machine can be late with a reading, and is asked again.
ask() {
  sleep 5
  limit_s=60 retry has_verdict || true
  cat "$work/verdict" >> "$out/verdict"
  head -n 1 "$work/verdict" | cut -d ' ' -f 1
}

score() { # NAME ANSWER OUTCOME
  local mark=right
  case $2/$3 in
    GO/returns) ;;
    GO/*) mark='WRONG GO' ;;
    */returns) mark=needless ;;
  esac
  printf '%-42s %-7s %-26s %s\n' "$@" "$mark"
}

boot_after_change() { # NAME
  local answer
  apply "$(rows changes | awk -F '\t' -v name="$1" '$1 == name { print $2 }')"
  answer=$(ask)
  if [ "$1" = bond-card-gone ]; then card1='' reboot_server; else reboot_server; fi
  score "$1" "$answer" "$(outcome_of_boot)"
}

# The changes add up. A boot proves those before it, and settles a warning.
everyday() {
  local name command answer outcome unproven=()
  while IFS=$'\t' read -r -u 3 name command; do
    apply "$command"
    echo "== $name" >> "$out/verdict"
    answer=$(ask)
    unproven+=("$name $answer")
    [ "$answer" != GO ] || [ "$name" = "$(rows everyday | tail -n 1 | cut -f 1)" ] || continue

    reboot_server
    outcome=$(outcome_of_boot)
    for name in "${unproven[@]}"; do score "${name% *}" "${name#* }" "$outcome"; done
    unproven=()
    retry gets_go
  done 3< <(rows everyday)
}

cases=("${@:5}")
# An unknown name would change nothing, boot, and be scored as right.
for name in "${cases[@]}"; do
  grep -qxF -- "$name" <(all_cases) || fail "there is no case $name. The cases are: $(all_cases | xargs)"
done
if [ ${#cases[@]} = 0 ]; then
  for name in $(all_cases); do
    [ -e "$results/$name/score" ] || cases+=("$name")
  done
fi

[ ${#cases[@]} = 0 ] || build_site
for name in "${cases[@]}"; do
  out=$results/$name
  rm -rf "$out"
  mkdir -p "$out"
  # A server that has recovered can fall sick again, which saves a boot.
  if ! { is_sickness "$name" && [ -n "$qemu" ] && limit_s=60 retry is_quiet >/dev/null; }; then
    cut_power
    insert_disk "$work/ready.qcow2" qcow2
    boot_server
  fi
  check "$name: the healthy server gets GO" retry gets_go

  if [ "$name" = everyday ]; then
    everyday
  elif is_sickness "$name"; then
    fall_sick "$name"
  else
    boot_after_change "$name"
  fi > "$out/unfinished"
  cp "$work/console" "$out/"
  mv "$out/unfinished" "$out/score"
  cat "$out/score"
  is_sickness "$name" || cut_power
done

cat "$results"/*/score > "$results/scores"
! grep 'WRONG' "$results/scores"
