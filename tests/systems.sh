#!/usr/bin/env bash
# Tests Fizz on machines with systemd, from a laptop: sudo tests/systems.sh [BINARY [CLIENT]]
#
# The nodes get a package of BINARY (default: target/debug/fizz), and the laptop gets CLIENT (default:
# target/debug/fizz-client). The machines are not virtual: they boot in namespaces. docs/testing.md lists the checks.
set -euo pipefail
# shellcheck source=tests/machine.sh
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"
source tests/vm/image.sh
source tests/systems/roots.sh
source tests/systems/machines.sh
source tests/systems/checks.sh
source tests/systems/setup.sh
source tests/systems/network.sh
source tests/systems/firewalls.sh
source tests/systems/operations.sh
source tests/systems/removal.sh

PACKAGES=(
    mmdebstrap:mmdebstrap dpkg-scanpackages:dpkg-dev unshare:util-linux ip:iproute2 pgrep:procps
    ssh-keygen:openssh-client curl:curl jq:jq
)
# The release of the second node. The first node and the laptop have that of this machine.
NEWEST_SUITE=trixie
NODES=(one two)

running=

main() {
    need_root
    need_packages "${PACKAGES[@]}"
    workplace fizz-systems
    trap stop EXIT
    trap 'exit 130' INT TERM HUP

    local package
    package=$(packaging/build.sh --binary "${1:-target/debug/fizz}" --format deb)
    step "boot the machines" boot_machines
    step "prepare the laptop" prepare_laptop "${2:-target/debug/fizz-client}" "$package"
    test_setup
    test_network
    test_firewalls
    test_operations
    test_removal
    echo "all checks passed in $SECONDS s"
}

boot_machines() {
    local suite first second name
    suite=$(debian_suite)
    first=$(ensure_root one "$suite" ufw)
    second=$(ensure_root two "$NEWEST_SUITE" network-manager firewalld)
    create_switch
    start_machine one "$first"
    start_machine two "$second"
    start_machine laptop "$first"
    for name in "${NODES[@]}" laptop; do
        wait_until "$name has booted" has_booted "$name"
    done
}

# prepare_laptop CLIENT PACKAGE
prepare_laptop() {
    install "$1" "$work/laptop/usr/bin/fizz"
    cp "$2" "$work/laptop/home/ops/fizz.deb"
    cp -r examples/{images,shop} tests/systems/probe "$work/laptop/home/ops/"
    on laptop chown -R ops: /home/ops
}

# The EXIT trap: prints the nodes' logs after a failure, and cleans up.
stop() {
    local status=$? name
    trap '' INT TERM HUP
    set +e
    if ((status != 0 && status != 130)); then
        for name in "${NODES[@]}"; do
            [[ ! -e $work/$name.pid ]] || on "$name" journalctl --no-pager --lines 40 --unit fizz --unit docker >&2
        done
    fi
    stop_machines
    (exit "$status")
    finish
}

main "$@"
