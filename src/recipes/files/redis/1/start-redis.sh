#!/bin/sh
# Starts Redis in the role that the Sentinels have for it, so that a former primary never returns as a second one.
set -eu
# shellcheck source=/dev/null
. /opt/redis/common.sh

check_size
if [ "$REDIS_MEMBERS" = 1 ]; then
    # While the database shrinks, another member may still have the role. It hands the role over before it stops.
    primary=$(running_primary)
    primary=${primary:-redis1}
    replicas_min=0
else
    until primary=$(agreed_primary) && [ -n "$primary" ]; do
        echo "waiting for two Sentinels that agree on the primary"
        sleep 1
    done
    # A primary that is cut off from its replicas refuses writes.
    replicas_min=1
fi

# The hash of the password needs no quoting, whatever characters the password has.
password_hash=$(printf %s "$REDISCLI_AUTH" | sha256sum | cut -d ' ' -f 1)
cat > /tmp/redis.conf << END
dir /data
appendonly yes
appendfsync always
user default on #$password_hash ~* &* +@all
user member on >$MEMBER_PASSWORD ~* &* +@all
masteruser member
masterauth $MEMBER_PASSWORD
replica-announce-ip $(hostname)
repl-diskless-sync-delay 0
min-replicas-to-write $replicas_min
min-replicas-max-lag 5
END
[ "$primary" = "$(hostname)" ] || echo "replicaof $primary 6379" >> /tmp/redis.conf
set -f
# shellcheck disable=SC2086 # The options are separate words.
exec redis-server /tmp/redis.conf $REDIS_OPTIONS
