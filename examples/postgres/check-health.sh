#!/bin/sh
# Succeeds if this replica is ready. Patroni promotes only a replica that it has recorded as synchronous, so a new
# replica also waits until there is one. Otherwise `fizz up --wait` would return before a failover is possible.
set -eu
api=http://127.0.0.1:8008
seen=/var/lib/postgresql/.failover-possible

curl -fsS -o /dev/null "$api/readiness"
if [ ! -e "$seen" ]; then
    curl -fsS "$api/cluster" | grep -q '"sync_standby"'
    touch "$seen"
fi
