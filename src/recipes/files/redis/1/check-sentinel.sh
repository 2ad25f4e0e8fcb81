#!/bin/sh
# Succeeds if this Sentinel can take part in a failover, or none is expected of it.
set -eu
# shellcheck source=/dev/null
. /opt/redis/common.sh

if ask_own_sentinel ckquorum redis | grep -q ^OK || is_idle; then
    exit 0
fi
# The first Sentinel of a growing database must be healthy, or Fizz would not start the empty ones.
others=$(ask_own_sentinel master redis | sentinel_field num-other-sentinels)
if [ "$others" != 0 ] || [ -n "$(agreed_primary)" ]; then
    fail "this Sentinel does not reach a majority of the Sentinels"
fi
