# shellcheck shell=bash disable=SC2154
# Machines with systemd that share this machine's kernel, and the switch between them. Sourced by tests/systems.sh and
# tests/release.sh, which set $work.

# shellcheck disable=SC2034 # The caller installs them.
MACHINE_PACKAGES=(
    mmdebstrap:mmdebstrap dpkg-scanpackages:dpkg-dev unshare:util-linux ip:iproute2 pgrep:procps
    ssh-keygen:openssh-client curl:curl jq:jq
)
# The release of the second node. The first node and the laptop have that of this machine.
NEWEST_SUITE=trixie
NODES=(one two)
declare -A ADDRESS=([one]=192.0.2.1 [two]=192.0.2.2 [laptop]=192.0.2.10)
# The switch forwards nothing, and rejects DNS queries at once.
GATEWAY=192.0.2.254
# The MTU of Tailscale's interface, and the smallest that IPv6 allows.
UNDERLAY_MTU=1280
# The units that would change the shared kernel, or use CPU time.
MASKED_UNITS=(
    systemd-sysctl.service systemd-binfmt.service systemd-timesyncd.service systemd-modules-load.service
    sys-kernel-{config,debug,tracing}.mount sys-fs-fuse-connections.mount systemd-pstore.service kmod-static-nodes.service
    console-getty.service getty-static.service apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer
    e2scrub_all.timer e2scrub_reap.service fstrim.timer
)
CGROUPS=$(findmnt --types cgroup2 --noheadings --first-only --output TARGET || true)

# boot_machines NAME...
boot_machines() {
    local suite first second name
    suite=$(debian_suite)
    first=$(ensure_root one "$suite" ufw)
    second=$(ensure_root two "$NEWEST_SUITE" network-manager firewalld)
    create_switch
    for name in "$@"; do
        if [[ $name == two ]]; then start_machine "$name" "$second"; else start_machine "$name" "$first"; fi
    done
    for name in "$@"; do
        wait_until "$name has booted" has_booted "$name"
    done
}

create_switch() {
    [[ -n $CGROUPS ]] || die "needs a mounted cgroup2 file system"
    create_namespace switch
    in_network switch ip -batch - <<EOF
link add switch type bridge
address add $GATEWAY/24 dev switch
link set switch up
EOF
    ssh-keygen -q -t ed25519 -N '' -f "$work/key"
}

# create_namespace NAME: creates a network namespace that does not forward packets, whatever this machine does.
create_namespace() {
    touch "$work/$1.net"
    unshare --net="$work/$1.net" sysctl -q net.ipv4.ip_forward=0
}

# in_network NAME COMMAND...
in_network() {
    nsenter --net="$work/$1.net" "${@:2}"
}

# start_machine NAME ROOT: boots an overlay of a root directory. NetworkManager configures eth0 if the root has it, and
# systemd-networkd otherwise.
start_machine() {
    local name=$1 root=$work/$1 cgroup=$CGROUPS/${work##*/}/$1
    mount_root "$2" "$root"
    configure_system "$name" "$root"
    configure_network "$name" "$root"
    connect_to_switch "$name"
    mkdir -p "$cgroup"
    (
        echo "$BASHPID" >"$cgroup/cgroup.procs"
        exec setsid nsenter --net="$work/$name.net" unshare --pid --fork --kill-child --mount --uts --ipc --cgroup \
            tests/systems/boot.sh "$root"
    ) </dev/null >"$work/$name.log" 2>&1 &
    disown
    echo $! >"$work/$name.pid"
}

# mount_root CACHED_ROOT ROOT
mount_root() {
    mkdir -p "$2" "$2".{upper,work,docker}
    mount -t overlay -o "lowerdir=$1,upperdir=$2.upper,workdir=$2.work" overlay "$2"
    # Docker's own overlays cannot be stored in an overlay.
    mount --bind --mkdir "$2.docker" "$2/var/lib/docker"
}

# configure_system NAME ROOT: sets the names, and adds the user ops, who may use sudo.
configure_system() {
    local root=$2 name unit
    echo "$1" >"$root/etc/hostname"
    : >"$root/etc/machine-id"
    echo "nameserver $GATEWAY" >"$root/etc/resolv.conf"
    printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"
    for name in "${!ADDRESS[@]}"; do
        echo "${ADDRESS[$name]} $name" >>"$root/etc/hosts"
        echo "$name $(<"$work/key.pub")" >>"$root/etc/ssh/ssh_known_hosts"
    done
    for unit in "${MASKED_UNITS[@]}"; do
        ln -sfn /dev/null "$root/etc/systemd/system/$unit"
    done
    # The other devices belong to this machine.
    install -D -m 644 /dev/stdin "$root/etc/systemd/system/systemd-udev-trigger.service.d/links.conf" \
        <<<$'[Service]\nExecStart=\nExecStart=udevadm trigger --action=add --subsystem-match=net'
    chroot "$root" systemctl --quiet disable firewalld.service 2>/dev/null || true

    chroot "$root" useradd --create-home --shell /bin/bash ops
    echo 'ops ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/ops"
    install -m 600 "$work/key" "$work/key.pub" "$root/etc/ssh/"
    echo 'HostKey /etc/ssh/key' >"$root/etc/ssh/sshd_config.d/key.conf"
    install -D -m 600 "$work/key.pub" "$root/home/ops/.ssh/authorized_keys"
    install -m 600 "$work/key" "$root/home/ops/.ssh/id_ed25519"
    chroot "$root" chown -R ops: /home/ops
}

# configure_network NAME ROOT
configure_network() {
    local address=${ADDRESS[$1]}/24 root=$2
    if [[ -d $root/etc/NetworkManager ]]; then
        install -m 600 /dev/stdin "$root/etc/NetworkManager/system-connections/eth0.nmconnection" <<EOF
[connection]
id=eth0
type=ethernet
interface-name=eth0
[ipv4]
method=manual
address1=$address,$GATEWAY
dns=$GATEWAY
[ipv6]
method=link-local
EOF
    else
        printf '[Match]\nName=eth0\n[Network]\nAddress=%s\nGateway=%s\n' "$address" "$GATEWAY" \
            >"$root/etc/systemd/network/eth0.network"
        chroot "$root" systemctl --quiet enable systemd-networkd.service
    fi
}

# connect_to_switch NAME
connect_to_switch() {
    # A veth passes a packet of several segments whole, whatever its MTU is, unless gso_max_segs forbids that.
    local limits="mtu $UNDERLAY_MTU gso_max_segs 1"
    create_namespace "$1"
    in_network switch ip -batch - <<EOF
link add $1 $limits type veth peer name eth0 $limits netns $work/$1.net
link set $1 master switch up
EOF
}

# on NAME COMMAND...: runs a command as root on a machine.
on() {
    local init
    init=$(pgrep --parent "$(<"$work/$1.pid")") || return
    nsenter --target "$init" --all env -i HOME=/root PATH=/usr/sbin:/usr/bin "${@:2}"
}

has_booted() {
    [[ $(on "$1" systemctl is-system-running) =~ ^(running|degraded)$ ]] && on "$1" ip route get "$GATEWAY"
}

# The EXIT trap: prints the nodes' logs after a failure, and cleans up.
stop() {
    local status=$? name
    trap '' INT TERM HUP
    set +e
    if ((status != 0 && status != 130)); then
        for name in "${NODES[@]}"; do
            [[ ! -e $work/$name.pid ]] || on "$name" journalctl --no-pager --lines 40 --unit fizz --unit docker >&2
        done
    fi
    stop_machines
    (exit "$status")
    finish
}

# Ends all processes of the machines, also those of an earlier run that was killed, and removes their cgroups.
stop_machines() {
    local cgroup directory
    for cgroup in "$CGROUPS"/fizz-systems.*; do
        directory=${work%/*}/${cgroup##*/}
        [[ -d $cgroup && ($directory == "$work" || ! -d $directory) ]] || continue
        echo 1 >"$cgroup/cgroup.kill"
        for _ in {1..300}; do
            grep -q 'populated 1' "$cgroup/cgroup.events" || break
            sleep 0.1
        done
        find "$cgroup" -depth -type d -delete
    done
}
