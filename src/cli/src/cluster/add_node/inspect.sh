#!/bin/sh
# Prints what `fizz node add` needs to know about a machine, as NAME=VALUE lines. It changes nothing.
PATH=$PATH:/usr/sbin:/sbin

has() { command -v "$1" >/dev/null; }
say() { if "$@" >/dev/null 2>&1; then echo yes; else echo no; fi; }
has_runtime() { has dockerd || has podman || has containerd; }

# A banner of the login shell may lack its line ending.
echo
echo "system=$(uname -s)"
echo "architecture=$(uname -m)"
echo "is_root=$(say test "$(id -u)" = 0)"
echo "has_sudo=$(say has sudo)"
echo "has_sudo_without_password=$(say sudo -n true)"
echo "has_systemd=$(say test -d /run/systemd/system)"
echo "has_runtime=$(say has_runtime)"
echo "has_docker_snap=$(say test -e /snap/bin/docker)"
echo "has_nftables=$(say has nft)"
echo "version=$(fizz version --short 2>/dev/null)"
echo "has_daemon=$(say fizz --host /run/fizz/fizz.sock version)"
