# shellcheck shell=bash
# Prepares the machine for tests/run.sh, examples/demo.sh and the scripts in packaging/, and cleans up after them. This
# file is sourced by a script that has `set -euo pipefail`.

cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit

# The Rust version that Cargo.toml requires.
RUST_MIN=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)

die() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

need_root() {
    [[ $EUID -eq 0 ]] || die "needs root to run a Docker engine and make namespaces; run: sudo $0"
}

# need_disk GIB: checks that there is enough disk space for the build and the images.
need_disk() {
    local free_kib
    free_kib=$(df --output=avail -k . | tail -n 1)
    ((free_kib >= $1 * 1024 * 1024)) ||
        die "needs $1 GiB free in $PWD, and $((free_kib / 1024 / 1024)) GiB are; make room"
}

# need_packages COMMAND:PACKAGE...: installs the packages whose command or file is missing, and nothing
# else. It checks twice, because apt-get may remove a package that conflicts with a new one.
need_packages() {
    local missing=() pair look
    for look in 1 2 3; do
        missing=()
        for pair in "$@"; do
            is_there "${pair%%:*}" || missing+=("${pair#*:}")
        done
        ((${#missing[@]})) || return 0
        mapfile -t missing < <(printf '%s\n' "${missing[@]}" | sort -u)
        ((look < 3)) || die "${missing[*]}: apt-get installed it, and its programs are not there"
        install_packages "${missing[@]}"
    done
}

install_packages() {
    command -v apt-get >/dev/null ||
        die "needs $* (Debian's names), and there is no apt-get; install them by hand"
    [[ $EUID -eq 0 ]] || die "needs $*; run: sudo apt-get install $*"
    echo "installing $*"
    local log
    log=$(mktemp)
    export DEBIAN_FRONTEND=noninteractive
    # The packages' services must not start (invoke-rc.d(8)). Tests start the servers that they need.
    local policy=/usr/sbin/policy-rc.d ours='#!/bin/sh
# While Fizz installs packages
exit 101' is_ours='' status=0
    if [[ ! -e $policy || $(<"$policy") == "$ours" ]]; then
        is_ours=yes
        install -m 755 /dev/stdin "$policy" <<<"$ours"
    fi
    { apt-get -q update && apt_install "$@"; } </dev/null >"$log" 2>&1 || status=$?
    [[ -z $is_ours ]] || rm -f "$policy"
    if ((status != 0)); then
        tail -n 20 "$log" >&2
        rm -f "$log"
        die "apt-get could not install $*; its last words are above"
    fi
    rm -f "$log"
}

# From Debian 13 on, the `docker` command has its own package, which docker.io only recommends.
apt_install() {
    if [[ " $* " == *" docker.io "* && $(LC_ALL=C apt-cache depends docker.io) == *"Recommends: docker-cli"* ]]; then
        set -- "$@" docker-cli
    fi
    apt-get -q install -y --no-install-recommends "$@"
}

# Whether a command, or a file given by its absolute path, exists. Images need a statically linked busybox.
is_there() {
    case $1 in
        /*) [[ -e $1 ]] ;;
        busybox) command -v busybox >/dev/null && ! ldd "$(command -v busybox)" 2>/dev/null | grep -q '=>' ;;
        *) command -v "$1" >/dev/null ;;
    esac
}

# The user who called sudo builds, so that target/ and the package cache stay theirs.
as_user() {
    if [[ -n ${SUDO_UID:-} && $SUDO_UID -ne 0 ]]; then
        # shellcheck disable=SC2153 # sudo sets SUDO_GID.
        setpriv --reuid "$SUDO_UID" --regid "$SUDO_GID" --init-groups \
            env HOME="$(user_home)" USER="$SUDO_USER" LOGNAME="$SUDO_USER" "$@"
    else
        "$@"
    fi
}

user_home() {
    if [[ -n ${SUDO_UID:-} ]]; then getent passwd "$SUDO_UID" | cut -d: -f6; else echo "${HOME:-/root}"; fi
}

# Puts the user's cargo first in PATH.
need_cargo() {
    local bin version
    for bin in "$(dirname "$(command -v cargo || echo /none/cargo)")" "$(user_home)/.cargo/bin" \
        ~root/.cargo/bin /usr/local/cargo/bin; do
        as_user test -x "$bin/cargo" || continue
        export PATH="$bin:$PATH"
        version=$(as_user cargo --version 2>/dev/null | cut -d' ' -f2) || continue
        if [[ $(printf '%s\n' "$RUST_MIN" "$version" | sort -V | head -n 1) == "$RUST_MIN" ]]; then
            own_target
            return 0
        fi
        die "needs Rust $RUST_MIN, and $bin/cargo is $version; run: rustup update stable"
    done
    die "found no cargo in PATH, $(user_home)/.cargo/bin or ~root/.cargo/bin; install Rust $RUST_MIN with rustup"
}

# An earlier run as root may have left files that the user cannot write.
own_target() {
    [[ -n ${SUDO_UID:-} && $SUDO_UID -ne 0 ]] || return 0
    as_user test -w . || die "$PWD is not ${SUDO_USER}'s to write; run: chown -R $SUDO_USER $PWD"
    if [[ -d target ]]; then
        find target -not -user "$SUDO_UID" -exec chown -h "$SUDO_UID:$SUDO_GID" {} +
    fi
}

# cargo_tool NAME VERSION: prints the path of a tool from crates.io, which is built once into the user's cache.
cargo_tool() {
    local root
    root="$(user_cache)/$1-$2"
    if [[ ! -x $root/bin/$1 ]]; then
        # It runs for seconds, and optimising it would take minutes.
        as_user cargo install --quiet --locked --debug --root "$root" --target-dir "$PWD/target/tools" "$1@$2" >&2 || return
        rm -rf target/tools
    fi
    echo "$root/bin/$1"
}

# The cache for tools that are built or downloaded once.
user_cache() {
    echo "${XDG_CACHE_HOME:-$(user_home)/.cache}/fizz"
}

# Prints the CPU time of the whole machine since its boot, in milliseconds.
cpu_millis_of_machine() {
    awk -v hertz="$(getconf CLK_TCK)" '$1 == "cpu" { printf "%.0f\n", ($2 + $3 + $4 + $7 + $8) * 1000 / hertz }' /proc/stat
}

# sweep DIR: ends every process that has DIR or a path below it in its command line, unmounts what is mounted
# there, and removes it. Safe to repeat, and for leftovers of a run that was killed.
sweep() {
    local dir=$1 process point
    [[ -d $dir ]] || return 0
    for signal in TERM KILL; do
        for process in $(using "$dir"); do
            kill -s "$signal" "$process" 2>/dev/null || true
        done
        for _ in {1..50}; do
            [[ -n $(using "$dir") ]] || break
            sleep 0.1
        done
    done
    while read -r point; do
        umount -l "$point" 2>/dev/null || true
    done < <(cut -d' ' -f5 /proc/self/mountinfo | grep -F "$dir/" | sort -r)
    rm -rf "$dir"
}

using() {
    local file process
    for file in /proc/[0-9]*/cmdline; do
        process=${file#/proc/}
        process=${process%/cmdline}
        [[ $process -ne $$ && $process -ne $BASHPID ]] || continue
        if tr '\0' ' ' 2>/dev/null <"$file" | grep -qF "$1"; then
            echo "$process"
        fi
    done
}

# workplace NAME: creates a directory as $work, after removing those of earlier runs that were killed.
workplace() {
    local old
    for old in "${TMPDIR:-/tmp}/$1."*; do
        if [[ -d $old ]] && ! kill -0 "$(cat "$old/owner" 2>/dev/null || echo none)" 2>/dev/null; then
            sweep "$old"
        fi
    done
    work=$(mktemp -d "${TMPDIR:-/tmp}/$1.XXXXXX")
    chmod 755 "$work"
    echo $$ >"$work/owner"
}

# For `trap finish EXIT`: ends the process group in $running, if there is one, and removes $work.
finish() {
    local status=$?
    trap - EXIT
    trap '' INT TERM HUP
    [[ -z $running ]] || kill -- "-$running" 2>/dev/null || true
    sweep "$work"
    exit $status
}
