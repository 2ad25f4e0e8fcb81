# shellcheck shell=bash disable=SC2154
# ufw on the first node and firewalld on the second, with the commands of docs/guide/ingress.md. Sourced by
# tests/systems.sh.

test_firewalls() {
    step "enable ufw and firewalld" enable_firewalls
    step "published ports bypass the firewalls, and the proxy does not" check_closed_firewalls
    step "open the proxy's ports, and reload the firewalls" open_proxy_ports
}

enable_firewalls() {
    on one ufw default deny incoming
    on one ufw allow 22/tcp
    on one ufw allow 7780
    on one ufw allow 7781/udp
    on one ufw --force enable
    on two firewall-offline-cmd --add-port=7780/tcp --add-port=7780-7781/udp
    on two systemctl enable --now firewalld
    wait_until "firewalld runs" on two firewall-cmd --state
}

check_closed_firewalls() {
    local node
    wait_until "containers reach each other" check_mesh
    check_published_ports
    for node in "${NODES[@]}"; do
        is_blocked "http://$node:80" || die "the firewall of $node does not block port 80"
        is_blocked "https://$node:443" || die "the firewall of $node does not block port 443"
        # This service allows only the switch's address.
        is_blocked "http://$node:8003" || die "x-fizz.ingress.allow does not block the laptop on $node"
        prints small in_network switch curl --silent --max-time 30 "http://${ADDRESS[$node]}:8003"
    done
    ! reaches_own_proxy one || die "ufw lets a container connect to a closed port of its node"
    reaches_own_proxy two || die "firewalld does not trust the containers' links"

    on one ufw insert 1 deny "${PUBLISHED_PORT[one]}"
    on one ufw route deny from "${ADDRESS[laptop]}"
    on one iptables --insert DOCKER-USER --source "${ADDRESS[laptop]}" --jump DROP
    on two firewall-cmd --add-rich-rule="rule port port=${PUBLISHED_PORT[two]} protocol=tcp drop"
    check_published_ports
    on one iptables --delete DOCKER-USER --source "${ADDRESS[laptop]}" --jump DROP
}

# reaches_own_proxy NODE: whether a container can connect to port 80 of its node.
reaches_own_proxy() {
    laptop fizz -p probe exec "$1" timeout 5 wget -q -O /dev/null --header "Host: $1.test" "http://${ADDRESS[$1]}/"
}

open_proxy_ports() {
    local node
    on one ufw allow 80,443/tcp
    on one ufw reload
    on two firewall-cmd --permanent --add-service=http --add-service=https
    on two firewall-cmd --reload
    wait_until "all traffic passes after the reload" check_all_traffic
    for node in "${NODES[@]}"; do
        ! is_blocked "https://$node:443" || die "port 443 of $node is still blocked"
        reaches_own_proxy "$node"
    done
    on one systemctl restart ufw
    on two systemctl restart firewalld
    wait_until "all traffic passes after the restart" check_all_traffic
    laptop fizz doctor --all >"$work/doctor" || { cat "$work/doctor" && die "a check of \`fizz doctor\` failed"; }
}
