#!/bin/bash
# Like run-machine.sh, but on user-mode Linux, which needs a fraction of the CPU time. It has bonds
# and VLANs, but no PCI devices.
#
#   run-uml.sh MACHINE RESULTS SECONDS INIT [FILE...]
#
# Needs root.
set -eu

machine=${1:?usage: run-uml.sh MACHINE RESULTS SECONDS INIT [FILE...]}
results=${2:?no directory for the results}
seconds=${3:?no number of seconds}
init=${4:?no script to run}
shift 4

# shellcheck source=run-files.sh
. "$(dirname "$0")/run-files.sh"

work=$(mktemp -d "${TMPDIR:-/tmp}/quorate-lab.XXXXXX")
# The machine ends with this script, and `tail` with the machine.
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM HUP

pack_input "$init" "$@"
truncate -s 64M "$work/results.tar"
: > "$work/log"

bash "$(dirname "$0")/boot-uml.sh" "$machine" "$work" results.tar &
# Stream the machine's output until it ends.
timeout --foreground "$seconds" tail -n +1 -f --pid=$! "$work/log" >&2 &
if ! wait $!; then
  tail -n 30 "$work/console" >&2
  echo "run-uml: the machine did not end within $seconds s and was ended" >&2
  exit 1
fi

unpack_results
