#!/bin/sh
# Starts Sentinel. It keeps its state in its configuration, so the file is replaced only if that state is outdated.
set -eu
# shellcheck source=/dev/null
. /opt/redis/common.sh

config=/data/sentinel.conf

# Writes a configuration with a primary and its epoch. Without arguments, the Sentinel is idle.
configure() {
    cat > $config.new << END
requirepass $MEMBER_PASSWORD
sentinel resolve-hostnames yes
sentinel announce-hostnames yes
sentinel announce-ip $(hostname)
# With the same ID, a Sentinel on a new machine is not counted as a fourth one.
sentinel myid $(printf %040d "$FIZZ_REPLICA")
END
    [ $# = 0 ] || cat >> $config.new << END
sentinel monitor redis ${1:-redis1} 6379 2
sentinel config-epoch redis $2
sentinel current-epoch $2
sentinel auth-user redis member
sentinel auth-pass redis $MEMBER_PASSWORD
sentinel down-after-milliseconds redis 5000
sentinel failover-timeout redis 10000
END
    mv $config.new $config
}

# If the database has had one member since this Sentinel last ran, the primary that it remembers has old data. Only the
# first Sentinel knows that. It is awaited for a minute, as its node may be dead.
catch_up_with_first_sentinel() {
    deadline=$(($(date +%s) + 60))
    until answer=$(ask_sentinel sentinel1 master redis) && [ -n "$answer" ]; do
        [ "$(date +%s)" -lt "$deadline" ] || return 0
        echo "waiting for sentinel-1"
        sleep 1
    done
    epoch=$(echo "$answer" | sentinel_field config-epoch)
    if [ -z "$epoch" ]; then
        configure "$(running_primary)" 0
    elif [ "$epoch" -gt "$(sed -n 's/^sentinel config-epoch redis //p' $config)" ]; then
        configure "$(echo "$answer" | sentinel_field ip)" "$epoch"
    fi
}

check_size
if [ "$REDIS_MEMBERS" = 1 ]; then
    configure
elif grep -qs '^sentinel monitor' $config; then
    [ "$FIZZ_REPLICA" = 1 ] || catch_up_with_first_sentinel
elif [ "$FIZZ_REPLICA" = 1 ] && [ -e $config ]; then
    # The database grows. The time is a higher epoch than any that the other Sentinels remember.
    configure "$(running_primary)" "$(date +%s)"
else
    primary=$(agreed_primary)
    configure "${primary:-$(running_primary)}" 0
fi
exec redis-server $config --sentinel
