#!/usr/bin/env bash
# Cross-builds Fizz for arm64, and runs it in an emulated machine: sudo tests/arm64.sh [CRATE...]
#
# The machine has Debian's kernel and no container runtime. It runs a lab of three nodes, checks the AppArmor profile,
# and then runs the unit tests of the crates, such as fizz_network (default: all).
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/machine.sh"
source "$(dirname "${BASH_SOURCE[0]}")/vm/image.sh"

TARGET=aarch64-unknown-linux-gnu
PACKAGES=(
    aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu /usr/aarch64-linux-gnu/include/stdio.h:libc6-dev-arm64-cross
    qemu-system-aarch64:qemu-system-arm mmdebstrap:mmdebstrap depmod:kmod cpio:cpio mkfs.ext4:e2fsprogs
)
ROOT_PACKAGES=(
    linux-image-arm64 busybox-static base-files dash bash coreutils util-linux mount kmod iproute2 nftables libgcc-s1
    rsync restic git openssl ca-certificates python3 apparmor
)

running=

main() {
    need_root
    need_packages "${PACKAGES[@]}"
    need_cargo
    workplace fizz-arm64
    trap finish EXIT
    trap 'exit 130' INT TERM HUP

    build "$@" >"$work/tests"
    create_root
    boot | tee "$work/console"
    grep -q '^all passed on aarch64' "$work/console" || die "failed; the machine's console is above"
}

# build CRATE...: prints a line with the directory and the test binary of each crate.
build() {
    as_user rustup target add "$TARGET" >&2
    as_user env CARGO_PROFILE_DEV_DEBUG=0 CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
        cargo build --locked --target "$TARGET" --tests --message-format json-render-diagnostics |
        python3 -c '
import json, os, sys
for message in map(json.loads, sys.stdin):
    if message.get("executable") and message["target"]["kind"] == ["lib"]:
        if message["target"]["name"] in sys.argv[1:] or not sys.argv[1:]:
            print(os.path.dirname(message["manifest_path"]), message["executable"])
' "$@"
}

# Unpacks the packages without running their scripts, which this machine can't run, into the initial RAM disk.
create_root() {
    local root=$work/root modules
    bootstrap_debian "$(debian_suite)" "$root" --variant=extract --architectures=arm64 \
        --include="${ROOT_PACKAGES[*]}" >"$work/root.log" 2>&1 || {
        tail -n 20 "$work/root.log" >&2
        die "could not create the root directory; the end of the log is above"
    }
    mv "$root"/boot/vmlinuz-* "$work/vmlinuz"
    modules=$(echo "$root"/lib/modules/*)
    find "$modules/kernel/drivers" -name '*.ko*' -not -path '*/virtio/*' -not -path '*/wireguard/*' \
        -not -name 'veth.*' -not -name 'tun.*' -not -name 'virtio_blk.*' -delete
    rm -rf "$root"/usr/share/{doc,locale,man} "$modules/kernel/sound"
    depmod -b "$root" "${modules##*/}"
    install -m 755 tests/arm64/init "$root/init"
    install "target/$TARGET/debug/fizz" "$root/usr/bin/"
    cat "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
    # Tests of volumes need extended attributes, which a RAM disk does not have.
    mkfs.ext4 -q "$work/disk" 2G
    cp "$work/tests" "$root/tests"
    echo "$PWD" >"$root/checkout"
    registry >"$root/registry"
    (cd "$root" && find . | cpio --quiet -o -H newc) >"$work/initrd"
}

# The sources of the dependencies. A debug build of the crate age reads its messages from there.
registry() {
    echo "${CARGO_HOME:-$(user_home)/.cargo}/registry"
}

boot() {
    timeout --foreground 2h qemu-system-aarch64 -machine virt -cpu cortex-a72 -accel tcg,thread=multi -smp 2 -m 4G \
        -nographic -no-reboot -nic none -kernel "$work/vmlinuz" -initrd "$work/initrd" -append 'quiet panic=-1' \
        -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" \
        -virtfs "local,path=$PWD,mount_tag=checkout,security_model=none,readonly=on" \
        -virtfs "local,path=$(registry),mount_tag=registry,security_model=none,readonly=on" </dev/null
}

main "$@"
