#!/usr/bin/env bash
# Builds a Debian or RPM package into target/packages/, and prints its path: packaging/build.sh [OPTION...]
#
#   --profile PROFILE       builds with this profile of cargo. The default, `dist`, takes twice as long as `release`.
#   --binary FILE           packages an existing binary instead, which needs no Rust
#   --format deb|rpm|all    default: the format of this machine's distribution
#   --arch amd64|arm64      default: the architecture of FILE, or of this machine
#
# create_content below lists the files of the packages. packaging/debian/ and packaging/rpm/ have their metadata and the
# scripts that run when they are installed and removed. The linker is downloaded once, into the user's cache.
set -euo pipefail
CALLER_DIRECTORY=$PWD
source "$(dirname "${BASH_SOURCE[0]}")/../tests/machine.sh"
source packaging/system.sh

CARGO_ZIGBUILD=0.24.1
ZIGLANG=0.15.2
# The oldest C library that the binary runs with: that of Debian 10 and RHEL 8.
GLIBC=2.28

# Each tool is COMMAND:DEBIAN_PACKAGE:FEDORA_PACKAGE.
TOOLS=(strip:binutils:binutils readelf:binutils:binutils python3:python3:python3)
BUILD_TOOLS=(
    cc:gcc:gcc clang:clang:clang /usr/include/stdio.h:libc6-dev:glibc-devel protoc:protobuf-compiler:protobuf-compiler
    /usr/include/google/protobuf/any.proto:libprotobuf-dev:protobuf-devel npm:npm:nodejs-npm
)
export FIZZ_REQUIRE_CONSOLE=1
# The names that Rust, RPM and QEMU have for Debian's architectures.
declare -A CPUS=([amd64]=x86_64 [arm64]=aarch64)
OUT=target/packages
CONTENT=$OUT/content

profile='' binary='' format='' arch='' cpu='' work='' has_rust=yes

main() {
    parse_options "$@"
    need_all_tools >&2
    if [[ -z $binary ]] || (need_cargo) 2>/dev/null; then need_cargo; else has_rust=''; fi
    if [[ $EUID -eq 0 && ${SUDO_UID:-0} -ne 0 ]]; then
        # Only the installation of tools needs root.
        local script=$PWD/packaging/build.sh
        as_user env -u SUDO_UID -C "$CALLER_DIRECTORY" "$script" "$@"
        return
    fi
    umask 022
    export CARGO_TARGET_DIR=$PWD/target
    # For reproducible builds: the time stamps in the packages depend only on the sources.
    export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
    [[ -n $binary ]] || build

    work=$(mktemp -d)
    trap 'rm -rf "$work" "$CONTENT"' EXIT
    rm -rf "$CONTENT" "$OUT"/fizz_*_"$arch".deb "$OUT"/fizz-*."$cpu".rpm
    create_content
    [[ $format == rpm ]] || create_deb
    [[ $format == deb ]] || create_rpm
}

parse_options() {
    while (($#)); do
        case $1 in
            --profile) profile=${2:-} ;;
            --binary) binary=${2:-} ;;
            --format) format=${2:-} ;;
            --arch) arch=${2:-} ;;
            *) die "unknown option $1; the options are --profile, --binary, --format and --arch" ;;
        esac
        [[ -n ${2:-} ]] || die "$1 needs a value"
        shift 2
    done
    format=${format:-$(native_format)}
    [[ -n $format ]] || die "this distribution uses neither Debian nor RPM packages; choose a format with --format"
    [[ $format =~ ^(deb|rpm|all)$ ]] || die "--format must be deb, rpm or all, not $format"
    if [[ -n $binary ]]; then
        [[ -z $profile ]] || die "--profile and --binary cannot be used together"
        [[ $binary == /* ]] || binary=$CALLER_DIRECTORY/$binary
        [[ -f $binary ]] || die "$binary is not a file"
        local actual
        actual=$(binary_arch "$binary") || die "$binary is not a Linux binary for amd64 or arm64"
        [[ ${arch:=$actual} == "$actual" ]] || die "$binary is a binary for $actual, not for $arch"
    else
        profile=${profile:-dist} arch=${arch:-$(native_arch)}
    fi
    cpu=${CPUS[$arch]:-}
    [[ -n $cpu ]] || die "the architecture must be amd64 or arm64, not $arch"
}

# binary_arch FILE: prints the architecture from the fields e_ident and e_machine of an ELF header (elf(5)).
binary_arch() {
    case $(od -An -v -tx1 -N20 "$1" | tr -d ' \n') in
        7f454c46*3e00) echo amd64 ;;
        7f454c46*b700) echo arm64 ;;
        *) return 1 ;;
    esac
}

is_cross_build() {
    [[ $arch != "$(native_arch)" ]]
}

need_all_tools() {
    local tools=("${TOOLS[@]}")
    [[ -n $binary ]] || tools+=("${BUILD_TOOLS[@]}")
    [[ $format == rpm ]] || tools+=(dpkg-deb:dpkg:dpkg)
    [[ $format == deb ]] || tools+=(rpmbuild:rpm:rpm-build)
    need_tools "${tools[@]}"
    [[ -n $binary ]] || python3 -c 'import ensurepip, venv' 2>/dev/null || install_packages python3-venv
    is_cross_build || return 0
    [[ $(native_format) == deb ]] || die "packages for another architecture can only be built on Debian or Ubuntu"
    need_packages "qemu-$cpu:qemu-user" "$cpu-linux-gnu-strip:binutils-${cpu/_/-}-linux-gnu" \
        "/usr/$cpu-linux-gnu/lib/libc.so.6:libc6-$arch-cross" \
        "/usr/$cpu-linux-gnu/lib/libgcc_s.so.1:libgcc-s1-$arch-cross"
}

# Builds a binary that is linked against version GLIBC of the C library, and sets $binary to its path.
build() {
    local zig target=$cpu-unknown-linux-gnu directory=$profile
    zig=$(user_cache)/zig-$ZIGLANG-$CARGO_ZIGBUILD
    [[ -e $zig/done ]] || install_zig "$zig" >&2
    [[ -d $(rustc --print target-libdir --target "$target") ]] || rustup target add "$target" >&2
    PATH=$zig/bin:$PATH cargo-zigbuild zigbuild --locked --profile "$profile" --bin fizz --target "$target.$GLIBC" >&2
    [[ $directory != dev ]] || directory=debug
    binary=target/$target/$directory/fizz
}

# install_zig DIRECTORY: installs cargo-zigbuild and Zig, whose linker supports older C libraries and other
# architectures, into a Python virtual environment.
install_zig() {
    python3 -m venv --clear "$1"
    "$1/bin/pip" install --quiet --disable-pip-version-check "ziglang==$ZIGLANG" "cargo-zigbuild==$CARGO_ZIGBUILD"
    touch "$1/done"
}

# Creates the files that both formats have, at their paths on Debian.
create_content() {
    local strip=strip
    ! is_cross_build || strip=$cpu-linux-gnu-strip
    mkdir -p "$CONTENT"/usr/{bin,share/man/man1}
    "$strip" -o "$CONTENT/usr/bin/fizz" "$binary"
    chmod 755 "$CONTENT/usr/bin/fizz"
    run_fizz man "$CONTENT/usr/share/man/man1" >&2
    gzip -9n "$CONTENT"/usr/share/man/man1/*
    run_fizz completion bash | add usr/share/bash-completion/completions/fizz
    run_fizz completion zsh | add usr/share/zsh/vendor-completions/_fizz
    run_fizz completion fish | add usr/share/fish/vendor_completions.d/fizz.fish
    add usr/lib/systemd/system/fizz.service <packaging/fizz.service
    add usr/lib/sysusers.d/fizz.conf <packaging/fizz.sysusers
    copyright | add usr/share/doc/fizz/copyright
    configuration | add etc/fizz/config.yaml
    run_fizz daemon --check --config "$CONTENT/etc/fizz/config.yaml" >/dev/null
}

# Only cargo can fetch the licences of the crates in the binary.
copyright() {
    if [[ -n $has_rust ]]; then
        python3 packaging/copyright.py "$cpu-unknown-linux-gnu"
    else
        echo "warning: without Rust, the package lacks the licences of Fizz's dependencies; do not distribute it" >&2
        printf 'Fizz is licensed under the Apache License, Version 2.0: https://www.apache.org/licenses/LICENSE-2.0\n\n'
        printf 'It has parts by others, whose licences this package lacks. Cargo.lock in its sources lists them.\n'
    fi
}

# add PATH: writes standard input to a file of the packages.
add() {
    mkdir -p "$(dirname "$CONTENT/$1")"
    cat >"$CONTENT/$1"
}

# Runs the packaged binary, in an emulator if it is for another architecture.
run_fizz() {
    if is_cross_build; then
        "qemu-$cpu" -L "/usr/$cpu-linux-gnu" "$CONTENT/usr/bin/fizz" "$@"
    else
        "$CONTENT/usr/bin/fizz" "$@"
    fi
}

# Prints the sample configuration with every value commented out. A value that the file sets would stay when a default
# changes, and neither `profile` nor `fizz join` could change it.
configuration() {
    cat <<'TEXT'
# Configuration of `fizz daemon`. Every key is listed with its default, or with an example if the default depends on the
# machine. Remove the # before a key to set it. Flags override environment variables, which override this file.
# Changes take effect after `systemctl restart fizz`. Containers keep running.
TEXT
    sed -E -e '1,/^$/{/^$/!d}' -e '/^ *(#|$)/b' -e '/:$/b' -e 's/^( *)/\1#/' examples/config.yaml
}

changelog() {
    printf 'fizz (%s) stable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n' \
        "$(version)" "$(version)" "$(maintainer)" "$(date -Ru -d "@$SOURCE_DATE_EPOCH")"
}

create_deb() {
    local root=$work/deb package level=1 size_kib glibc
    package=$OUT/fizz_$(version)_$arch.deb
    # Strong compression takes minutes, so only packages for a release have it.
    [[ $profile != dist ]] || level=6
    cp -R "$CONTENT" "$root"
    changelog | gzip -9n >"$root/usr/share/doc/fizz/changelog.gz"
    size_kib=$(find "$root" -type f -printf '%s\n' | awk '{ kib += int(($1 + 1023) / 1024) } END { print kib }')
    glibc=$(required_glibc)

    mkdir "$root/DEBIAN"
    install -m 755 packaging/debian/{postinst,prerm,postrm} "$root/DEBIAN/"
    echo /etc/fizz/config.yaml >"$root/DEBIAN/conffiles"
    {
        printf 'Package: fizz\nVersion: %s\nArchitecture: %s\nMaintainer: %s\nInstalled-Size: %s\n' \
            "$(version)" "$arch" "$(maintainer)" "$size_kib"
        sed -e '/^#/d' -e "s/^Depends: /&${glibc:+libc6 (>= $glibc), }/" packaging/debian/control
    } >"$root/DEBIAN/control"
    set_times "$root"
    dpkg-deb --root-owner-group -Zxz -z"$level" --build "$root" "$package" >/dev/null
    echo "$package"
}

# Prints the newest version of the C library whose symbols the binary uses, or nothing for a static binary.
# dpkg-shlibdeps would ask for 2.34 on a newer system whatever the binary uses, as that version has absorbed libpthread.
required_glibc() {
    LC_ALL=C readelf --version-info "$CONTENT/usr/bin/fizz" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p' |
        sort -V | tail -n 1
}

create_rpm() {
    local root=$work/rpm/SOURCES/root payload=w6.gzdio
    [[ $profile != dist ]] || payload=w6.xzdio
    mkdir -p "$work/rpm/SOURCES"
    cp -R "$CONTENT" "$root"
    mv "$root"/usr/share/zsh/{vendor-completions,site-functions}
    install -D -m 644 LICENSE "$root/usr/share/licenses/fizz/LICENSE"
    set_times "$root"
    rpmbuild -bb --quiet --target "$cpu-linux" --define "_topdir $work/rpm" --define "_binary_payload $payload" \
        --define "fizz_version $(version)" --define "packager $(maintainer)" packaging/rpm/fizz.spec >/dev/null
    mv "$work/rpm/RPMS/$cpu"/*.rpm "$OUT/"
    echo "$OUT/fizz-$(version)-1.$cpu.rpm"
}

set_times() {
    find "$1" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
}

# Prints the version of Cargo.toml with `~` instead of `-`, so that Debian and RPM sort 0.2.0~rc.1 before 0.2.0.
version() {
    sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | tr - '~'
}

# Prints the name and address of the person who builds the package, from the same variables as Debian's tools.
maintainer() {
    local name=${DEBFULLNAME:-$(git config user.name)} address=${DEBEMAIL:-$(git config user.email)}
    echo "${name:-$(id -un)} <${address:-$(id -un)@$(uname -n)}>"
}

main "$@"
