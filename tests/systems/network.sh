# shellcheck shell=bash
# The mesh over a small MTU, beside systemd-networkd and NetworkManager. Sourced by tests/systems.sh.

# The checksum of the large file in probe/Dockerfile.
LARGE_SUM=$(seq 100000 | md5sum)
declare -A PUBLISHED_PORT=([one]=8001 [two]=8002)

test_network() {
    step "deploy the probes" laptop env --chdir probe fizz up --wait
    step "large transfers with an MTU of $UNDERLAY_MTU" check_all_traffic
    step "restart systemd-networkd and NetworkManager" restart_network_managers
}

check_all_traffic() {
    check_mesh && check_published_ports && check_proxy
}

# Each container finds the other one by name, and downloads the large file over IPv4 and IPv6. It also reaches a
# server outside the cluster.
check_mesh() {
    local pair type
    for pair in one:two two:one; do
        for type in A AAAA; do
            # shellcheck disable=SC2016
            prints "$LARGE_SUM" laptop fizz -p probe exec "${pair%:*}" sh -c '
                address=$(nslookup -type=$1 $2 | sed -n "/^Name:/{n;s/^Address: *//;s/.*:.*/[&]/;p}")
                [ -n "$address" ] && timeout 15 wget -q -O - "http://$address/large" | md5sum
            ' sh "$type" "${pair#*:}" || return
        done
        prints SSH- laptop fizz -p probe exec "${pair%:*}" sh -c "echo | timeout 15 nc ${ADDRESS[laptop]} 22" || return
    done
}

# The laptop reaches each container through each node.
check_published_ports() {
    local node target
    for node in "${NODES[@]}"; do
        for target in "${NODES[@]}"; do
            check_transfers "http://$node:${PUBLISHED_PORT[$target]}" || return
        done
    done
}

check_proxy() {
    local node target
    for node in "${NODES[@]}"; do
        for target in "${NODES[@]}"; do
            check_transfers "http://$node" --header "Host: $target.test" || return
        done
    done
}

# check_transfers URL CURL_ARGUMENT...: downloads the large file, and uploads it again.
check_transfers() {
    request "${@:2}" --output large "$1/large" &&
        prints "$LARGE_SUM" laptop sh -c 'md5sum <large' &&
        prints "$LARGE_SUM" request "${@:2}" --header Expect: --data-binary @large "$1/cgi-bin/sum"
}

# The daemons are stopped, so that they cannot restore what a network manager removes.
restart_network_managers() {
    local before name
    before=$(network_state)
    for name in "${NODES[@]}"; do on "$name" systemctl stop fizz; done
    on one systemctl restart systemd-networkd
    on one networkctl reconfigure eth0
    on one /lib/systemd/systemd-networkd-wait-online --interface eth0 --timeout "$WAIT_SECONDS_MAX"
    on two systemctl restart NetworkManager
    on two nm-online --quiet --wait-for-startup --timeout "$WAIT_SECONDS_MAX"
    on two nmcli connection up eth0
    expect_equal "links, addresses, routes or rules" "$before" "$(network_state)"

    for name in "${NODES[@]}"; do on "$name" systemctl start fizz; done
    wait_until "all traffic passes" check_all_traffic
    expect_equal "links that NetworkManager manages" eth0:connected \
        "$(on two nmcli --get-values DEVICE,STATE device | grep -vE 'unmanaged|externally')"
}

# Prints Fizz's links, addresses and routes, and the routing rules and forwarding settings of both nodes.
network_state() {
    local name
    for name in "${NODES[@]}"; do
        on "$name" sh -c '
            { ip -oneline link; ip -oneline address; ip -4 route show table all; ip -6 route show table all; } | grep -E " (fz|fizz)"
            ip -4 rule; ip -6 rule; sysctl --all --pattern "\.forwarding$"'
    done
}
