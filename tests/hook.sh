#!/usr/bin/env bash
# Tests the OCI hook under the packaged unit, with systemd and cgroup v2: sudo tests/hook.sh [BINARY]
#
# One machine like those of tests/systems.sh runs Debian unstable, whose Docker is new enough for the hook. It gets a
# package of BINARY (default: target/debug/fizz).
set -euo pipefail
# shellcheck source=tests/machine.sh
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"
source tests/vm/image.sh
source tests/systems/roots.sh
source tests/systems/machines.sh
source tests/systems/checks.sh

# The replicas of web share a shim.
REPLICAS=(shop-api-1 shop-web-1 shop-web-2)

running=

main() {
    need_root
    need_packages "${MACHINE_PACKAGES[@]}"
    workplace fizz-systems
    trap stop EXIT
    trap 'exit 130' INT TERM HUP

    local package
    package=$(packaging/build.sh --binary "${1:-target/debug/fizz}" --format deb)
    step "boot the machine" boot_unstable
    step "install the package" create_cluster "$package"
    step "deploy a project in the mesh" deploy
    step "restart the unit" keeps_containers on one systemctl restart fizz
    step "upgrade the package" keeps_containers install_package
    step "restart containers with Docker" restart_with_docker
    step "remove the project" remove_project
    echo "all checks passed in $SECONDS s"
}

boot_unstable() {
    local root
    root=$(ensure_root hook sid docker.io docker-cli nftables busybox-static)
    create_switch
    start_machine one "$root"
    wait_until "one has booted" has_booted one
    on one dpkg-query --show systemd docker.io containerd runc
    expect_equal "cgroups of Docker" "systemd 2" "$(on one docker info --format '{{.CgroupDriver}} {{.CgroupVersion}}')"
}

# create_cluster PACKAGE
create_cluster() {
    cp "$1" "$work/one/root/fizz.deb"
    install_package
    wait_until "the daemon has found Docker" has_runtime
    on one fizz init
    wait_until "the daemon has found Docker as a member" has_runtime
}

# If the package is installed already, dpkg replaces its files and runs its scripts as in any upgrade.
install_package() {
    on one dpkg --install /root/fizz.deb >/dev/null
}

has_runtime() {
    on one fizz nodes --output json | jq --exit-status '.[0].runtime'
}

deploy() {
    local name
    cp -r examples/images "$work/one/root/"
    cat >"$work/one/root/compose.yaml" <<'YAML'
name: shop
services:
  api:
    image: fizz-examples/base:1
    command: [sh, -c, "echo api >/www/index.html && exec serve 80"]
    ports: ["8080:80"]
  web:
    image: fizz-examples/base:1
    command: [sh, -c, "echo web >/www/index.html && exec serve 80"]
    deploy: {replicas: 2}
YAML
    on one /root/images/build.sh
    on one timeout "$COMMAND_SECONDS_MAX" fizz --file /root/compose.yaml up --wait
    expect_equal "containers" "$(printf '%s\n' "${REPLICAS[@]}")" "$(on one docker ps --all --format '{{.Names}}' | sort)"
    for name in "${REPLICAS[@]}"; do
        prints fizz.internal/mesh=link on one docker inspect --format '{{json .HostConfig}}' "$name"
    done
    has_named_namespaces "${#REPLICAS[@]}"
    wait_until "all traffic passes" check_traffic
}

# Each container reaches both services by name, and a client outside the machine reaches the published port.
check_traffic() {
    local name service
    for name in "${REPLICAS[@]}"; do
        for service in api web; do
            prints "$service" on one docker exec "$name" timeout 5 wget -q -O - "http://$service" || return
        done
    done
    prints api in_network switch curl --silent --show-error --noproxy '*' --max-time 5 "http://${ADDRESS[one]}:8080"
}

# has_named_namespaces COUNT: counts them as the machine's init sees them, so it fails if the unit has mounts of its own.
has_named_namespaces() {
    local count
    count=$(on one cat /proc/1/mounts | awk '$2 ~ "^/run/netns/fizz-" { count++ } END { print count + 0 }')
    ((count == $1)) && return
    echo "/run/netns has $count namespaces of Fizz instead of $1" >&2
    return 1
}

# keeps_containers COMMAND...: the command starts a new daemon, which keeps all processes and their links.
keeps_containers() {
    local daemon=(on one systemctl show --value --property MainPID fizz) process before
    process=$("${daemon[@]}")
    before=$(containers one && container_links)
    "$@"
    [[ $("${daemon[@]}") != "$process" ]] || die "the daemon was not restarted"
    wait_until "the daemon has found Docker" has_runtime
    wait_until "all traffic passes" check_traffic
    expect_equal "containers or links" "$before" "$(containers one && container_links)"
    expect_equal "restarts by systemd" 0 "$(on one systemctl show --value --property NRestarts fizz)"
}

# Prints the index and the name of the node's end of each container's link.
container_links() {
    on one ip -oneline link | grep -oE '^[0-9]+: fz[^:@]+'
}

# This follows the upgrade, so the hook runs a binary that was replaced, and connects to the socket of a later daemon.
restart_with_docker() {
    local ids=(on one docker inspect --format '{{.Id}}' "${REPLICAS[@]}") ids_before neighbour
    ids_before=$("${ids[@]}")
    neighbour=$(containers one | grep shop-web-2)
    on one docker restart shop-api-1 shop-web-1
    wait_until "all traffic passes" check_traffic
    expect_equal "ids of the containers" "$ids_before" "$("${ids[@]}")"
    expect_equal "process of the other replica in the shim" "$neighbour" "$(containers one | grep shop-web-2)"
    has_named_namespaces "${#REPLICAS[@]}"
}

remove_project() {
    on one timeout "$COMMAND_SECONDS_MAX" fizz --project-name shop down
    wait_until "the namespaces are released" has_named_namespaces 0
}

main "$@"
