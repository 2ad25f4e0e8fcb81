//! Checks the fixed IP addresses of services: each must be in a subnet of its network, and belong to only one service.

use std::{collections::BTreeMap, net::IpAddr};

use ipnet::IpNet;

use super::{
    problem::Problems,
    tree::{Node, PathRef},
    tree_query,
};

/// Reports addresses that are outside the subnets of their network or used twice. `scale` overrides the numbers of
/// replicas in the model.
pub(super) fn check(model: &Node, scale: &BTreeMap<String, u32>, problems: &mut Problems) {
    let mut owners: BTreeMap<(&str, IpAddr), &str> = BTreeMap::new();
    let root = PathRef::default();
    let services = root.key("services");
    for (name, service) in tree_query::section(model, "services") {
        let attachments = service.get("networks").and_then(Node::as_map).into_iter().flatten();
        for (network, entry) in attachments {
            for key in ["ipv4_address", "ipv6_address"] {
                let Some(node) = entry.node.get(key) else { continue };
                let Some(address) = node.as_text().and_then(|text| text.parse().ok()) else {
                    continue;
                };
                let owner = if has_no_replicas(service, scale.get(name)) {
                    None
                } else {
                    owners.insert((network.as_str(), address), name)
                };
                let service = services.key(name);
                let networks = service.key("networks");
                let attachment_path = networks.key(network);
                if let Some(owner) = owner {
                    // This is only a warning, as the user may start just one of the two services.
                    let message = format!(
                        "service `{owner}` also uses {address} on network `{network}`, so only one of them can run; \
                         choose another address"
                    );
                    problems.warn(node.position, &attachment_path.key(key), message);
                }
                if let Some(message) = address_problem(model, network, address) {
                    problems.error(node.position, &attachment_path.key(key), message);
                }
            }
        }
    }
}

/// Whether a service has 0 replicas. Another service can then use its address, as in a blue-green deployment.
fn has_no_replicas(service: &Node, scale: Option<&u32>) -> bool {
    if let Some(replicas) = scale {
        return *replicas == 0;
    }
    let replicas = service.get("deploy").and_then(|node| node.get("replicas"));
    [service.get("scale"), replicas].into_iter().flatten().any(|count| count.as_text() == Some("0"))
}

/// The error message for an address that is in none of the network's subnets. `None` if it is in one, or if the network
/// has no subnets of its family.
fn address_problem(model: &Node, network: &str, address: IpAddr) -> Option<String> {
    let subnets = subnets(model, network);
    let mut same_family =
        subnets.iter().filter(|network| network.addr().is_ipv4() == address.is_ipv4());
    if same_family.clone().next().is_none() || same_family.any(|network| network.contains(&address))
    {
        return None;
    }
    let subnets: Vec<String> = subnets.iter().map(ToString::to_string).collect();
    Some(format!(
        "{address} is not in any subnet of network `{network}`; choose an address in {}",
        subnets.join(" or ")
    ))
}

/// The subnets of a network in the model.
fn subnets(model: &Node, network: &str) -> Vec<IpNet> {
    let ipam = model.get("networks").and_then(|node| node.get(network)?.get("ipam")?.get("config"));
    let pools = ipam.and_then(Node::as_list).unwrap_or_default().iter();
    pools.filter_map(|pool| pool.get("subnet")?.as_text()?.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::json::to_tree;

    #[test]
    fn an_address_must_be_in_its_network_and_unique() {
        let web = |address: &str| json!({"networks": {"n": {"ipv4_address": address}}});
        let model = json!({
            "services": {
                "a": web("10.9.0.7"), "b": web("10.9.0.7"), "c": web("10.8.0.1"), "d": web("10.9.0.8"),
                "blue": {"scale": 0, "networks": {"n": {"ipv4_address": "10.9.0.7"}}},
                "green": {"deploy": {"replicas": 0}, "networks": {"n": {"ipv4_address": "10.9.0.7"}}},
                "e": {"networks": {"n": {"ipv6_address": "fd00::1"}, "free": {"ipv4_address": "10.8.0.1"}}},
            },
            "networks": {"n": {"ipam": {"config": [{"subnet": "10.9.0.0/24"}]}}, "free": {}},
        });
        let check_with_scale = |scale: &[(&str, u32)]| -> Vec<String> {
            let scale = scale.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
            let mut problems = Problems::default();
            check(&to_tree(&model), &scale, &mut problems);
            problems.sorted().iter().map(|problem| problems.format_line(problem)).collect()
        };
        assert_eq!(check_with_scale(&[("b", 0)]).len(), 1, "b has no replicas");
        assert_eq!(check_with_scale(&[("a", 0), ("b", 2)]).len(), 1, "a has no replicas");
        assert_eq!(
            check_with_scale(&[("a", 0), ("blue", 1)]).len(),
            2,
            "b and blue have the same address"
        );
        assert_eq!(
            check_with_scale(&[]),
            [
                "services.c.networks.n.ipv4_address: 10.8.0.1 is not in any subnet of network `n`; choose an address in 10.9.0.0/24",
                "services.b.networks.n.ipv4_address: service `a` also uses 10.9.0.7 on network `n`, so only one of them can run; choose another address",
            ]
        );
    }
}
