#!/usr/bin/env bash
# Tests the installation of the packages: sudo tests/packages.sh [BINARY]
#
# The packages are built from BINARY (default: target/debug/fizz) and checked with lintian and rpmlint. Then they are
# installed, upgraded, removed and purged in directories, without systemd. `tests/vm/run.sh package` tests with systemd.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"
source "$(dirname "${BASH_SOURCE[0]}")/vm/image.sh"

PACKAGES=(
    lintian:lintian rpmlint:rpmlint rpm:rpm rpm2cpio:rpm2cpio cpio:cpio mmdebstrap:mmdebstrap unshare:util-linux
)
# The bookkeeping files of dpkg and its scripts.
NOT_OURS='^(var/(lib/(dpkg|systemd)|log|cache)|etc/(group|gshadow)-$|tmp|run|proc|dev)'

running=

main() {
    need_root
    need_packages "${PACKAGES[@]}"
    workplace fizz-packages
    trap finish EXIT
    trap 'exit 130' INT TERM HUP

    local packages deb rpm
    packages=$(packaging/build.sh --format all --binary "${1:-target/debug/fizz}")
    { read -r deb && read -r rpm; } <<<"$packages"
    has_the_same "$deb" "$rpm"
    lintian --fail-on error,warning --info "$deb"
    rpmlint --config packaging/rpm/rpmlint.toml "$rpm"
    on_debian "$deb"
    by_rpm "$rpm"
    echo "the packages are right"
}

# has_the_same DEB RPM: compares the contents, except for the locations of completions and licences.
has_the_same() {
    dpkg-deb --fsys-tarfile "$1" | tar -t | sed -n 's/^\.\(.*[^/]\)$/\1/p' |
        sed -e '/changelog/d' -e 's/vendor-completions/site-functions/' | sort >"$work/deb"
    rpm -qlp "$2" | sed '/^.usr.share.licenses/d' | sort >"$work/rpm"
    diff "$work/deb" "$work/rpm"
}

# on_debian DEB
on_debian() {
    local root=$work/root config=$work/root/etc/fizz/config.yaml suite
    suite=$(debian_suite)
    bootstrap_debian "$suite" "$root" --include=nftables,systemd >"$work/debian.log" 2>&1 || {
        tail -n 20 "$work/debian.log" >&2
        die "there is no Debian to install them on; the last words are above"
    }
    cp "$1" "$root/tmp/fizz.deb"
    files "$root" >"$work/before"

    within "$root" dpkg -i /tmp/fizz.deb
    within "$root" fizz --version
    within "$root" fizz daemon --check
    within "$root" getent group fizz
    within "$root" dpkg --listfiles fizz | grep '/man1/fizz-up\.1' >/dev/null || die "the package has no manual pages"
    [[ -L $root/etc/systemd/system/multi-user.target.wants/fizz.service ]] || die "the service is not enabled"

    # There must be no prompt if the packaged configuration is unchanged. A changed one is installed next to the existing one.
    sed -i 's/#name: kitchen/name: cellar/' "$config"
    within "$root" dpkg -i /tmp/fizz.deb
    grep -q ' name: cellar' "$config" || die "an upgrade took the configuration away"
    next "$1" "$root/tmp/next.deb"
    within "$root" dpkg --force-confold -i /tmp/next.deb
    grep -q ' name: cellar' "$config" || die "an upgrade with another configuration took this one away"
    [[ -e $config.dpkg-dist ]] || die "the new configuration is not beside the old one"

    within "$root" dpkg --remove fizz
    grep -q ' name: cellar' "$config" || die "removing the package took the configuration away"
    mkdir -p "$root/var/lib/fizz/volume" "$root/run/fizz" "$root/tmp/data"
    touch "$root/tmp/data/file"
    local volume=$root/var/lib/fizz/containerd/volumes/shop_data
    mkdir -p "$volume"
    touch "$volume/rows" "$root/var/lib/fizz/node.key"
    within "$root" sh -c 'mount -t proc proc /proc && mount --bind /tmp/data /var/lib/fizz/volume && dpkg --purge fizz 2>/tmp/purged'
    [[ -e $volume/rows ]] || die "purging deletes a volume of containerd"
    grep -q shop_data "$root/tmp/purged" || die "purging does not name the volume that it keeps"
    rm "$volume/rows" "$root/tmp/purged"
    env -C "$root/var/lib" rmdir -p fizz/containerd/volumes/shop_data || die "purging keeps more than the volumes"
    [[ -e $root/tmp/data/file ]] || die "purging empties a volume that is a bind mount"
    files "$root" | diff "$work/before" - || die "purging leaves the above"
    [[ ! -e $root/run/fizz ]] || die "purging leaves /run/fizz"
    ! within "$root" getent group fizz || die "purging leaves the group"
}

# next DEB NEW: rebuilds the package as a later version with another configuration.
next() {
    dpkg-deb -R "$1" "$work/next"
    sed -i 's/^Version: .*/Version: 1000/' "$work/next/DEBIAN/control"
    echo '# The next version has another line.' >>"$work/next/etc/fizz/config.yaml"
    dpkg-deb -Zgzip -z1 --root-owner-group -b "$work/next" "$2"
    rm -rf "$work/next"
}

# by_rpm RPM: installs it into an empty directory, without its dependencies.
by_rpm() {
    local root=$work/empty
    mkdir "$root"
    rpm --root "$root" --nodeps --noscripts -i "$1"
    rpm --root "$root" --nodeps -V fizz
    echo '# changed' >>"$root/etc/fizz/config.yaml"
    rpm --root "$root" --nodeps --noscripts -e fizz
    [[ $(cd "$root" && find . -type f -path '*fizz*') == ./etc/fizz/config.yaml.rpmsave ]] ||
        die "erasing the package leaves other files than the changed configuration"
}

# within ROOT COMMAND...: runs the command without a network and without a terminal.
within() {
    local root=$1
    shift
    DEBIAN_FRONTEND=noninteractive unshare --mount --net --ipc --uts --pid --fork --kill-child \
        chroot "$root" "$@" </dev/null
}

files() {
    (cd "$1" && find . -mindepth 1 -printf '%P %M %u %g\n' | grep -vE "$NOT_OURS" | sort)
}

main "$@"
