#!/bin/sh
# serve TEXT [ADDRESS:]PORT...: answers HTTP requests with `answer=TEXT`. It fails if it cannot bind an address.
set -e
trap 'exit 0' TERM
mkdir -p /www
echo "answer=$1" >/www/index.html
shift
for address in "$@"; do
    httpd -p "$address" -h /www
done
sleep 1000000 &
wait
