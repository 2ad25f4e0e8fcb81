#!/bin/sh
# Before the primary stops, it hands its role to a replica. The argument is the number of members from now on.
set -eu
# shellcheck source=/dev/null
. /opt/redis/common.sh
[ "$1" != 1 ] || exit 0
is_primary || exit 0

# The hook has failed only if a replica could have taken over. None can if all members stop, or the Sentinels do.
give_up() {
    has_replica || exit 0
    [ -n "$(agreed_primary)" ] || exit 0
    fail "$1"
}

# Sentinel promotes a replica without telling the primary, whose later writes would be lost. So the primary takes
# no more, and waits until both replicas have the earlier ones. After ten seconds one is enough, as the other may be dead.
has_replica || exit 0
redis-cli client pause 60000 write
paused=$(date +%s)
while :; do
    waited=$(($(date +%s) - paused))
    info=$(redis-cli info replication | tr -d '\r')
    offset=$(echo "$info" | sed -n 's/^master_repl_offset://p')
    complete=$(echo "$info" | grep -c "state=online,offset=$offset,") || true
    [ "$complete" -lt $((waited < 10 ? 2 : 1)) ] || break
    # Without a switchover, this member keeps its role and its writes.
    [ "$waited" -lt 15 ] || give_up "no replica has caught up within 15 seconds"
    sleep 0.1
done

# Sentinel refuses until it has seen a replica that has just started. If all replicas stop, it never accepts.
deadline=$(($(date +%s) + 20))
attempt=0
while [ "$(date +%s)" -lt "$deadline" ]; do
    attempt=$((attempt + 1))
    [ "${answer:-}" = OK ] || answer=$(ask_sentinel "sentinel$((attempt % 3 + 1))" failover redis)
    primary=$(agreed_primary)
    if [ -n "$primary" ] && [ "$primary" != "$(hostname)" ]; then
        exit 0
    fi
    sleep 0.2
done
give_up "the Sentinels have not promoted a replica within 20 seconds"
