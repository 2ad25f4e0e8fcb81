//! The facts that `fizz doctor` evaluates about this machine's network: the mesh, the MTU, routes, forwarding and its
//! firewalls, and DNS.

use std::{
    fs, io,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use fizz_cluster::topology::RESOLVER;
use fizz_doctor::{
    BlockingChain, DnsFacts, DnsServerStatus, FactResult, ForwardingFacts, Holder, MeshMode,
    MtuFacts, RangeFacts, Resolver, Route, WireguardFacts, blocking_chains, legacy_blocking_chains,
    restricting_rules,
};
use fizz_network::{
    Namespace, NetworkError, dns,
    firewall::{self, FirewallError},
    host::{self, HostRoute},
    wireguard,
};
use fizz_runtime::is_installed;
use futures_util::future::join_all;
use ipnet::Ipv4Net;
use serde_json::Value;

use crate::{
    config::Config,
    host::{
        link_names::{ANY_CONTAINER_LINK, MESH, is_own_link},
        port_holders,
        privileges::{ONLY_ROOT, is_root},
    },
    mesh::{DnsStatus, MeshController, RESOLV_CONF, userspace},
};

/// Docker's configuration file, which may set its address pools.
const DOCKER_CONFIG: &str = "/etc/docker/daemon.json";

/// The files of the sysctls for forwarding IPv4 and IPv6.
pub(super) const FORWARDING_SYSCTLS: [&str; 2] =
    ["/proc/sys/net/ipv4/ip_forward", "/proc/sys/net/ipv6/conf/all/forwarding"];

/// Which implementations of WireGuard work on this machine.
pub(super) async fn wireguard_facts(config: &Config, mode: MeshMode) -> WireguardFacts {
    let not_checked =
        |reason: String| WireguardFacts { mode, kernel: Err(reason), userspace: Ok(()) };
    if mode == MeshMode::Disabled {
        return not_checked("the mesh is disabled".to_owned());
    }
    let host = match Namespace::current() {
        Ok(host) if is_root() => host,
        Ok(_) => return not_checked(ONLY_ROOT.to_owned()),
        Err(error) => return not_checked(error.to_string()),
    };
    let (kernel, process) = wireguard::probe(&userspace(config), &host).await;
    let to_text = |error: NetworkError| error.to_string();
    WireguardFacts {
        mode,
        kernel: Ok(kernel.map_err(to_text)),
        userspace: process.map_err(to_text),
    }
}

/// The result of a query to the kernel that only root may make.
async fn query_as_root<T>(query: impl Future<Output = Result<T, NetworkError>>) -> FactResult<T> {
    if is_root() {
        query.await.map_err(|error| error.to_string())
    } else {
        Err(ONLY_ROOT.to_owned())
    }
}

/// The configured MTU, and that of the link to the other nodes.
pub(super) async fn mtu_facts(config: &Config) -> MtuFacts {
    let advertised = config.cluster.advertise.map(|address| address.ip());
    let outbound_mtu = async { host::outbound_mtu(&Namespace::current()?, advertised).await };
    MtuFacts { outbound_mtu: query_as_root(outbound_mtu).await, configured_mtu: config.network.mtu }
}

/// The range of the containers' addresses, and the routes and address pools that may overlap with it.
pub(super) async fn range_facts(config: &Config) -> RangeFacts {
    let host_routes = async { host::routes(&Namespace::current()?, is_own_link).await };
    let routes = query_as_root(host_routes).await;
    RangeFacts {
        overlay: config.network.overlay,
        node_prefix: config.network.node_prefix,
        routes: routes.map(|routes| routes.into_iter().map(to_route).collect()),
        pools: address_pools(&fs::read_to_string(DOCKER_CONFIG).unwrap_or_default()),
    }
}

fn to_route(route: HostRoute) -> Route {
    Route { destination: route.destination, link: route.link, is_address: route.is_address }
}

/// Docker's address pools, if its configuration sets them. Its default pools do not overlap with the mesh's default.
fn address_pools(docker_config: &str) -> Vec<Ipv4Net> {
    let config: Value = serde_json::from_str(docker_config).unwrap_or_default();
    let pools = config["default-address-pools"].as_array();
    pools.into_iter().flatten().filter_map(|pool| pool["base"].as_str()?.parse().ok()).collect()
}

/// Whether the kernel forwards packets, and the firewalls' chains that prevent it.
pub(super) async fn forwarding_facts(has_mesh: bool) -> ForwardingFacts {
    let blocking_chains =
        if is_root() { find_blocking_chains().await } else { Err(ONLY_ROOT.to_owned()) };
    let [ipv4, ipv6] = FORWARDING_SYSCTLS.map(read_sysctl_flag);
    ForwardingFacts {
        has_mesh,
        ipv4: ipv4.map(|is_on| is_on.unwrap_or(false)),
        ipv6,
        blocking_chains,
        has_iptables: is_installed("iptables"),
        docker_user_rules: docker_user_rules().await,
    }
}

/// The rules in the chain `DOCKER-USER` that may block packets, each as a command line.
pub(super) async fn docker_user_rules() -> FactResult<Vec<String>> {
    if !is_root() {
        return Err(ONLY_ROOT.to_owned());
    }
    let outputs = firewall::iptables_rules().await.map_err(|error| error.to_string())?;
    let rules = outputs.iter().flat_map(|(program, printed)| {
        restricting_rules(printed).map(move |rule| format!("{program} {rule}"))
    });
    Ok(rules.collect())
}

/// Whether a boolean sysctl is on. `None` if the kernel does not have it.
pub(super) fn read_sysctl_flag(path: &str) -> FactResult<Option<bool>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text.trim() != "0")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// The chains that block the mesh's packets. The inner error means that the program `nft` cannot be run.
async fn find_blocking_chains() -> FactResult<Result<Vec<BlockingChain>, String>> {
    let links = [ANY_CONTAINER_LINK, MESH];
    let mut chains = match firewall::ruleset().await {
        Ok(json) => blocking_chains(&json, &links)?,
        Err(error @ FirewallError::Program { .. }) => return Ok(Err(error.to_string())),
        Err(error) => return Err(error.to_string()),
    };
    for (family, rules) in firewall::legacy_rules().await.map_err(|error| error.to_string())? {
        chains.extend(legacy_blocking_chains(family, &rules, &links));
    }
    Ok(Ok(chains))
}

/// The state of this node's DNS server, and of the host's resolvers.
pub(super) async fn dns_facts(mesh: Option<&MeshController>) -> DnsFacts {
    let mut facts = own_dns_facts(mesh).await;
    join_all(facts.resolvers.iter_mut().flatten().map(query_resolver)).await;
    if let DnsServerStatus::Running { other_program } = &mut facts.server
        && let Ok(Holder::Other(program)) =
            port_holders::holder("UDP", SocketAddr::new(RESOLVER.into(), dns::PORT))
    {
        *other_program = Some(program);
    }
    facts
}

/// What this node knows about DNS without looking at other programs. All resolvers count as responsive.
pub(super) async fn own_dns_facts(mesh: Option<&MeshController>) -> DnsFacts {
    let status = mesh.map(MeshController::dns_status).unwrap_or_default();
    let server = check_server(mesh.is_some(), &status).await;
    DnsFacts { resolvers: read_resolvers(&status), server }
}

fn read_resolvers(status: &DnsStatus) -> FactResult<Vec<Resolver>> {
    let looping =
        status.looping_resolvers.as_ref().map(|resolvers| resolvers.current()).unwrap_or_default();
    let addresses =
        dns::read_resolvers(Path::new(RESOLV_CONF)).map_err(|error| error.to_string())?;
    let resolvers = addresses.into_iter().map(|address| Resolver {
        address,
        is_own_server: status.addresses.contains(&address),
        is_looping: looping.contains(&address),
        is_responsive: true,
    });
    Ok(resolvers.collect())
}

/// Queries this node's own server as its containers do.
async fn check_server(has_mesh: bool, status: &DnsStatus) -> DnsServerStatus {
    if !has_mesh {
        return DnsServerStatus::Disabled;
    }
    if let Some(failure) = &status.failure {
        return DnsServerStatus::Failed(failure.clone());
    }
    if status.addresses.is_empty() {
        return DnsServerStatus::Starting;
    }
    match dns::check_server(IpAddr::V4(RESOLVER)).await {
        Ok(()) => DnsServerStatus::Running { other_program: None },
        Err(protocol) => DnsServerStatus::Unresponsive(protocol),
    }
}

/// Finds out whether one of the host's resolvers answers, unless the query would come back to this node.
async fn query_resolver(resolver: &mut Resolver) {
    if !resolver.is_own_server && !resolver.is_looping {
        resolver.is_responsive = dns::is_responsive(resolver.address).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dockers_ipv4_address_pools_are_read_from_its_configuration() {
        let text = r#"{"live-restore": true, "default-address-pools": [
            {"base": "10.100.0.0/14", "size": 24}, {"base": "fd00::/48", "size": 64}, {}]}"#;
        assert_eq!(address_pools(text), ["10.100.0.0/14".parse::<Ipv4Net>().unwrap()]);
        assert!(address_pools("").is_empty() && address_pools("[1]").is_empty());
    }
}
