#!/bin/sh
# Stands in for qm, pct, ha-manager and ceph on the node $NODE. The cluster is the folder $CLUSTER:
# the file at/ID names the node of a guest, and the test creates other files to cause failures.
set -eu
cd "$CLUSTER"
line="${0##*/} $*"

case $line in
"qm status "* | "pct status "*)
    [ "$(cat "at/$2")" = "$NODE" ]
    state=running
    [ ! -e "stops-on-$NODE" ] || state=stopped
    printf 'maxmem: 1073741824\nstatus: %s\n' "$state"
    exit
    ;;
"ceph osd dump "*)
    flags=sortbitwise
    [ ! -e noout ] || flags=noout,$flags
    printf '{"flags": "%s"}\n' "$flags"
    exit
    ;;
esac

echo "$NODE: $line" >>log
case $line in
"qm migrate "* | "pct migrate "*)
    [ "$(cat "at/$2")" = "$NODE" ]
    if [ -e "fails-$2" ]; then
        printf 'ERROR: no route\nmigration aborted\n'
        exit "$(cat "fails-$2")"
    fi
    echo "$3" >"at/$2"
    ;;
"ha-manager crm-command node-maintenance enable a")
    touch maintenance
    [ -e fails-101 ] || echo c >at/101
    ;;
"ha-manager crm-command node-maintenance disable a")
    rm -f maintenance
    [ -e no-failback ] || echo a >at/101
    ;;
"ha-manager migrate vm:101 "*) [ -e ignores-requests ] || echo "$3" >at/101 ;;
"ceph osd set noout") touch noout ;;
"ceph osd unset noout") rm -f noout ;;
*) exit 64 ;;
esac
