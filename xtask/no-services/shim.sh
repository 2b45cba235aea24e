#!/bin/sh
# Keeps the packages that `cargo xtask` installs from enabling or starting their services.
#
# This directory comes first in the PATH of their maintainer scripts, for that one apt-get call only. Services are registered as
# disabled, as with `dh_installsystemd --no-enable`, so a later upgrade leaves them disabled too.
set -eu

program=${0##*/}
case $program in
  deb-systemd-invoke | invoke-rc.d) exit 0 ;;
esac

for argument; do
  shift
  case $program:$argument in
    deb-systemd-helper:enable) argument=update-state ;;
    update-rc.d:defaults) argument=defaults-disabled ;;
  esac
  set -- "$@" "$argument"
done
PATH=${PATH#*:} exec "$program" "$@"
