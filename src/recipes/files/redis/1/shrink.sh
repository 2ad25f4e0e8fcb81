#!/bin/sh
# Before a database shrinks, this makes redis1 its primary. The argument is the number of members from now on.
#
# Members and Sentinels stop in any order, so all of them run this, and two may run it at the same time.
set -eu
# shellcheck source=/dev/null
. /opt/redis/common.sh

if [ "$1" != 1 ] || [ "$REDIS_MEMBERS" = 1 ]; then
    exit 0
fi

# The Sentinels would undo the change. And if the database grows again, they must not remember its old primary.
for host in sentinel1 sentinel2 sentinel3; do
    ask_sentinel "$host" remove redis > /dev/null
done

deadline=$(($(date +%s) + 40))
until primary=$(running_primary) && [ "$primary" = redis1 ]; do
    [ "$(date +%s)" -lt "$deadline" ] ||
        fail "redis-1 has not become the primary, and may lack writes; keep the volumes of the other members"
    # The primary pauses its clients until redis1 has all writes.
    [ -z "$primary" ] || ask_member "$primary" failover to redis1 6379 timeout 10000 > /dev/null
    sleep 0.2
done

ask_member redis1 config set min-replicas-to-write 0 > /dev/null
for host in redis2 redis3; do
    if ask_member "$host" info replication | grep -q ^role:slave; then
        ask_member "$host" replicaof redis1 6379 > /dev/null
    fi
done
