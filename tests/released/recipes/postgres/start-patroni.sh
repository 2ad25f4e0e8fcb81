#!/bin/sh
# Starts Patroni under the host name of this replica, which the other replicas can always resolve.
set -eu
name=$(hostname)
password=$(cat /run/secrets/password)

export PATRONI_NAME="$name"
export PATRONI_POSTGRESQL_CONNECT_ADDRESS="$name:5432" PATRONI_RESTAPI_CONNECT_ADDRESS="$name:8008"
export PATRONI_SUPERUSER_PASSWORD="$password" PATRONI_REPLICATION_PASSWORD="$password"
export PATRONI_RESTAPI_USERNAME=patroni PATRONI_RESTAPI_PASSWORD="$password"

exec python3 /run-patroni.py /patroni.yml
