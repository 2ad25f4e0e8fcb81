#!/bin/sh
# Before the primary stops, it hands its role to the synchronous replica.
set -eu
api=http://127.0.0.1:8008

# Patroni refuses until a replica that has just started is synchronous. If all replicas stop, none ever is.
for _ in $(seq 15); do
    curl -fs -o /dev/null "$api/primary" || exit 0
    curl -fsS -u "patroni:$(cat /run/secrets/password)" -d "{\"leader\": \"$(hostname)\"}" "$api/switchover" && exit 0
    # No switchover is possible without etcd, which stops too when the database is restored.
    curl -fs -m 10 -o /dev/null "$api/cluster" || exit 0
    sleep 1
done

# The hook has failed only if a standby could have taken over. There is none if all members stop, or if this is the only one.
standbys=$(psql -XAt -h /tmp -U postgres -c "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'") || exit 0
[ "$standbys" = 0 ]
