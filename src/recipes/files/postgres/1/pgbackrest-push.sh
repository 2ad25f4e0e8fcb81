#!/bin/sh
# PostgreSQL's `archive_command`. WAL is of no use before there is a history, because each one begins with a full backup.
set -eu
history=$(cat /tmp/history)
[ -n "$history" ] || exit 0

# Patroni also runs this before it rewinds a former primary, which must not take long.
data=/var/lib/postgresql/data
[ "$PWD" = "$data" ] || exec timeout 10 pgbackrest --stanza "$history" --pg1-path "$data" archive-push "$data/pg_wal/${1##*/}"

# A primary that stops waits for this command, and so may its successor. What an unreachable archive does not get now, the
# next primary archives.
(
    seconds=0
    while sleep 1 && kill -0 $$ 2> /dev/null; do
        ! grep -qs ^stopping postmaster.pid || seconds=$((seconds + 1))
        [ "$seconds" -lt 5 ] || kill -KILL $$
    done
) &
exec pgbackrest --stanza "$history" --pg1-path "$data" --archive-async archive-push "$1"
