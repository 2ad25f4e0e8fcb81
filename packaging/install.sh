#!/usr/bin/env bash
# Builds Fizz from this checkout, installs its package, and starts the daemon. Run it again to upgrade.
#
#   sudo packaging/install.sh                     builds with cargo's profile `release`
#   sudo packaging/install.sh --profile PROFILE   builds with another profile
#   sudo packaging/install.sh --binary FILE       installs an existing binary
#
# The build runs as the user who called sudo. An upgrade keeps the configuration, and containers keep running.
set -euo pipefail
CALLER_DIRECTORY=$PWD
source "$(dirname "${BASH_SOURCE[0]}")/../tests/machine.sh"
source packaging/system.sh

WAIT_SECONDS_MAX=30

main() {
    (($#)) || set -- --profile release
    [[ $# -eq 2 && $1 =~ ^--(profile|binary)$ ]] || die "the options are --profile PROFILE or --binary FILE, not: $*"
    [[ $EUID -eq 0 ]] || die "needs root to install the package; run: sudo $0 $*"
    [[ -n $(native_format) ]] ||
        die "this distribution has neither apt-get nor dnf; docs/guide/getting-started.md shows how to install the binary"
    [[ -d /run/systemd/system ]] ||
        die "systemd is not running on this machine; docs/guide/getting-started.md shows how to run the daemon without it"

    local package
    package=$(env -C "$CALLER_DIRECTORY" "$PWD/packaging/build.sh" --arch "$(native_arch)" "$@")
    if [[ $package == *.deb ]]; then install_deb "$package"; else install_rpm "$package"; fi
    start_runtime
    start_daemon
    print_next_steps
}

install_deb() (
    # apt reads packages as the user _apt, who may have no access to the checkout.
    directory=$(mktemp -d)
    trap 'rm -rf "$directory"' EXIT
    chmod 755 "$directory"
    install -m 644 "$1" "$directory/fizz.deb"
    apt-get -q update || echo "warning: could not update the package lists; using the existing ones" >&2
    DEBIAN_FRONTEND=noninteractive apt-get -q install -y --reinstall --allow-downgrades -o DPkg::Lock::Timeout=300 \
        -o DPkg::Options::=--force-confold "$directory/fizz.deb"
)

install_rpm() {
    local action=install
    [[ $(rpm -q fizz) != "$(rpm -qp "$1")" ]] || action=reinstall
    dnf "$action" -y "./$1"
}

# Fedora and RHEL do not start a runtime when they install it.
start_runtime() {
    local unit
    for unit in docker.service podman.socket; do
        if systemctl cat "$unit" >/dev/null 2>&1; then
            systemctl --quiet enable --now "$unit" || echo "warning: could not start $unit" >&2
            return
        fi
    done
}

start_daemon() {
    systemctl --quiet enable fizz.service
    # The package's scripts do not start the daemon on every system, and they ignore its failures.
    systemctl restart fizz.service || die_with_log "the daemon did not start"
    local deadline=$((SECONDS + WAIT_SECONDS_MAX))
    until list_nodes >/dev/null 2>&1; do
        ((SECONDS < deadline)) || die_with_log "the daemon did not answer within $WAIT_SECONDS_MAX seconds"
        sleep 0.5
    done
}

# Asks the local daemon, even if the current context is another cluster.
list_nodes() {
    timeout 10 env -u FIZZ_CONTEXT /usr/bin/fizz --host unix:///run/fizz/fizz.sock nodes
}

die_with_log() {
    journalctl --unit fizz.service --lines 20 --no-pager >&2 || true
    die "$1; the end of its log is above"
}

print_next_steps() {
    printf '\nFizz is installed and running.\n\n'
    list_nodes
    cat <<'TEXT'

Next steps:
  sudo fizz up --wait             deploy the compose.yaml in the current directory
  sudo fizz init                  create a cluster that other machines can join
  sudo fizz doctor                diagnose this node
  sudo usermod -aG fizz $USER     use Fizz without sudo after your next login; this is equivalent to root access
TEXT
}

main "$@"
