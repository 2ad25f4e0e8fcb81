# shellcheck shell=bash
# From two fresh machines to a cluster that serves examples/shop. Sourced by tests/systems.sh.

test_setup() {
    step "from fresh machines to the shop" create_cluster_with_shop
    step "add the nodes again" add_nodes_again
    step "the unit lets the daemon raise a thread's priority" has_raised_thread
}

has_raised_thread() {
    local process
    process=$(on one systemctl show --value --property MainPID fizz)
    expect_equal "threads with a raised priority" 1 "$(on one sh -c "cut -d' ' -f19 /proc/$process/task/*/stat | grep -cx -- -10")"
}

create_cluster_with_shop() {
    local name
    step "add the first node" laptop fizz node add ops@one --package fizz.deb
    step "add the second node" add_awkward_node
    prints 'ssh://ops@one, ssh://ops@two' laptop fizz context ls
    step "create the base image" create_base_image
    step "deploy the shop" laptop env --chdir shop fizz up --wait
    request --data lamp http://one:8080/cgi-bin/items
    for name in "${NODES[@]}"; do
        prints lamp request "http://$name:8080/cgi-bin/items"
    done
}

# Its shell prints a banner, and apt is busy for the first seconds of the installation, as it is after a boot.
add_awkward_node() {
    local busy='until ls /var/tmp/fizz-*/install.sh; do sleep 0.2; done; sleep 8'
    on two sh -c 'sed -i "1i echo \"[1] Welcome\"" ~ops/.bashrc'
    on two systemd-run --quiet apt-get update -o "APT::Update::Pre-Invoke::=$busy"
    laptop fizz node add ops@two
}

# The examples use no registry, so the node that builds their images needs their base image.
create_base_image() {
    laptop scp -qr images one:
    laptop ssh one 'sudo apt-get -qq install busybox-static >/dev/null && sudo images/build.sh'
}

add_nodes_again() {
    local before
    before=$(cluster_state)
    prints 'is a member of cluster' laptop sh -c 'fizz node add ops@one --package fizz.deb 2>&1'
    prints 'is a member of cluster' laptop sh -c 'fizz node add ops@two 2>&1'
    expect_equal "daemons, containers or contexts" "$before" "$(cluster_state)"
}

cluster_state() {
    local name
    for name in "${NODES[@]}"; do on "$name" systemctl show --property MainPID fizz; done
    containers "${NODES[@]}"
    laptop fizz context ls
    laptop fizz nodes --output json | jq -c '.[] | [.name, .id]'
}
