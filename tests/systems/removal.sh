# shellcheck shell=bash disable=SC2154
# A package over an installation by `fizz node add`, and the removal of Fizz. Sourced by tests/systems.sh.

test_removal() {
    laptop fizz -p shop down --volumes
    step "install the package over the binary" install_package_on_two
    step "leave, and remove the package" leave_and_purge_two
    step "install again after a purge" reinstall_one
}

# install_package NODE
install_package() {
    cp "$work/laptop/home/ops/fizz.deb" "$work/$1/var/tmp/fizz.deb"
    on "$1" env DEBIAN_FRONTEND=noninteractive apt-get -qq install /var/tmp/fizz.deb >/dev/null
}

install_package_on_two() {
    local daemon=(on two systemctl show --value --property MainPID fizz) process before
    process=$("${daemon[@]}")
    before=$(containers two | grep probe)
    install_package two
    [[ $("${daemon[@]}") != "$process" ]] || die "the package has not restarted the daemon"
    wait_until "all traffic passes" check_all_traffic
    expect_equal "containers after the installation" "$before" "$(containers two | grep probe)"
}

leave_and_purge_two() {
    # Its constraint would keep the node from being drained.
    laptop fizz -p probe down two
    on two fizz leave
    wait_until "two runs no container" has_no_container two
    on two apt-get -qq purge fizz >/dev/null
    expect_equal "leftovers" "" "$(leftovers two)"
}

# has_no_container NODE
has_no_container() {
    [[ -z $(containers "$1") ]]
}

# leftovers NODE: prints the firewall rules, links and images of Fizz.
leftovers() {
    {
        on "$1" iptables-save
        on "$1" nft list tables
        on "$1" ip -brief link
        on "$1" curl --silent --unix-socket /run/docker.sock http://docker/images/json | jq -r '.[].RepoTags[]?'
    } | grep -E 'fizz[-. ]|fizz$|\bfz[0-9a-f+]' || true
}

reinstall_one() {
    on one apt-get -qq purge fizz >/dev/null
    install_package one
    wait_until "the doctor lists the old containers" prints "docker rm -f " on one sh -c 'fizz doctor || true'
}
