#!/usr/bin/env bash
# Makes an image from the base image of the examples and this machine's PostgreSQL: postgres-image.sh NAME
set -euo pipefail

programs=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
version=$(basename "$(dirname "$programs")")
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
mkdir "$context/root"
files=("$programs"/{postgres,initdb,psql,pg_isready} "${programs%bin}"lib/{plpgsql,dict_snowball}.so)
mapfile -t libraries < <(ldd "${files[@]}" | grep -oP '\s\K/\S+' | sort -u)
cp --parents --dereference -r "${files[@]}" "${libraries[@]}" "/usr/share/postgresql/$version" /usr/share/zoneinfo/UTC "$context/root"
chmod -R a+rX "$context/root"
cat >"$context/root/start" <<'END'
[ -e "$PGDATA" ] || {
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --no-sync --username postgres --pwfile /tmp/password
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
}
exec postgres -c 'listen_addresses=*' -c unix_socket_directories=
END
cat >"$context/Dockerfile" <<END
FROM fizz-examples/base:1
COPY root /
RUN mkdir /data && chown nobody /data
ENV PATH=$programs:/bin PGDATA=/data/pg PGUSER=postgres
USER nobody
STOPSIGNAL SIGINT
CMD ["sh", "/start"]
END
docker build --quiet --network none --tag "$1" "$context"
