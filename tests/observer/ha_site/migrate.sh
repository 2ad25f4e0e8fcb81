#!/bin/sh
# Changes the database, and then exits with the status $1. Like most migrations, it also sets up an empty database.
read -r uptime _ </proc/uptime
PGPASSWORD=$(cat /run/secrets/postgres_password)
export PGPASSWORD PGCONNECT_TIMEOUT=2
until psql -Xq -h primary.db -U app -c "
    CREATE TABLE IF NOT EXISTS orders (id integer);
    CREATE TABLE IF NOT EXISTS migrations (version text);
    INSERT INTO migrations VALUES ('$VERSION/$uptime/$1')"; do
    sleep 1
done
exit "$1"
