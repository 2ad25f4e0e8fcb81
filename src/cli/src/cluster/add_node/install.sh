#!/bin/sh
# Installs what a node lacks, and starts the daemon. It runs as root, and never replaces Fizz or a container runtime.
#
# `fizz node add` copies it into a directory, together with fizz.deb, fizz.rpm, or the binary fizz and its unit.
set -eu
PATH=$PATH:/usr/sbin:/sbin
directory=$(dirname "$0")

has() { command -v "$1" >/dev/null; }

# A machine that has just booted may still be installing updates. apt itself can wait for only one of its locks.
patient_apt() {
    attempts_left=60
    until output=$(LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get -q "$@" 2>&1); do
        attempts_left=$((attempts_left - 1))
        case $attempts_left:$output in
            [1-9]*'Could not get lock'*) sleep 5 ;;
            *) echo "$output" >&2 && return 1 ;;
        esac
    done
    echo "$output"
}

install_packages() {
    if has apt-get; then
        patient_apt update
        patient_apt install -y "$@"
    elif has dnf; then
        dnf install -y "$@"
    else
        echo "this machine has neither apt-get nor dnf; install these packages yourself: $*" >&2
        return 1
    fi
}

set --
if ! has dockerd && ! has podman && ! has containerd; then
    if has apt-get; then set -- docker.io; else set -- podman; fi
fi
has nft || set -- "$@" nftables
if ! has fizz; then
    has rsync || set -- "$@" rsync
    # RHEL has restic only in an additional repository.
    has restic || ! has apt-get || set -- "$@" restic
    for package in "$directory/fizz.deb" "$directory/fizz.rpm"; do
        [ ! -e "$package" ] || set -- "$@" "$package"
    done
fi
if [ -e "$directory/fizz" ]; then
    install -m 755 "$directory/fizz" /usr/bin/fizz.new
    if ! /usr/bin/fizz.new daemon --check >/dev/null; then
        rm /usr/bin/fizz.new
        echo "the Fizz binary does not run on this machine; specify a package for it with --package" >&2
        exit 1
    fi
fi
[ $# -eq 0 ] || install_packages "$@"
if [ -e "$directory/fizz" ]; then
    # These are the paths of the packages, so that installing one later replaces the files.
    install -D -m 644 "$directory/fizz.service" /usr/lib/systemd/system/fizz.service
    groupadd --system --force fizz
    mv /usr/bin/fizz.new /usr/bin/fizz
    systemctl daemon-reload
fi

if has dockerd; then
    systemctl enable --now docker
elif has podman; then
    systemctl enable --now podman.socket
fi
systemctl enable --now fizz
[ "${SUDO_USER:-root}" = root ] || usermod -aG fizz "$SUDO_USER"
