#!/bin/sh
# Reports a Sentinel that shrink.sh has dismissed, although the database has kept its three members.
set -eu
# shellcheck source=/dev/null
. /opt/redis/common.sh

if [ "$REDIS_MEMBERS" != 1 ] && is_idle; then
    fail "Redis has no failover, because it began to shrink and has not finished; to keep three members, run \`fizz restart sentinel redis\`"
fi
