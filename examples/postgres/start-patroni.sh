#!/bin/sh
# Starts Patroni under the host name of this replica, which the other replicas can always resolve.
set -eu
name=$(hostname)
password=$(cat /run/secrets/password)

export PATRONI_NAME="$name"
export PATRONI_POSTGRESQL_CONNECT_ADDRESS="$name:5432" PATRONI_RESTAPI_CONNECT_ADDRESS="$name:8008"
export PATRONI_SUPERUSER_PASSWORD="$password" PATRONI_REPLICATION_PASSWORD="$password"
export PATRONI_RESTAPI_USERNAME=patroni PATRONI_RESTAPI_PASSWORD="$password"

# Patroni keeps the address of a name for ten minutes, and has no setting for that. A replaced container has a new address,
# so Patroni would reach neither a replaced member of etcd, nor a replaced replica for a switchover.
exec python3 -c '
from functools import partialmethod
from patroni.__main__ import main
from patroni.dcs.etcd import DnsCachingResolver
DnsCachingResolver.__init__ = partialmethod(DnsCachingResolver.__init__, cache_time=0)
main()' /patroni.yml
