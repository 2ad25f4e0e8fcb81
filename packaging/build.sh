#!/usr/bin/env bash
# Builds the Debian and RPM packages for this machine's architecture, into target/packages/:
#
#   packaging/build.sh                   for a release: takes twice as long as `cargo build --release`
#   packaging/build.sh --profile dev     for tests; any of cargo's profiles
#   packaging/build.sh --binary FILE     with an existing binary
#
# Cargo.toml and create_content below list the content of the packages; packaging/debian/ and packaging/rpm/ have the
# scripts that run when they are installed and removed. The tools for the build are built or downloaded once, into the
# user's cache.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../tests/machine.sh"

CARGO_DEB=3.8.0
CARGO_GENERATE_RPM=0.21.1
CARGO_ZIGBUILD=0.24.1
ZIGLANG=0.15.2
# The oldest C library that the binary runs with: that of Debian 10 and RHEL 8. Cargo.toml has it, too.
GLIBC=2.28

PACKAGES=(
    cc:gcc clang:clang strip:binutils /usr/include/stdio.h:libc6-dev dpkg-shlibdeps:dpkg-dev python3:python3
    protoc:protobuf-compiler /usr/include/google/protobuf/any.proto:libprotobuf-dev
)
OUT=target/packages

main() {
    local profile=dist binary=
    while (($#)); do
        case $1 in
            --profile) profile=${2:-} ;;
            --binary) binary=${2:-} profile= ;;
            *) die "takes --profile PROFILE or --binary FILE, and got: $1" ;;
        esac
        [[ -n ${2:-} ]] || die "$1 wants a value"
        shift 2
    done
    need_packages "${PACKAGES[@]}"
    need_cargo
    # The packaging tools expect the binary in this directory.
    export CARGO_TARGET_DIR=$PWD/target
    # For reproducible builds: the time stamps in the packages depend only on the sources.
    export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(as_user git log -1 --format=%ct 2>/dev/null || date +%s)}
    [[ -n $binary ]] || binary=$(build "$profile")
    create_content "$binary"
    # Strong compression takes minutes, so only packages for a release have it.
    case $profile in
        dist) create_packages xz --variant portable ;;
        '') create_packages gzip --fast ;;
        *) create_packages gzip --fast --variant portable ;;
    esac
}

# build PROFILE: builds a binary that is linked against version GLIBC of the C library. Prints its path.
build() {
    local zig target directory=$1
    zig=$(install_zig) || return
    target=$(as_user rustc -vV | sed -n 's/^host: //p')
    as_user env PATH="$zig/bin:$PATH" cargo-zigbuild zigbuild --locked --profile "$1" --bin fizz \
        --target "$target.$GLIBC" >&2 || return
    [[ $directory != dev ]] || directory=debug
    echo "target/$target/$directory/fizz"
}

# Installs Zig, whose linker supports older C libraries, and cargo-zigbuild into a Python virtual environment. Prints
# its path.
install_zig() {
    local root
    root="$(user_cache)/zig-$ZIGLANG-$CARGO_ZIGBUILD"
    if ! as_user test -e "$root/done"; then
        as_user python3 -c 'import ensurepip, venv' 2>/dev/null || install_packages python3-venv >&2
        as_user python3 -m venv --clear "$root" >&2 || return
        as_user "$root/bin/pip" install --quiet --disable-pip-version-check \
            "ziglang==$ZIGLANG" "cargo-zigbuild==$CARGO_ZIGBUILD" >&2 || return
        as_user touch "$root/done"
    fi
    echo "$root"
}

# create_content BINARY: creates the files of the packages that are not in the repository.
create_content() {
    local content=$OUT/content
    rm -rf "$OUT"
    as_user mkdir -p "$content/man"
    as_user strip -o "$content/fizz" "$1"
    as_user "$content/fizz" man "$content/man"
    as_user gzip -9n "$content"/man/*
    local shell
    for shell in bash zsh fish; do
        as_user "$content/fizz" completion "$shell" | as_user tee "$content/fizz.$shell" >/dev/null
    done
    configuration | as_user tee "$content/config.yaml" >/dev/null
    as_user "$content/fizz" daemon --check --config "$content/config.yaml" >/dev/null
    as_user python3 packaging/copyright.py | as_user tee "$content/copyright" >/dev/null
    changelog | as_user tee "$content/changelog" >/dev/null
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

# create_packages COMPRESSION OPTION...: creates both packages, with the RPM's compression and options of cargo-deb.
create_packages() {
    local deb rpm
    deb=$(cargo_tool cargo-deb "$CARGO_DEB")
    rpm=$(cargo_tool cargo-generate-rpm "$CARGO_GENERATE_RPM")
    as_user "$deb" --quiet --no-build --locked --deb-version "$(version)" --maintainer "$(maintainer)" --output "$OUT/" "${@:2}"
    as_user "$rpm" --auto-req builtin --payload-compress "$1" --set-metadata "version = \"$(version)\"" --output "$OUT/"
    ls "$OUT"/*.deb "$OUT"/*.rpm
}

# Prints the version of Cargo.toml with `~` instead of `-`, so that Debian and RPM sort 0.2.0~rc.1 before 0.2.0.
version() {
    sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | tr - '~'
}

# Prints the name and address of the person who builds the package, from the same variables as Debian's tools.
maintainer() {
    local name=${DEBFULLNAME:-$(as_user git config user.name)} address=${DEBEMAIL:-$(as_user git config user.email)}
    echo "${name:-$(as_user id -un)} <${address:-$(as_user id -un)@$(uname -n)}>"
}

main "$@"
