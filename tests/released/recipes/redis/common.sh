#!/bin/sh
# What the scripts and the checks share.
read -r REDISCLI_AUTH < /run/secrets/password || true
export REDISCLI_AUTH

is_primary() {
    redis-cli info replication | grep -q ^role:master
}

# Succeeds if this member is the primary, and has the replica that `min-replicas-to-write` requires.
accepts_writes() {
    info=$(redis-cli info replication)
    echo "$info" | grep -q ^role:master && ! echo "$info" | grep -q ^min_slaves_good_slaves:0
}

has_replica() {
    redis-cli info replication | grep -q state=online
}

# Sends a command to one Sentinel. Its node may be dead.
ask_sentinel() {
    sentinel=$1
    shift
    timeout 1 redis-cli -h "$sentinel" -p 26379 sentinel "$@" 2> /dev/null
}

# Prints the host name of the primary, if two of the three Sentinels agree on it.
agreed_primary() {
    for host in sentinel1 sentinel2 sentinel3; do
        ask_sentinel "$host" get-master-addr-by-name redis | grep ^redis || true
    done | sort | uniq -d
}
