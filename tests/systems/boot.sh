#!/usr/bin/env bash
# Boots systemd in a root directory: boot.sh ROOT. tests/systems/machines.sh runs it as the first process of new namespaces.
set -euo pipefail
((BASHPID == 1)) || { echo "boot.sh: must be the first process of new namespaces" >&2 && exit 1; }

mount --rbind "$1" "$1"
cd "$1"

# The kernel is shared, so only the settings of the machine's own network are writable. /sys itself must be writable, or
# udev does not start, and NetworkManager takes over the links that udev's rules tell it to leave alone.
mount -t proc proc proc
mount -t sysfs sysfs sys
for path in proc/sys/net sys/devices/virtual/net; do
    mount --bind "$path" "$path"
done
for path in proc/sys sys/*; do
    mount --rbind "$path" "$path"
    mount -o remount,bind,ro "$path"
done
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t bpf bpf sys/fs/bpf
mount -t tmpfs -o mode=755 tmpfs run

mount -t tmpfs -o mode=755 tmpfs dev
cp -a --parents /dev/{null,zero,full,random,urandom,tty,net/tun} .
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

# Docker does not work under chroot.
pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
# A machine boots with the default priority, whichever the test has.
exec nice -n $((-$(nice))) env -i container=other /sbin/init
