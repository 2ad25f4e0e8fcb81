#!/bin/sh
# Succeeds if this member is the primary, or replicates from it. Fizz backs up only a healthy member, and stops a member
# only while the others are healthy.
set -eu
# shellcheck source=/dev/null
. /opt/redis/common.sh

info=$(redis-cli info replication | tr -d '\r')

field() {
    echo "$info" | sed -n "s/^$1://p"
}

case $(field role) in
master)
    # A primary without replicas is healthy, as they must be able to start and to copy its data. It fails the primary
    # check instead.
    accepts_writes || has_replica || [ "$(agreed_primary)" = "$(hostname)" ] ||
        fail "the Sentinels do not know this member as the primary"
    ;;
slave)
    [ "$(field master_link_status)" = up ] || fail "this replica does not replicate from $(field master_host)"
    # The primary sends a ping every ten seconds, but Redis calls a silent link up for a minute.
    [ "$(field master_last_io_seconds_ago)" -le 12 ] || fail "this replica gets nothing from $(field master_host)"
    ;;
*) fail "Redis is not running" ;;
esac
