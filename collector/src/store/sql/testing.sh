# Manages three PostgreSQL instances for testing.rs. Runs in their directory, as the user postgres.
# shellcheck shell=sh disable=SC2012,SC2154 # testing.rs sets $address
PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -1):$PATH
export HOME="$PWD" LC_ALL=C PGHOST="$PWD" PGCTLTIMEOUT=300

sql() { psql -XAtq -p "544$1" -d "${3:-quorate}" -c "$2"; }
start() { pg_ctl -s -D "$1" -l "$1.log" -o "-p 544$1 -c cluster_name=pg$1" start >/dev/null; }
# Stops an instance without a checkpoint and without notifying the standbys.
crash() { pg_ctl -s -D "$1" -m immediate stop; }
primary() { cat primary; }
standbys() { printf '1\n2\n3\n' | grep -v "$(primary)"; }

create() {
    initdb -N -A trust -E UTF8 1 >/dev/null
    echo "host all all all trust" >>1/pg_hba.conf
    cat >>1/postgresql.conf <<END
listen_addresses = '$address'
unix_socket_directories = '$PWD'
shared_buffers = 32MB
wal_keep_size = 128MB
wal_retrieve_retry_interval = 200ms
synchronous_standby_names = 'ANY 1 (pg1, pg2, pg3)'
END
    echo 1 >primary
    start 1
    clone 2
    clone 3
    # The commands of docs/reference/collector.md. Without a terminal, the prompt reads standard input.
    printf 'first\nfirst\n' | PGPORT=5441 setsid --wait createuser --pwprompt quorate
    PGPORT=5441 createdb --owner quorate quorate
}

follow() { echo "primary_conninfo = 'host=$PWD port=544$(primary)'" >"$1/postgresql.auto.conf"; }

clone() {
    rm -rf "$1"
    pg_basebackup -N -c fast -p "544$(primary)" -D "$1"
    touch "$1/standby.signal"
    follow "$1"
    start "$1"
}

# Promotes the standby with the most WAL, as Patroni does. Prints the old primary, which must be
# cloned again.
fail_over() {
    old=$(primary)
    crash "$old"
    # shellcheck disable=SC2046 # one argument per standby
    set -- $(for one in $(standbys); do
        while [ "$(sql "$one" "SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming'")" = 1 ]; do sleep 0.1; done
        sql "$one" "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0', $one"
    done | sort -rn | cut -d'|' -f2)
    pg_ctl -s -D "$1" promote
    echo "$1" >primary
    follow "$2"
    pg_ctl -s -D "$2" reload
    echo "$old"
}

# Makes the primary require TLS and this password over TCP. Prints the certificate of its CA.
secure() {
    key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    # shellcheck disable=SC2086 # several arguments
    {
        openssl req -x509 $key -subj /CN=ca -keyout ca.key -out ca.pem
        openssl req -x509 $key -subj /CN=database -CA ca.pem -CAkey ca.key -keyout "$(primary)/server.key" -out "$(primary)/server.crt" \
            -addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$address"
    }
    sql "$(primary)" "ALTER ROLE quorate PASSWORD '$1'"
    echo "ssl = on" >>"$(primary)/postgresql.conf"
    printf 'local all all trust\nlocal replication all trust\nhostssl quorate,granted quorate all scram-sha-256\n' >"$(primary)/pg_hba.conf"
    pg_ctl -s -D "$(primary)" reload
    cat ca.pem
}
destroy() {
    [ -f primary ]
    for one in 1 2 3; do crash $one || true; done
    rm -rf "$PWD"
}
