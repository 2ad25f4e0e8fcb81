//! Generates the nftables rules of a node from the cluster's network topology, without any I/O.
//!
//! The members' daemons talk to each other on ports that containers must not reach.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    net::{IpAddr, Ipv4Addr},
    ops::RangeInclusive,
    sync::Arc,
};

use fizz_cluster::topology::{
    self, AddressLayout, Isolation, Pool, PublishedPort, zone::NetworkName,
};
use fizz_model::NodeId;
use ipnet::IpNet;

use super::{
    bridged,
    element::Element,
    imports::{self, ImportRule},
    redirects::{self, RedirectRules},
    table::{IP_VERSIONS, Set, Table, address_in, elements},
};
use crate::dns;

/// The input of the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The address ranges of the cluster.
    pub plan: AddressLayout,
    /// This node.
    pub me: NodeId,
    /// The prefix of the names of the containers' links. No other link has it.
    pub link_prefix: &'static str,
    /// The name of the WireGuard device.
    pub mesh: String,
    /// The link that has this node's addresses as its containers' gateway.
    pub gateway_link: String,
    /// The bridges of the runtimes' own networks, which containers of the mesh must not reach.
    pub bridges: BTreeSet<String>,
    /// This node's gateway address, which is also its source address towards containers of other nodes.
    pub gateway: Option<Ipv4Addr>,
    /// The ports of the traffic between members, which containers must not reach.
    pub member_ports: BTreeSet<u16>,
    /// The addresses of the members for that traffic.
    pub member_addresses: BTreeSet<IpAddr>,
    /// All published UDP ports. Masqueraded datagrams never use them as source ports.
    pub published_udp: BTreeSet<u16>,
    /// The network isolation of containers.
    pub isolation: Isolation,
    /// The published ports that the firewall forwards, with their backends.
    pub published: BTreeMap<PublishedPort, Pool>,
    /// The link of each of this node's containers.
    pub links: BTreeMap<Ipv4Addr, String>,
    /// The imports on this node, if it is a gateway to other clusters.
    pub imports: Vec<ImportRule>,
}

/// The seed of the hash that chooses a backend by the client's address, the same on all nodes.
const SEED: u32 = 0x4669_7a7a;

/// Ports above the kernel's default ephemeral range (ip-sysctl, `ip_local_port_range`).
const NON_EPHEMERAL_PORTS: RangeInclusive<u16> = 61_000..=u16::MAX;

/// The networks to which a container is connected.
type NetworkSet = BTreeSet<NetworkName>;

/// The chain that drops the first packets of connections to these addresses, before published ports are translated.
fn deferral(addresses: &[IpAddr]) -> String {
    if addresses.is_empty() {
        return String::new();
    }
    let mut rules = String::new();
    for address in addresses {
        let family = if address.is_ipv4() { "ip" } else { "ip6" };
        let _ = writeln!(rules, "    {family} daddr {address} ct state new drop");
    }
    format!(
        r"  chain handover {{
    type filter hook prerouting priority mangle; policy accept;
{rules}  }}
"
    )
}

impl Rules {
    /// The ruleset in the syntax of nft(8).
    #[must_use]
    pub fn text(&self) -> String {
        self.table(&[]).replacement()
    }

    /// The table with these rules, which also drops the first packets of connections to the `deferred` addresses. Clients
    /// send them again.
    #[must_use]
    #[doc(hidden)]
    pub fn table(&self, deferred: &[IpAddr]) -> Table {
        let redirects = RedirectRules::new(&self.plan, &self.any_container_link(), &self.mesh);
        let body = [
            self.source_filter(),
            self.isolation(),
            redirects::CHAIN.to_owned(),
            self.filters(&redirects),
            self.dns_redirect(),
            self.nat_chains(&redirects),
            deferral(deferred),
        ];
        let sets = IP_VERSIONS.into_iter().flat_map(|version| self.container_sets(version));
        let networks = self.isolation.networks.iter();
        let networks = networks.map(|(name, members)| (name.clone(), Arc::new(members.clone())));
        Table::new(self.plan, body.concat(), sets.collect(), networks.collect())
    }

    /// The sets and maps that list this node's containers, for one IP version.
    fn container_sets(&self, version: u8) -> [(String, Set); 4] {
        let address = |container: &Ipv4Addr| address_in(version, &self.plan, *container);
        let set = |name, element_type, elements| Set::named(name, version, element_type, elements);
        let Isolation { local_containers, internal_only, .. } = &self.isolation;
        let internal = internal_only.iter().map(|it| Element::Address(address(it)));
        let links = self.links.iter().map(|(it, link)| Element::OnLink(link.clone(), address(it)));
        let pairs = local_containers.keys().map(|it| Element::Pair(address(it), address(it)));
        let chains = self.isolation_chains();
        let verdicts = local_containers.iter().filter_map(|(it, network_set)| {
            Some(Element::Jump(address(it), format!("isolate{}", chains.get(network_set)?)))
        });
        [
            set("internal", "ADDRESS", internal.collect()),
            set("antispoof", "ifname . ADDRESS", links.collect()),
            set("hairpin", "ADDRESS . ADDRESS", pairs.collect()),
            set("local", "ADDRESS : verdict", verdicts.collect()),
        ]
    }

    /// Drops packets with a spoofed source address: a container may send only from its own addresses, and no host outside
    /// has an address of the cluster.
    fn source_filter(&self) -> String {
        let container_link = self.any_container_link();
        let mesh = &self.mesh;
        let gateway = &self.gateway_link;
        let v4 = self.plan.overlay();
        let v6 = self.plan.cluster_ipv6_prefix();
        format!(
            r#"  chain antispoof {{
    type filter hook prerouting priority raw; policy accept;
    iifname {{ "lo", "{gateway}", "{mesh}" }} return
    iifname != {container_link} ip saddr {v4} drop
    iifname != {container_link} ip6 saddr {v6} drop
    iifname != {container_link} return
    icmpv6 type {{ nd-router-advert, nd-redirect }} drop
    ip daddr 127.0.0.0/8 drop
    meta nfproto ipv4 iifname . ip saddr != @antispoof4 drop
    ip6 saddr fe80::/10 return
    meta nfproto ipv6 iifname . ip6 saddr != @antispoof6 drop
  }}
"#
        )
    }

    /// A pattern that matches the links of all containers.
    fn any_container_link(&self) -> String {
        format!("\"{}*\"", self.link_prefix)
    }

    /// The filter chains for forwarded packets and for packets to this node.
    fn filters(&self, redirects: &RedirectRules) -> String {
        let redirected = &redirects.filter;
        let container_link = self.any_container_link();
        let mesh = &self.mesh;
        let v4 = self.plan.overlay();
        let v6 = self.plan.cluster_ipv6_prefix();
        let ports = list(self.member_ports.iter());
        let bridges = elements(self.bridges.iter().map(|bridge| format!("\"{bridge}\"")));
        let members4 = self.member_elements(true);
        let members6 = self.member_elements(false);
        let refuse_imports = imports::refusal(&self.imports);
        let accept_imports = imports::acceptance();
        let (accept_bridged, _) = bridged::rules(&self.isolation.bridged_connections, self.gateway);
        format!(
            r#"  set bridges {{ type ifname; {bridges} }}
  set members4 {{ type ipv4_addr; {members4} }}
  set members6 {{ type ipv6_addr; {members6} }}
  chain forward {{
    type filter hook forward priority filter; policy accept;
    oifname != {container_link} oifname != "{mesh}" iifname != {container_link} iifname != "{mesh}" return
    ct state established,related accept
{refuse_imports}{accept_bridged}{redirected}    oifname {container_link} ct status dnat accept
    oifname {container_link} ip daddr vmap @local4
    oifname {container_link} ip6 daddr vmap @local6
    oifname {container_link} drop
    oifname "{mesh}" iifname {container_link} accept
    oifname "{mesh}" ct status dnat accept
    iifname "{mesh}" oifname "{mesh}" ip saddr {v4} ip daddr {v4} accept
    iifname "{mesh}" oifname "{mesh}" ip6 saddr {v6} ip6 daddr {v6} accept
    oifname "{mesh}" drop
    ip daddr {v4} drop
    ip6 daddr {v6} drop
    ip saddr @internal4 drop
    ip6 saddr @internal6 drop
    iifname {container_link} ip daddr @members4 meta l4proto {{ tcp, udp }} th dport {ports} drop
    iifname {container_link} ip6 daddr @members6 meta l4proto {{ tcp, udp }} th dport {ports} drop
    iifname {container_link} ct status dnat accept
    oifname @bridges drop
    iifname {container_link} accept
    drop
  }}
  chain input {{
    type filter hook input priority filter; policy accept;
    iifname != {container_link} iifname != "{mesh}" return
    iifname "{mesh}" ip6 saddr {v6} ip6 saddr != @containers6 accept
    ct state established,related accept
    meta l4proto {{ icmp, icmpv6 }} accept
{accept_imports}    iifname "{mesh}" drop
    udp dport {ports} drop
    tcp dport {ports} drop
  }}
  chain output {{
    type filter hook output priority filter; policy accept;
{refuse_imports}    oifname {container_link} icmp type redirect drop
    oifname {container_link} icmpv6 type nd-redirect drop
    oifname "{mesh}" icmp type redirect drop
    oifname "{mesh}" icmpv6 type nd-redirect drop
  }}
  chain mss {{
    type filter hook forward priority mangle; policy accept;
    oifname "{mesh}" tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu
  }}
"#
        )
    }

    /// The elements of the set of members' addresses of one family.
    fn member_elements(&self, is_v4: bool) -> String {
        elements(
            self.member_addresses
                .iter()
                .filter(|address| address.is_ipv4() == is_v4)
                .map(ToString::to_string),
        )
    }

    /// Redirects DNS queries that arrive at port 53 of this node's own addresses to the port on which its DNS server
    /// listens. Queries are rewritten after all input filters, and answers before connection tracking, so that other
    /// firewalls see port 53.
    fn dns_redirect(&self) -> String {
        let port = dns::PORT;
        let listen_port = dns::LISTEN_PORT;
        let v4 = format!("{{ {}, {} }}", self.plan.overlay(), topology::RESOLVER);
        let local_addresses = [("ip", v4), ("ip6", self.plan.cluster_ipv6_prefix().to_string())];
        let mut dns_queries = String::new();
        let mut dns_answers = String::new();
        for protocol in ["udp", "tcp"] {
            for (family, address) in &local_addresses {
                let _ = writeln!(
                    dns_queries,
                    "    {protocol} dport {port} {family} daddr {address} {protocol} dport set {listen_port}"
                );
                let _ = writeln!(
                    dns_answers,
                    "    {protocol} sport {listen_port} {family} saddr {address} {protocol} sport set {port}"
                );
            }
        }
        format!(
            r#"  chain dns_queries {{
    type filter hook input priority 300; policy accept;
{dns_queries}  }}
  chain dns_answers {{
    type filter hook output priority raw; policy accept;
{dns_answers}  }}
"#
        )
    }

    /// The NAT chains: published ports, static addresses, and masquerading for containers. `nat_output` is for connections
    /// of this host, and `bridge_masquerade` for datagrams from the runtimes' own bridges. The sets `hairpin4` and
    /// `hairpin6` are for containers that connect to themselves by a published port.
    fn nat_chains(&self, redirects: &RedirectRules) -> String {
        let RedirectRules { translation, keep_source, .. } = redirects;
        let published = self.published();
        let static_addresses = self.static_addresses();
        let udp_ports = elements(self.published_udp.iter().map(ToString::to_string));
        let (imports_for_others, imports_for_host) = imports::redirections(&self.imports);
        let masquerade_ports = self.masquerade_ports();
        let (_, snat_bridged) = bridged::rules(&self.isolation.bridged_connections, self.gateway);
        let container_link = self.any_container_link();
        let mesh = &self.mesh;
        let v4 = self.plan.overlay();
        let v6 = self.plan.cluster_ipv6_prefix();
        // Packets that must be answered through this node get its gateway address as their source.
        let snat_rules = self.gateway.map_or_else(String::new, |address| {
            let gateway_v6 = self.plan.v6(address);
            format!(
                r#"    oifname "{mesh}" ip saddr != {v4} snat ip to {address}
    oifname "{mesh}" ct status dnat snat ip to {address}
    oifname "{mesh}" ct status dnat snat ip6 to {gateway_v6}
    oifname {container_link} ip saddr 127.0.0.0/8 snat ip to {address}
    oifname {container_link} ct status dnat ip saddr . ip daddr @hairpin4 snat ip to {address}
    oifname {container_link} ct status dnat ip6 saddr . ip6 daddr @hairpin6 snat ip6 to {gateway_v6}
"#
            )
        });
        format!(
            r#"{published}  set udp_ports {{ type inet_service; {udp_ports} }}
  chain prerouting {{
    type nat hook prerouting priority dstnat; policy accept;
{static_addresses}{imports_for_others}{translation}    fib daddr type local jump ports
  }}
  chain nat_output {{
    type nat hook output priority -100; policy accept;
{imports_for_host}    fib daddr type local jump ports
  }}
  chain bridge_masquerade {{
    type nat hook postrouting priority srcnat - 1; policy accept;
{snat_bridged}    iifname @bridges oifname != @bridges oifname != {container_link} oifname != "{mesh}" udp sport @udp_ports masquerade to :{masquerade_ports}
  }}
  chain postrouting {{
    type nat hook postrouting priority srcnat; policy accept;
{keep_source}{snat_rules}    oifname {container_link} return
    oifname {{ "{mesh}", "lo" }} return
    ip saddr {v4} udp sport @udp_ports masquerade to :{masquerade_ports}
    ip6 saddr {v6} udp sport @udp_ports masquerade to :{masquerade_ports}
    ip saddr {v4} masquerade
    ip6 saddr {v6} masquerade
  }}
"#
        )
    }

    /// The source ports for masqueraded datagrams: the largest range without a published port. So an answer to such a
    /// datagram is never mistaken for a client's packet to a published port.
    fn masquerade_ports(&self) -> String {
        let first = u32::from(*NON_EPHEMERAL_PORTS.start());
        let last = u32::from(*NON_EPHEMERAL_PORTS.end());
        let published = self.published_udp.range(NON_EPHEMERAL_PORTS).map(|port| u32::from(*port));
        let bounds: Vec<u32> = [first - 1].into_iter().chain(published).chain([last + 1]).collect();
        let gaps = bounds.windows(2).map(|window| (window[0] + 1, window[1] - 1));
        let widest = gaps.filter(|gap| gap.0 <= gap.1).max_by_key(|gap| gap.1 - gap.0);
        let (from, to) = widest.unwrap_or((first, last));
        format!("{from}-{to}")
    }

    /// The combinations of networks that local containers have, each with the number of its chain.
    fn isolation_chains(&self) -> BTreeMap<&NetworkSet, usize> {
        let network_sets: BTreeSet<_> = self.isolation.local_containers.values().collect();
        network_sets.into_iter().zip(0..).collect()
    }

    /// For each of these combinations, a chain that accepts packets from the containers of its networks and from the nodes.
    fn isolation(&self) -> String {
        let mut text = self.gateways();
        let network_indexes: BTreeMap<&NetworkName, usize> =
            self.isolation.networks.keys().enumerate().map(|(index, name)| (name, index)).collect();
        for (network_set, index) in self.isolation_chains() {
            let mut accept_rules = String::new();
            for network_index in
                network_set.iter().filter_map(|network| network_indexes.get(network))
            {
                let _ = writeln!(accept_rules, "    ip saddr @net{network_index}_4 accept");
                let _ = writeln!(accept_rules, "    ip6 saddr @net{network_index}_6 accept");
            }
            let _ = write!(
                text,
                "  chain isolate{index} {{\n{accept_rules}    ip saddr @nodes4 accept\n    ip6 saddr @nodes6 accept\n    drop\n  }}\n"
            );
        }
        let containers = self.plan.v6_block(self.plan.overlay());
        let _ = writeln!(
            text,
            "  set containers6 {{ type ipv6_addr; flags interval; elements = {{ {containers} }}; }}"
        );
        text
    }

    /// The sets with the nodes' addresses: the gateways of their containers, and for IPv6 also the nodes' addresses in the
    /// mesh, which are the source of what a node itself sends into the mesh.
    fn gateways(&self) -> String {
        let Isolation { gateways, node_addresses, .. } = &self.isolation;
        let v4_elements = elements(gateways.iter().map(ToString::to_string));
        let v6_gateways = gateways.iter().map(|node| self.plan.v6(*node));
        let v6_elements = elements(
            v6_gateways.chain(node_addresses.iter().copied()).map(|address| address.to_string()),
        );
        format!(
            "  set nodes4 {{ type ipv4_addr; {v4_elements} }}\n  set nodes6 {{ type ipv6_addr; {v6_elements} }}\n"
        )
    }

    /// Rules that translate static addresses from Compose files to the containers' own, for containers of the same network.
    fn static_addresses(&self) -> String {
        let mut text = String::new();
        for (index, network) in self.isolation.networks.keys().enumerate() {
            let static_addresses = self.isolation.static_addresses.get(network);
            let mut v4_elements = vec![];
            let mut v6_elements = vec![];
            for (address, container) in static_addresses.into_iter().flatten() {
                match address {
                    IpAddr::V4(v4) => v4_elements.push(format!("{v4} : {container}")),
                    IpAddr::V6(v6) => {
                        v6_elements.push(format!("{v6} : {}", self.plan.v6(*container)))
                    }
                }
            }
            for (family, version, entries) in [("ip", 4, v4_elements), ("ip6", 6, v6_elements)] {
                if !entries.is_empty() {
                    let _ = writeln!(
                        text,
                        "    iifname {} {family} saddr @net{index}_{version} dnat {family} to {family} daddr map {{ {} }}",
                        self.any_container_link(),
                        entries.join(", "),
                    );
                }
            }
        }
        text
    }

    /// A chain for each published port, and the verdict maps (nft(8)) by which a packet's chain is found in one lookup. DNS
    /// queries go to the node itself, even if a service publishes their port.
    fn published(&self) -> String {
        let mut chains = String::new();
        let mut any_address4 = vec![];
        let mut any_address6 = vec![];
        let mut ports4 = vec![];
        let mut ports6 = vec![];
        let active = self.published.iter().filter(|pair| !pair.1.active.is_empty());
        for (index, (port, pool)) in active.enumerate() {
            let verdict = format!("{} . {} : jump port{index}", port.protocol.name(), port.port);
            match port.host_ip.filter(|address| !address.is_unspecified()) {
                None => {
                    any_address4.extend(port.has_family(false).then(|| verdict.clone()));
                    any_address6.extend(port.has_family(true).then_some(verdict));
                }
                Some(IpAddr::V4(v4)) => ports4.push(format!("{v4} . {verdict}")),
                Some(IpAddr::V6(v6)) => ports6.push(format!("{v6} . {verdict}")),
            }
            let _ = write!(chains, "  chain port{index} {{\n{}  }}\n", self.port_chain(port, pool));
        }
        let [any_address4, any_address6, ports4, ports6] =
            [any_address4, any_address6, ports4, ports6]
                .map(|entries: Vec<String>| elements(entries.into_iter()));
        let v4 = self.plan.overlay();
        let v6 = self.plan.cluster_ipv6_prefix();
        let dns_port = dns::PORT;
        let resolver = topology::RESOLVER;
        format!(
            r#"{chains}  map any_address4 {{ type inet_proto . inet_service : verdict; {any_address4} }}
  map any_address6 {{ type inet_proto . inet_service : verdict; {any_address6} }}
  map ports4 {{ type ipv4_addr . inet_proto . inet_service : verdict; {ports4} }}
  map ports6 {{ type ipv6_addr . inet_proto . inet_service : verdict; {ports6} }}
  chain ports {{
    ip daddr {{ {v4}, {resolver} }} meta l4proto {{ tcp, udp }} th dport {dns_port} return
    ip6 daddr {v6} meta l4proto {{ tcp, udp }} th dport {dns_port} return
    ip daddr . meta l4proto . th dport vmap @ports4
    ip6 daddr . meta l4proto . th dport vmap @ports6
    meta nfproto ipv4 meta l4proto . th dport vmap @any_address4
    meta nfproto ipv6 meta l4proto . th dport vmap @any_address6
  }}
"#
        )
    }

    /// The chain of one published port: its source ranges and its backends, for each address family.
    fn port_chain(&self, port: &PublishedPort, pool: &Pool) -> String {
        let mut text = String::new();
        let protocol = port.protocol.name();
        let active = pool.active_backends(self.me);
        for (family, version, ipv6) in [("ip", "ipv4", false), ("ip6", "ipv6", true)] {
            let ranges =
                pool.source_ranges.iter().filter(|network| network.addr().is_ipv6() == ipv6);
            let source_match = match (pool.source_ranges.is_empty(), list(ranges)) {
                (true, _) => String::new(),
                // All source ranges are of the other family.
                (false, none) if none == list(std::iter::empty::<IpNet>()) => continue,
                (false, ranges) => format!("{family} saddr {ranges} "),
            };
            let backends = active.iter().filter(|backend| backend.ipv6 || !ipv6).enumerate();
            let targets = backends.map(|(position, backend)| {
                let address = if ipv6 {
                    self.plan.v6(backend.address).into()
                } else {
                    IpAddr::V4(backend.address)
                };
                format!("{position} : {address} . {}", backend.port)
            });
            let targets: Vec<String> = targets.collect();
            let action = match targets.len() {
                // Without backends, the kernel rejects the connection.
                0 => "return".to_owned(),
                target_count if pool.affinity => {
                    format!(
                        "dnat {family} to jhash {family} saddr mod {target_count} seed {SEED:#x} map "
                    )
                }
                target_count => format!("dnat {family} to numgen inc mod {target_count} map "),
            };
            let targets = if targets.is_empty() { String::new() } else { list(targets.iter()) };
            let _ = writeln!(
                text,
                "    meta nfproto {version} meta l4proto {protocol} {source_match}{action}{targets}"
            );
        }
        text + if pool.source_ranges.is_empty() { "" } else { "    drop\n" }
    }
}

fn list<T: ToString>(items: impl Iterator<Item = T>) -> String {
    format!("{{ {} }}", items.map(|item| item.to_string()).collect::<Vec<_>>().join(", "))
}
