#!/bin/sh
# Starts Redis in the role that the Sentinels have for it, so that a former primary never returns as a second one.
set -eu
# shellcheck source=/dev/null
. /common.sh

until primary=$(agreed_primary) && [ -n "$primary" ]; do
    echo "waiting for two Sentinels that agree on the primary"
    sleep 1
done

cat > /tmp/redis.conf << END
dir /data
appendonly yes
appendfsync always
requirepass $REDISCLI_AUTH
masterauth $REDISCLI_AUTH
replica-announce-ip $(hostname)
repl-diskless-sync-delay 0
# A primary that is cut off from its replicas refuses writes.
min-replicas-to-write 1
min-replicas-max-lag 5
END
[ "$primary" = "$(hostname)" ] || echo "replicaof $primary 6379" >> /tmp/redis.conf
exec redis-server /tmp/redis.conf
