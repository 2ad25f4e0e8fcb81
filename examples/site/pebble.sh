#!/usr/bin/env bash
# Starts Pebble, an ACME authority for tests (Debian: pebble), with a DNS server of its own, and returns when it answers:
#
#     fizz lab exec a -- examples/site/pebble.sh DIRECTORY ADDRESS [DEFAULT]
#     fizz cert account --email ops@example.com --directory https://ADDRESS:14000/dir --root DIRECTORY/server.pem
#
# ADDRESS is this machine's. All names lead to the address DEFAULT; pebble-challtestsrv(1) sets others, at port 8055.
# To look names up at another server, set DNS_SERVER to its address and port.
# Clients of the certificates trust DIRECTORY/root.pem. Run it on a node of a lab: it ends with the lab.
set -euo pipefail
directory=$1 address=$2 default=${3:-}
mkdir -p "$directory"
cd "$directory"

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7 -subj /CN=pebble \
    -addext "subjectAltName=IP:$address" -addext basicConstraints=CA:FALSE -keyout server.key -out server.pem 2>openssl.log
cat >pebble.json <<EOF
{"pebble": {"listenAddress": "$address:14000", "managementListenAddress": "$address:15000",
            "certificate": "server.pem", "privateKey": "server.key", "httpPort": 80, "tlsPort": 443}}
EOF

setsid -f pebble-challtestsrv -defaultIPv4 "$default" -defaultIPv6 '' -dns01 127.0.0.1:8053 -management "$address:8055" \
    -http01 '' -https01 '' -tlsalpn01 '' </dev/null >dns.log 2>&1
# Without these variables it sleeps, refuses requests and reuses proofs at random, to try its clients.
PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 \
    setsid -f pebble -config pebble.json -dnsserver "${DNS_SERVER:-127.0.0.1:8053}" </dev/null >pebble.log 2>&1

fetch() {
    curl -fsS --noproxy '*' --retry 300 --retry-delay 1 --retry-all-errors "$@" 2>curl.log || {
        cat curl.log dns.log pebble.log >&2
        exit 1
    }
}
fetch --cacert server.pem -o root.pem "https://$address:15000/roots/0"
fetch -d '{"host": "none.test."}' "http://$address:8055/clear-txt"
