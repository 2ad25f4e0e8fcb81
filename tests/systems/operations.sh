# shellcheck shell=bash disable=SC2154
# Operations that need the daemon's privileges, under its systemd unit. Sourced by tests/systems.sh.

ITEMS=http://one:8080/cgi-bin/items

test_operations() {
    local name order=(one two)
    ! runs_database one || order=(two one)
    for name in "${order[@]}"; do
        step "move the volume to $name" move_volume "$name"
        step "back up and restore the volume on $name" back_up_and_restore "$name"
    done
    step "upgrade the cluster" upgrade_cluster
}

# runs_database NODE
runs_database() {
    [[ $(containers "$1") == */shop-db-1* ]]
}

# move_volume NODE
move_volume() {
    request --data "moved-to-$1" "$ITEMS" >/dev/null
    laptop fizz volume mv shop_data "$1"
    runs_database "$1" || die "the database does not run on $1"
    wait_until "the shop has its data" prints "moved-to-$1" request "$ITEMS"
}

# back_up_and_restore NODE
back_up_and_restore() {
    local fizz=(laptop env RESTIC_PASSWORD=secret fizz) before
    before=$(items)
    "${fizz[@]}" volume backup shop_data --repo "/var/backups/shop-$1"
    prints mistake request --data mistake "$ITEMS"
    "${fizz[@]}" -p shop stop db
    "${fizz[@]}" volume restore shop_data --repo "/var/backups/shop-$1"
    "${fizz[@]}" -p shop start db
    wait_until "the shop responds" request "$ITEMS"
    expect_equal "items after the restore" "$before" "$(items)"
}

items() {
    request "$ITEMS" | tail -n +2
}

upgrade_cluster() {
    local before name
    # The installed binary with another digest.
    { cat "$work/one/usr/bin/fizz" && echo newer; } | install /dev/stdin "$work/laptop/home/ops/fizz-newer"
    before=$(containers "${NODES[@]}")
    laptop fizz cluster upgrade --file fizz-newer
    wait_until "the upgrade is done" prints "done" upgrade_state
    for name in "${NODES[@]}"; do
        expect_newer_daemon "$name"
        on "$name" systemctl restart fizz
        expect_newer_daemon "$name"
    done
    wait_until "all traffic passes" check_all_traffic
    expect_equal "containers after the upgrade" "$before" "$(containers "${NODES[@]}")"
}

upgrade_state() {
    laptop fizz cluster upgrade status --output json | jq -r .state
}

# expect_newer_daemon NODE: the main process of the unit runs the new binary, and systemd never had to restart it.
expect_newer_daemon() {
    local process
    process=$(on "$1" systemctl show --value --property MainPID fizz)
    expect_equal "binary on $1" "$(md5sum <"$work/laptop/home/ops/fizz-newer")" "$(on "$1" cat "/proc/$process/exe" | md5sum)"
    expect_equal "restarts on $1" 0 "$(on "$1" systemctl show --value --property NRestarts fizz)"
}
