#!/bin/sh
# Succeeds if this member is the primary, or replicates from it. Fizz backs up only a healthy member, and stops a member
# only while the others are healthy.
set -eu
api=http://127.0.0.1:8008
seen=/tmp/failover-possible

fail() {
    echo "$1"
    exit 1
}

# Runs a query on a host.
query() {
    PGPASSWORD=$password PGCONNECT_TIMEOUT=3 psql -XAt -h "$1" -U patroni -d postgres -c "$2"
}

status=$(curl -fs "$api/health") || fail "PostgreSQL is not running"
password=$(cat /tmp/patroni-password)
case $status in
*'"replayed_timestamp"'*'"paused": true'*) fail "the replay of WAL is paused" ;;
# A synchronous standby has every committed row, so it stays healthy while Patroni replaces a dead primary.
*'"sync_standby": true'*) exit 0 ;;
esac

# A primary without standbys is healthy, as they must be able to start and to copy its data. It fails `/writable` instead.
if curl -fs -o /dev/null "$api/primary"; then
    [ -e /tmp/roles-created ] || fail "the roles have not been set up yet"
    exit 0
fi

# Only the primary knows whether a standby has caught up and still responds.
primary=$(query /tmp "SELECT substring(current_setting('primary_conninfo') FROM 'host=(\S+)')")
[ -n "$primary" ] || fail "there is no primary to replicate from"
state=$(query "$primary" "SELECT max(state) FROM pg_stat_replication WHERE application_name = '$(hostname)'")

if [ "$state" = streaming ]; then
    # Patroni promotes only a standby that it has recorded as synchronous. Without this wait for the first one,
    # `fizz up --wait` would return before a failover is possible.
    [ -e "$seen" ] || curl -fsS "$api/cluster" | grep -q '"sync_standby"' || fail "no standby is synchronous yet"
    touch "$seen"
    exit 0
fi

# A standby that needs WAL which the primary has removed can never catch up, so Patroni must copy the data again. That
# deletes this member's data, so it happens only while the primary and a synchronous standby both have all rows.
received=$(query /tmp "SELECT pg_last_wal_receive_lsn()")
if [ -n "$received" ]; then
    needs_copy=$(query "$primary" "
        SELECT substr(pg_walfile_name('$received'::pg_lsn + 1), 9) < min(substr(name, 9))
            AND EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming')
        FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}\$'")
    if [ "$needs_copy" = t ]; then
        curl -fsS -o /dev/null -u "patroni:$password" -d '{}' "$api/reinitialize"
        fail "$primary no longer has the WAL that this standby needs, so it copies the data again"
    fi
fi
fail "this standby does not replicate from $primary"
