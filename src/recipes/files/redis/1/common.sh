#!/bin/sh
# What the scripts and the checks share.
read -r MEMBER_PASSWORD < /run/secrets/redis_member_password || true

fail() {
    echo "$1" >&2
    exit 1
}

check_size() {
    [ "$REDIS_MEMBERS" = 1 ] || [ "$REDIS_MEMBERS" = 3 ] || fail "REDIS_MEMBERS is $REDIS_MEMBERS; set it to 1 or 3"
}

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

# Sends a command to one member. It prints nothing if the member does not answer.
ask_member() {
    member=$1
    shift
    REDISCLI_AUTH=$MEMBER_PASSWORD timeout 2 redis-cli -h "$member" --user member "$@" 2> /dev/null || true
}

# Sends a command to one Sentinel. It prints nothing if the Sentinel does not answer.
ask_sentinel() {
    sentinel=$1
    shift
    REDISCLI_AUTH=$MEMBER_PASSWORD timeout 1 redis-cli -h "$sentinel" -p 26379 sentinel "$@" 2> /dev/null || true
}

# Sends a command to the Sentinel in this container. Only the check's own time limit applies, as the machine may be busy.
ask_own_sentinel() {
    REDISCLI_AUTH=$MEMBER_PASSWORD redis-cli -p 26379 sentinel "$@"
}

# Prints one field of the answer to `SENTINEL MASTER` on standard input.
sentinel_field() {
    sed -n "/^$1\$/{n;p;}"
}

# Succeeds if this Sentinel watches no primary, as in a database with one member.
is_idle() {
    ask_own_sentinel master redis | grep -q "No such master"
}

# Prints the host name of the primary, if two of the three Sentinels agree on it.
agreed_primary() {
    for host in sentinel1 sentinel2 sentinel3; do
        ask_sentinel "$host" get-master-addr-by-name redis | grep ^redis || true
    done | sort | uniq -d
}

# Prints the host name of the first member that runs as a primary.
running_primary() {
    for host in redis1 redis2 redis3; do
        if ask_member "$host" info replication | grep -q ^role:master; then
            echo "$host"
            return
        fi
    done
}
