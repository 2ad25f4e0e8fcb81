#!/bin/sh
# Patroni runs this to create a standby. The data gets its name only once all of it is on the disk, so a power cut leaves
# no standby with a part of it.
set -eu
copy=/var/lib/postgresql/copying

for argument; do
    case $argument in
    --connstring=*) primary=${argument#*=} ;;
    --datadir=*) data=${argument#*=} ;;
    esac
done

# The short timeout of the standbys would end the copy whenever a disk is busy. Keepalives notice a dead primary instead.
connection="$primary options=--wal_sender_timeout=10min keepalives_idle=10 keepalives_interval=2"

rm -rf "$copy"
pg_basebackup --no-password --checkpoint fast --sync-method syncfs --pgdata "$copy" --dbname "$connection"
mv -T "$copy" "$data"
sync /var/lib/postgresql
