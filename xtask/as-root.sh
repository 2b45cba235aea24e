#!/bin/sh
# Runs a command as root with a user's Rust, then gives the files that it created back to that user. xtask starts it through sudo.
#
#   as-root.sh WORKSPACE PATH COMMAND...
set -u

workspace=$1
# sudo replaces PATH, and a user's PATH lacks the programs for root.
PATH=$2:/usr/local/sbin:/usr/sbin:/sbin
shift 2
# The collector would write this name into its audit log, where tests expect root. git still needs SUDO_UID to trust the repository.
unset SUDO_USER

# Continue after Ctrl-C or a lost terminal has ended the command.
trap : HUP INT QUIT TERM
"$@"
status=$?

trap '' HUP INT QUIT TERM
# target can be a link or a mount. Files go to the owner of each directory, so a Rust that belongs to root stays so.
for dir in "$workspace" "$workspace/target" "${CARGO_HOME:-}" "${RUSTUP_HOME:-}"; do
  if [ -d "$dir" ]; then
    find "$dir/" -xdev -uid 0 -exec chown --no-dereference --reference="$dir/" {} + || status=1
  fi
done
exit "$status"
