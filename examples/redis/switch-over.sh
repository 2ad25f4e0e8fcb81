#!/bin/sh
# Before the primary stops, it hands its role to a replica.
set -eu
# shellcheck source=/dev/null
. /common.sh
is_primary || exit 0

# Sentinel promotes a replica without telling the primary, whose later writes would be lost. So the primary takes
# no more, and waits until all replicas have the earlier ones.
replicas=$(redis-cli info replication | grep -c state=online) || exit 0
printf 'client pause 60000 write\nwait %s 5000\n' "$replicas" | redis-cli

# Sentinel refuses until it has seen a replica that has just started. If all replicas stop, it never accepts.
deadline=$(($(date +%s) + 20))
attempt=0
while [ "$(date +%s)" -lt "$deadline" ]; do
    attempt=$((attempt + 1))
    [ "${answer:-}" = OK ] || answer=$(ask_sentinel "sentinel$((attempt % 3 + 1))" failover redis) || true
    primary=$(agreed_primary)
    if [ -n "$primary" ] && [ "$primary" != "$(hostname)" ]; then
        exit 0
    fi
    sleep 0.2
done
exit 1
