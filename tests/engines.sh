#!/usr/bin/env bash
# Runs test binaries with the engines and tools of a newer Debian: sudo tests/engines.sh [--unstable] COMMAND...
#
# COMMAND runs in a root directory of that release, which is created once in the user's cache. It sees the checkout, and
# its other changes to files are discarded. With --unstable, the release is Debian unstable instead of Debian 13, and Docker
# uses the containerd image store, as new installations do.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"
source "$(dirname "${BASH_SOURCE[0]}")/vm/image.sh"

SUITE=trixie
ROOT_PACKAGES=(
    docker.io docker-cli docker-buildx podman netavark aardvark-dns catatonit runc containerd docker-registry skopeo
    rsync restic rclone sqlite3 busybox-static iproute2 nftables iptables procps curl openssl ca-certificates python3
    apparmor git mount util-linux
)

running=

main() {
    if [[ ${1:-} == --unstable ]]; then
        SUITE=sid
        shift
    fi
    (($#)) || die "takes a command, such as a test binary and its arguments"
    need_root
    need_packages mmdebstrap:mmdebstrap unshare:util-linux
    workplace fizz-engines
    trap finish EXIT
    trap 'exit 130' INT TERM HUP

    local root
    root=$(ensure_root)
    mkdir "$work"/{root,upper,overlay,tmp,labs}
    chmod 1777 "$work/tmp"
    export -f enter
    unshare --mount --pid --fork --kill-child bash -euc 'enter "$@"' enter "$root" "$work" $$ "$@"
}

# Prints the path of the root directory. Creates it if it is not in the cache.
ensure_root() {
    local cache
    cache=$(cached "engines_$SUITE" "$SUITE ${ROOT_PACKAGES[*]}" "a root directory of Debian $SUITE" create_engines_root) || exit
    echo "$cache/root"
}

create_engines_root() {
    bootstrap_debian "$SUITE" "$1/root" --include="${ROOT_PACKAGES[*]}" || return
    [[ $SUITE == sid ]] || return 0
    mv "$1"/root/usr/sbin/dockerd "$1"/root/usr/libexec/dockerd
    install -m 755 /dev/stdin "$1/root/usr/sbin/dockerd" <<'SCRIPT'
#!/bin/sh
exec /usr/libexec/dockerd --feature containerd-snapshotter=true "$@"
SCRIPT
}

# enter ROOT WORK PID COMMAND...: runs as the first process of new namespaces. Docker does not work under chroot(1).
enter() {
    local work=$2 root=$2/root checkout=$PWD directory processes status=0
    mount -t overlay -o "lowerdir=$1,upperdir=$work/upper,workdir=$work/overlay" overlay "$root"
    mount -t proc proc "$root/proc"
    mount -t tmpfs -o mode=755 tmpfs "$root/run"
    for directory in /sys /dev "$checkout" "$work/tmp"; do
        mkdir -p "$root$directory"
        mount --rbind "$directory" "$root$directory"
    done
    # The engines of a lab need a file system on which they can mount overlays.
    mkdir -p "$root/var/lib/fizz-lab"
    mount --bind "$work/labs" "$root/var/lib/fizz-lab"
    # Podman keeps its locks there.
    mount -t tmpfs tmpfs "$root/dev/shm"
    cd "$root"
    pivot_root . mnt
    hash -r
    export PATH=/usr/sbin:/usr/bin TMPDIR=$work/tmp
    umount -l /mnt
    cd "$checkout"
    dpkg-query -W docker.io podman containerd runc rsync restic
    # Tests name their cgroups after their process id, so each run needs other ids.
    echo "$3" >/proc/sys/kernel/ns_last_pid
    "${@:4}" || status=$?
    # The tests remove their engines in the background, and the end of this process would end that.
    for _ in {1..300}; do
        processes=(/proc/[0-9]*)
        ((${#processes[@]} > 1)) || break
        sleep 0.1
    done
    return $status
}

main "$@"
