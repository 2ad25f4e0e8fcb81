# shellcheck shell=bash disable=SC2154
# The root directories of the machines. Sourced by tests/systems.sh, which sets $work.

# What a fresh machine has. It has no container runtime.
ROOT_PACKAGES=(systemd systemd-sysv udev dbus libpam-systemd openssh-server sudo iproute2 procps curl)
# What a machine can install. As it has no network, these are in a repository on its disk.
REPOSITORY_PACKAGES=(docker.io nftables rsync restic busybox-static)

# ensure_root NAME SUITE PACKAGE...: prints the path of a Debian root with more packages. Creates it if it is not in the
# user's cache.
ensure_root() {
    local name=$1 suite=$2 cache
    shift 2
    # A change of this file creates new roots. Debian's updates are only in new roots.
    cache=$(cached "systems-$name" "$(<"${BASH_SOURCE[0]}") $suite $*" "a root directory of Debian $suite" \
        create_fresh_root "$suite" "$*") || exit
    echo "$cache/root"
}

# create_fresh_root SUITE PACKAGES FOLDER
create_fresh_root() {
    local suite=$1 root=$3/root
    bootstrap_debian "$suite" "$root" --include="${ROOT_PACKAGES[*]} $2" \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
        --customize-hook="mkdir -p '$root/srv/packages/partial'" \
        --customize-hook="chroot '$root' apt-get -q install -y --download-only \
            -o Dir::Cache::Archives=/srv/packages ${REPOSITORY_PACKAGES[*]}" || return
    (cd "$root/srv/packages" && dpkg-scanpackages . >Packages) || return
    rm -rf "$root"/etc/apt/sources.list*
    echo 'deb [trusted=yes] file:/srv/packages ./' >"$root/etc/apt/sources.list"
}
