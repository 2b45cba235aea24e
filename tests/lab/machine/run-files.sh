# Copies files into the lab machine and results out of it. Sourced by run-machine.sh, run-uml.sh
# and run-container.sh.
# shellcheck shell=bash disable=SC2154 # work, results: set by the sourcing script

pack_input() { # INIT [FILE...]
  mkdir "$work/input"
  cp "$1" "$work/input/init"
  shift
  if [ $# -gt 0 ]; then cp -R "$@" "$work/input/"; fi
  tar -cf "$work/input.tar" -C "$work/input" .
}

unpack_results() {
  mkdir "$work/out"
  if ! tar -xf "$work/results.tar" -C "$work/out" --no-same-owner --no-same-permissions || [ ! -f "$work/out/status" ]; then
    tail -n 30 "$work/console" >&2 || true
    echo "$(basename "$0" .sh): the machine left no results" >&2
    exit 1
  fi
  cp "$work/log" "$work/out/log"
  mkdir -p "$results"
  cp -R "$work/out/." "$results/"
}
