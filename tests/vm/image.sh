# shellcheck shell=bash disable=SC2154 # The caller sets $work.
# The disk image of the virtual machines of tests/vm/main.rs: this machine's Debian release with its kernel, systemd and
# the container runtimes. Sourced, not run; the caller has sourced `tests/machine.sh` and set $work.

IMAGE_PACKAGES=(
    systemd systemd-sysv dbus udev kmod linux-image-amd64 initramfs-tools ca-certificates qemu-guest-agent
    docker.io iptables podman netavark aardvark-dns catatonit
    busybox-static iproute2 iputils-ping nftables procps wireguard-tools
)
# Documentation, and drivers of other devices than virtio.
IMAGE_EXCLUDED_PATHS=(
    /usr/share/{doc,info,locale,man}
    /lib/modules/'*'/kernel/drivers/{ata,bluetooth,gpu,hwmon,iio,infiniband,input,isdn,media,mtd,nvme,scsi,staging,usb}
    /lib/modules/'*'/kernel/drivers/net/{ethernet,wireless} /lib/modules/'*'/kernel/{sound,net/bluetooth,net/wireless}
    /lib/modules/'*'/kernel/fs/{btrfs,f2fs,gfs2,jfs,ocfs2,reiserfs,xfs}
)
IMAGE_MASKED_UNITS=(
    apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service
    fstrim.timer getty@tty1.service serial-getty@ttyS0.service
    podman-auto-update.service podman-auto-update.timer podman-restart.service
)

# Prints the folder with `root.ext4`, `vmlinuz` and `initrd`. Creates it if it is not in the user's cache.
ensure_image() {
    local suite
    suite=$(debian_suite) || exit
    # A change of this file creates a new image. Debian's updates are only in new images.
    cached "machine-$suite" "$(<"${BASH_SOURCE[0]}")" "the disk image of the machines" create_image "$suite"
}

# create_image SUITE FOLDER
create_image() {
    create_root "$1" "$work/root" && create_disk "$work/root" "$2" && rm -rf "$work/root"
}

# cached NAME KEY DESCRIPTION COMMAND...: prints the path of a folder in the user's cache. If there is none for this KEY,
# COMMAND fills a new one, which is its last argument.
cached() {
    local cache description=$3
    cache=$(user_cache)/$1-$(sha256sum <<<"$2" | cut -c1-12)
    shift 3
    if [[ ! -e $cache/done ]]; then
        rm -rf "${cache%-*}"-*
        mkdir -p "$cache"
        echo "creating $description, once, which takes minutes" >&2
        "$@" "$cache" >"$work/cached.log" 2>&1 || {
            tail -n 20 "$work/cached.log" >&2
            die "could not create $description; the end of the log is above"
        }
        touch "$cache/done"
    fi
    echo "$cache"
}

# Prints the code name of this machine's Debian release.
debian_suite() {
    local suite
    suite=$(. /etc/os-release && echo "${ID:-}:${VERSION_CODENAME:-}")
    [[ $suite == debian:?* ]] || die "the virtual machines have the release of this machine, which must be Debian"
    suite=${suite#debian:}
    apt_sources | grep " $suite " >/dev/null || die "apt has no source for Debian $suite; add one and run: apt-get update"
    echo "$suite"
}

# Prints this machine's apt sources of Debian.
apt_sources() {
    # shellcheck disable=SC2016 # apt expands these fields.
    apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) $(COMPONENT)' 'Created-By: Packages' 'Origin: Debian' |
        sort -u
}

# create_root SUITE FOLDER: installs the packages into a folder.
create_root() {
    local path options=()
    for path in "${IMAGE_EXCLUDED_PATHS[@]}"; do
        options+=(--dpkgopt="path-exclude=$path/*")
    done
    # shellcheck disable=SC2016
    bootstrap_debian "$1" "$2" --include="$(IFS=,; echo "${IMAGE_PACKAGES[*]}")" "${options[@]}" \
        --essential-hook='mkdir -p "$1/etc/initramfs-tools/conf.d"' \
        --essential-hook='printf "MODULES=list\nCOMPRESS=gzip\nRESUME=none\n" >"$1/etc/initramfs-tools/conf.d/machine"' \
        --essential-hook='printf "virtio_pci\nvirtio_blk\next4\n" >"$1/etc/initramfs-tools/modules"'
}

# bootstrap_debian SUITE FOLDER OPTION...: installs a minimal Debian with options of mmdebstrap(1).
bootstrap_debian() {
    local suite=$1 root=$2
    shift 2
    apt_sources | sed "s/ $(debian_suite)/ $suite/" >"$work/sources.list"
    # Debian unstable has no separate updates.
    sed -i '/ sid-/d' "$work/sources.list"
    # This machine's apt settings for downloads apply, too, such as a proxy or an expired snapshot.
    apt-config dump --format '%f "%v";%n' --no-empty | grep -E '^Acquire::(Check-|http)' >"$work/apt.conf" || true
    mmdebstrap --mode=root --variant=minbase --aptopt='APT::Install-Recommends "false"' --aptopt="$work/apt.conf" \
        --dpkgopt=force-unsafe-io "$@" "$suite" "$root" "$work/sources.list"
}

# create_disk ROOT FOLDER: makes the disk, which has no machine ID. The kernel's command line configures the network.
create_disk() {
    local root=$1 folder=$2 unit
    : >"$root/etc/machine-id"
    printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"
    # The host rejects DNS queries at once, so that programs do not wait for a timeout.
    echo 'nameserver 192.0.2.254' >"$root/etc/resolv.conf"
    printf '/dev/vda / ext4 rw,noatime 0 0\nshare /mnt/share 9p trans=virtio,version=9p2000.L,msize=262144,nofail 0 0\n' \
        >"$root/etc/fstab"
    mkdir -p "$root/mnt/share"
    for unit in "${IMAGE_MASKED_UNITS[@]}"; do
        ln -sfn /dev/null "$root/etc/systemd/system/$unit"
    done
    chroot "$root" systemctl --quiet enable systemd-networkd.service systemd-networkd-wait-online.service \
        systemd-network-generator.service
    rm -rf "$root"/etc/apt/sources.list* "$root"/var/lib/apt/lists/* "$root"/var/cache/apt/*
    cp "$root"/boot/vmlinuz-* "$folder/vmlinuz"
    cp "$root"/boot/initrd.img-* "$folder/initrd"
    # A sparse file, which takes only the space that is written.
    truncate -s 4G "$folder/root.ext4"
    mke2fs -q -F -t ext4 -E lazy_itable_init=1 -d "$root" "$folder/root.ext4"
}
