#!/bin/sh
# Starts Sentinel. It keeps its state in its configuration, so the file is written only once.
set -eu
# shellcheck source=/dev/null
. /common.sh

if [ ! -e /data/sentinel.conf ]; then
    primary=$(agreed_primary)
    cat > /data/sentinel.new << END
requirepass $REDISCLI_AUTH
sentinel resolve-hostnames yes
sentinel announce-hostnames yes
sentinel announce-ip $(hostname)
# With the same ID, a Sentinel on a new machine is not counted as a fourth one.
sentinel myid $(printf %040d "$FIZZ_REPLICA")
sentinel monitor redis ${primary:-redis1} 6379 2
sentinel auth-pass redis $REDISCLI_AUTH
sentinel down-after-milliseconds redis 5000
sentinel failover-timeout redis 10000
END
    mv /data/sentinel.new /data/sentinel.conf
fi
exec redis-server /data/sentinel.conf --sentinel
