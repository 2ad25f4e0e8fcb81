#!/usr/bin/env bash
# Tests examples/metrics in a lab of two nodes: sudo tests/prometheus.sh [BINARY]
#
# promtool runs tests/alerts.yaml. Then BINARY (default: target/debug/fizz) deploys the example with Debian's Prometheus,
# which must scrape both nodes and return data for every query of the dashboard. No distribution has Grafana, so a web
# server replaces it.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"

PACKAGES=(
    dockerd:docker.io docker:docker.io busybox:busybox-static nft:nftables iptables:iptables ip:iproute2
    python3:python3 curl:curl
)
EXAMPLE=examples/metrics
export FIZZ_LAB=prometheus

main() {
    fizz=$(realpath "${1:-target/debug/fizz}")
    need_root
    need_packages "${PACKAGES[@]}"
    workplace fizz-prometheus
    trap leave EXIT
    trap 'exit 130' INT TERM HUP

    # The package is only unpacked, as installing it would start a service on this machine.
    (cd "$work" && apt-get -q download prometheus && dpkg-deb -x prometheus_*.deb debian) >"$work/apt.log" 2>&1 || {
        cat "$work/apt.log" >&2
        die "Debian's package prometheus can't be had"
    }
    "$work/debian/usr/bin/promtool" test rules tests/alerts.yaml
    echo '- targets: []' >"$work/nodes.yaml"
    cp "$EXAMPLE"/{prometheus,alerts}.yaml "$work"
    "$work/debian/usr/bin/promtool" check config "$work/prometheus.yaml"

    "$fizz" lab up --nodes 2 --runtime docker
    images
    local nodes
    nodes=$(on a "$fizz" nodes -o json | python3 -c '
import json, sys
print(",".join(node["address"].replace(":7780", ":9464") for node in json.load(sys.stdin)))')
    on a env NODES="$nodes" "$fizz" up -f "$EXAMPLE/compose.yaml" --wait
    canary
    queries
    on a python3 "$work/queries.py" "$EXAMPLE/grafana/dashboard.json"
}

leave() {
    local status=$?
    trap - EXIT
    trap '' INT TERM HUP
    "$fizz" lab down >/dev/null || true
    sweep "$work"
    exit $status
}

# on NODE COMMAND...
on() {
    "$fizz" lab exec "$1" -- "${@:2}" </dev/null
}

# Creates the example's images on both nodes.
images() {
    local prometheus grafana root=$work/image
    prometheus=$(sed -n 's/^ *image: \(prom.*\)/\1/p' "$EXAMPLE/compose.yaml")
    grafana=$(sed -n 's/^ *image: \(grafana.*\)/\1/p' "$EXAMPLE/compose.yaml")
    mkdir -p "$root/bin" "$root/prometheus" "$root/tmp"
    cp "$work/debian/usr/bin/prometheus" "$root/bin"
    ldd "$root/bin/prometheus" | grep -o '/[^ ]*' | xargs cp -L --parents -t "$root"
    chown 65534:65534 "$root/prometheus"
    tar -C "$root" -cf "$work/prometheus.tar" .
    on a docker import --change 'USER 65534:65534' --change 'ENTRYPOINT ["/bin/prometheus"]' \
        --change 'CMD ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]' \
        "$work/prometheus.tar" "$prometheus"
    on a examples/images/build.sh
    mkdir "$work/grafana"
    printf 'FROM fizz-examples/base:1\nRUN mkdir -p /www/api && echo ok >/www/api/health\n%s\n' \
        'CMD ["httpd", "-f", "-p", "3000", "-h", "/www"]' >"$work/grafana/Dockerfile"
    on a docker build -q -t "$grafana" "$work/grafana"
    on a docker save -o "$work/images.tar" "$prometheus" "$grafana" fizz-examples/base:1
    on b docker load -q -i "$work/images.tar"
}

# A service whose update waits for a promotion, and which receives traffic from another machine.
canary() {
    cat >"$work/web.yaml" <<'EOF'
name: web
services:
  web:
    image: fizz-examples/base:1
    command: ["httpd", "-f", "-p", "80", "-h", "/etc"]
    environment: {WORD: "${WORD:-Hello}"}
    scale: 2
    stop_grace_period: 0s
    ports: ["8080:80"]
    x-fizz: {update: {canary: 1}}
EOF
    on a "$fizz" up -f "$work/web.yaml" --wait
    on a env WORD=Hi "$fizz" up -f "$work/web.yaml" --detach
    on b curl -sS --retry 5 -o /dev/null "http://${nodes%%:*}:8080/passwd"
}

# Runs the dashboard's queries until each returns data, while a client uses a published port.
queries() {
    cat >"$work/queries.py" <<'EOF'
import json, sys, time, urllib.parse, urllib.request

PROMETHEUS, GRAFANA = "http://127.0.0.1:9090", "http://127.0.0.1:3000/api/health"
# These have data only while something is wrong.
QUIET = {"Ejected replicas"}


def ask(path, **words):
    with urllib.request.urlopen(f"{PROMETHEUS}/api/v1/{path}?{urllib.parse.urlencode(words)}") as answer:
        return json.load(answer)["data"]


def silent():
    with urllib.request.urlopen(GRAFANA) as answer:
        answer.read()
    for title, query in queries:
        if not ask("query", query=query.replace("$__rate_interval", "1m"))["result"] and title not in QUIET:
            yield f"{title}: {query}"
    if len(ask("query", query='up{job="fizz"} == 1')["result"]) != 2:
        yield "Prometheus does not scrape both nodes"
    rules = [rule for group in ask("rules")["groups"] for rule in group["rules"]]
    yield from (f"{rule['name']}: {rule['health']}, {rule['state']}"
                for rule in rules if rule["health"] != "ok" or rule["state"] == "firing")


panels = json.load(open(sys.argv[1]))["panels"]
queries = [(panel["title"], target["expr"]) for panel in panels for target in panel.get("targets", [])]
end = time.monotonic() + 180
while missing := list(silent()):
    if end < time.monotonic():
        sys.exit("\n".join(missing))
    time.sleep(2)
print(f"{len(queries)} queries of the dashboard have an answer")
EOF
}

main "$@"
