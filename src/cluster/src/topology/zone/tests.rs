//! Tests of a DNS zone with two projects on two nodes, queried by containers, a node and unknown clients.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use fizz_model::NodeId;
use fizz_model::{ServiceKey, Slot};
use proptest::prelude::*;

use super::*;

const LOCAL_NODE: NodeId = NodeId(1);
const OTHER_NODE: NodeId = NodeId(2);
const LOOPBACK: &str = "127.0.0.1";

fn network(name: &str) -> NetworkName {
    NetworkName(name.into())
}

fn key(full: &str) -> ServiceKey {
    let (service, project) = full.rsplit_once('.').unwrap();
    ServiceKey { project: project.parse().unwrap(), service: service.parse().unwrap() }
}

fn v6(v4: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from(0xfd00 << 112 | u128::from(u32::from(v4)))
}

fn service(full: &str, networks: &[(&str, &[&str])]) -> Service {
    let names = |texts: &[&str]| texts.iter().map(|&name| name.to_owned()).collect();
    let networks = networks.iter().map(|(text, aliases)| (network(text), names(aliases))).collect();
    Service {
        key: key(full),
        networks,
        links: vec![],
        external_links: vec![],
        resolvers: vec![],
        search_domains: vec![],
        ports: vec![],
        primary_scope: None,
    }
}

/// A replica. `network_addresses`: its networks, with the last two bytes of its IPv4 address on each.
fn replica(full: &str, slot: u32, node: NodeId, network_addresses: &[(&str, [u8; 2])]) -> Replica {
    let addresses = |[c, d]: [u8; 2]| {
        let v4 = Ipv4Addr::new(10, 100, c, d);
        Addresses { v4: Some(v4), v6: Some(v6(v4)), publish_aaaa: true }
    };
    let key = key(full);
    let name = format!("{}-{}-{slot}", key.project, key.service);
    Replica {
        slot: Some(Slot(slot)),
        name: name.parse().unwrap(),
        node,
        networks: network_addresses
            .iter()
            .map(|(text, bytes)| (network(text), addresses(*bytes)))
            .collect(),
        healthy: true,
        starting: false,
        reachable: true,
        member: Member::default(),
        key,
    }
}

fn host(id: NodeId, name: &str) -> Host {
    let address = Ipv6Addr::from(0xfd00 << 112 | 1 << 64 | id.0);
    Host { id, name: name.parse().unwrap(), addresses: [address.into()].into() }
}

/// The projects `shop` and `blog`, whose web servers share the network `front`.
pub(super) fn inputs() -> ZoneInputs {
    let mut web = service("web.shop", &[("shop", &[]), ("front", &["www.example.com", "Site"])]);
    web.ports = vec![ServicePort { name: Some("http".into()), number: 8080, protocol: "tcp" }];
    ZoneInputs {
        imports: vec![],
        me: LOCAL_NODE,
        local_query_sources: [IpAddr::from([10, 100, 1, 1])].into(),
        ranges: vec!["10.100.0.0/16".parse().unwrap(), "fd00::/48".parse().unwrap()],
        order: AddressOrder::Rotated,
        internal_networks: BTreeSet::new(),
        hosts: vec![host(LOCAL_NODE, "alpha"), host(OTHER_NODE, "beta")],
        services: vec![
            web,
            service("db.shop", &[("shop", &["store"])]),
            service("web.blog", &[("blog", &[]), ("front", &[])]),
            service("db.blog", &[("blog", &[])]),
            service("gone.blog", &[("blog", &[])]),
        ],
        replicas: vec![
            replica("web.shop", 1, LOCAL_NODE, &[("shop", [1, 11]), ("front", [1, 12])]),
            replica("web.shop", 2, OTHER_NODE, &[("shop", [2, 11]), ("front", [2, 12])]),
            replica("db.shop", 1, OTHER_NODE, &[("shop", [2, 21])]),
            replica("web.blog", 1, LOCAL_NODE, &[("blog", [1, 31]), ("front", [1, 32])]),
            replica("db.blog", 1, LOCAL_NODE, &[("blog", [1, 41])]),
        ],
    }
}

const WEB_SHOP: &str = "10.100.1.11";
const DB_SHOP: &str = "10.100.2.21";
const WEB_BLOG: &str = "10.100.1.31";
const DB_BLOG: &str = "10.100.1.41";

fn ask(zone: &Zone, client: &str, name: &str, kind: RecordKind, rotation: usize) -> Answer {
    let question = Question { name: DnsName::from_text(name), kind };
    zone.answer(client.parse().unwrap(), &question, rotation)
}

/// The answer to a question for A records as short text: the last two bytes of each address.
fn a_records(zone: &Zone, client: &str, name: &str) -> String {
    answer_text(&ask(zone, client, name, RecordKind::A, 0))
}

fn describe_data(data: &Data) -> String {
    match data {
        Data::A(v4) => format!("{}.{}", v4.octets()[2], v4.octets()[3]),
        Data::Aaaa(v6) => v6.to_string(),
        Data::Srv { priority, port, target } => format!("{priority} {port} {target}"),
        Data::Ptr(name) => name.to_string(),
        Data::Soa => "soa".to_owned(),
        Data::Minimal => "minimal".to_owned(),
    }
}

fn answer_text(answer: &Answer) -> String {
    match answer {
        Answer::Found { records, .. } => {
            records.iter().map(describe_data).collect::<Vec<_>>().join(", ")
        }
        Answer::NoData(_) => "no data".to_owned(),
        Answer::NxDomain(_) => "no name".to_owned(),
        Answer::Forward(Resolvers::Host) => "forward".to_owned(),
        Answer::Forward(Resolvers::Service(resolvers)) => format!("forward to {resolvers:?}"),
        Answer::UnknownClient => "stranger".to_owned(),
    }
}

#[test]
fn a_container_finds_its_own_projects_services_by_their_names_alone() {
    let zone = Zone::new(&inputs());
    assert_eq!(a_records(&zone, WEB_SHOP, "db"), "2.21");
    assert_eq!(a_records(&zone, WEB_BLOG, "db"), "1.41");
    for name in [
        "DB",
        "tasks.db",
        "db.shop",
        "Db.Shop.FIZZ.internal.",
        "1.db",
        "1.db.shop.fizz.internal",
        "shop-db-1",
    ] {
        assert_eq!(a_records(&zone, WEB_SHOP, name), "2.21", "{name}");
    }
}

#[test]
fn another_projects_service_has_its_plain_name_on_a_shared_network_unless_the_own_project_has_it() {
    let mut inputs = inputs();
    let network = inputs.replicas[0].networks.keys().next().unwrap().clone();
    let own = a_records(&Zone::new(&inputs), WEB_SHOP, "db");
    for (key, host) in [("postgres.data", 90), ("db.data", 91)] {
        let mut replica = replica(key, 1, LOCAL_NODE, &[("elsewhere", [1, host])]);
        replica.networks = replica.networks.into_values().map(|it| (network.clone(), it)).collect();
        inputs.replicas.push(replica);
    }
    inputs.replicas.push(replica("cache.data", 1, LOCAL_NODE, &[("elsewhere", [1, 92])]));
    let zone = Zone::new(&inputs);
    assert_eq!(a_records(&zone, WEB_SHOP, "postgres"), "1.90");
    assert_eq!(a_records(&zone, WEB_SHOP, "db"), own);
    assert_eq!(a_records(&zone, WEB_SHOP, "cache"), "forward");
}

#[test]
fn a_client_gets_the_addresses_on_shared_networks() {
    let zone = Zone::new(&inputs());
    assert_eq!(a_records(&zone, WEB_BLOG, "web.shop"), "1.12, 2.12", "they meet in the front");
    assert_eq!(a_records(&zone, DB_SHOP, "web"), "1.11, 2.11");
    assert_eq!(a_records(&zone, WEB_SHOP, "web"), "1.12, 2.12, 1.11, 2.11");
    assert_eq!(a_records(&zone, WEB_BLOG, "1.web.shop"), "1.12");
}

#[test]
fn a_name_without_a_shared_network_does_not_exist_and_is_not_forwarded() {
    let zone = Zone::new(&inputs());
    for name in
        ["db.shop", "db.shop.fizz.internal", "1.db.shop.fizz.internal", "shop-db-1", "db.blog"]
    {
        let client = if name == "db.blog" { WEB_SHOP } else { WEB_BLOG };
        assert_eq!(a_records(&zone, client, name), "no name", "{name}");
    }
    assert_eq!(a_records(&zone, DB_SHOP, "web.blog"), "no name");
}

#[test]
fn an_alias_resolves_only_on_its_network() {
    let zone = Zone::new(&inputs());
    assert_eq!(a_records(&zone, WEB_BLOG, "site"), "1.12, 2.12");
    assert_eq!(
        a_records(&zone, WEB_SHOP, "www.example.com"),
        "1.12, 2.12",
        "not its other network"
    );
    assert_eq!(a_records(&zone, DB_SHOP, "store"), "2.21");
    assert_eq!(a_records(&zone, DB_SHOP, "www.example.com"), "forward");
    assert_eq!(a_records(&zone, WEB_BLOG, "store"), "forward");
}

#[test]
fn a_name_of_the_own_project_hides_the_aliases_and_containers_of_others() {
    let mut inputs = inputs();
    inputs.services[2] = service("web.blog", &[("blog", &[]), ("front", &["db", "store"])]);
    inputs.replicas[3].name = "db".parse().unwrap();
    let zone = Zone::new(&inputs);
    assert_eq!(a_records(&zone, WEB_SHOP, "db"), "2.21");
    assert_eq!(a_records(&zone, WEB_SHOP, "store"), "2.21");
}

#[test]
fn the_other_names_of_docker_resolve_on_shared_networks() {
    let mut inputs = inputs();
    inputs.services[0].external_links = vec![("Press".into(), "blog-web-1".into())];
    inputs.replicas[1].member.short_id = Some("00000000ab12".into());
    inputs.replicas[1].healthy = false;
    inputs.replicas[1].starting = true;
    let zone = Zone::new(&inputs);
    for (client, name, answer) in [
        (DB_SHOP, "00000000ab12", "2.11"),
        (DB_BLOG, "00000000ab12", "no name"),
        (DB_SHOP, "ab12", "forward"),
        (DB_SHOP, "shop-web-2", "2.11"),
        (WEB_SHOP, "press", "1.32"),
        (DB_SHOP, "press", "forward"),
        (WEB_SHOP, "web.front", "1.12"),
        (WEB_SHOP, "blog-web-1.front", "1.32"),
        (WEB_SHOP, "db.front", "forward"),
        (DB_SHOP, "web.front", "forward"),
    ] {
        assert_eq!(a_records(&zone, client, name), answer, "{name}");
    }
}

#[test]
fn only_names_outside_the_domain_are_forwarded() {
    let zone = Zone::new(&inputs());
    for name in ["example.com", "web.example.com", "shop", "x.web", "localhost", "", "com"] {
        assert_eq!(a_records(&zone, WEB_SHOP, name), "forward", "{name}");
    }
    for name in ["x.fizz.internal", "cache.shop.fizz.internal", "3.web.shop.fizz.internal"] {
        assert_eq!(a_records(&zone, WEB_SHOP, name), "no name", "{name}");
        assert_eq!(a_records(&zone, LOOPBACK, name), "no name", "{name}");
    }
}

#[test]
fn a_name_without_the_requested_type_has_no_data() {
    let zone = Zone::new(&inputs());
    for (name, kind) in [
        ("web", RecordKind::Other),
        ("web", RecordKind::Srv),
        ("shop.fizz.internal", RecordKind::A),
        ("_tcp.web.shop.fizz.internal", RecordKind::Srv),
        ("_http._tcp.web", RecordKind::A),
        ("fizz.internal", RecordKind::A),
        ("alpha.fizz.internal", RecordKind::A),
    ] {
        assert_eq!(answer_text(&ask(&zone, WEB_SHOP, name, kind, 0)), "no data", "{name}");
    }
    assert_eq!(
        a_records(&zone, WEB_BLOG, "shop.fizz.internal"),
        "no data",
        "it sees something below"
    );
    assert_eq!(a_records(&zone, DB_BLOG, "shop.fizz.internal"), "no name");
    assert_eq!(answer_text(&ask(&zone, DB_BLOG, "fizz.internal", RecordKind::Soa, 0)), "soa");
}

#[test]
fn only_healthy_reachable_replicas_are_returned_and_a_service_without_any_still_exists() {
    let mut inputs = inputs();
    inputs.replicas[0].healthy = false;
    assert_eq!(a_records(&Zone::new(&inputs), DB_SHOP, "web"), "2.11");
    assert_eq!(a_records(&Zone::new(&inputs), WEB_SHOP, "db"), "2.21", "who is not well may ask");
    inputs.replicas[1].reachable = false;
    let zone = Zone::new(&inputs);
    for name in ["web", "shop-web-1", "web.shop.fizz.internal"] {
        assert_eq!(a_records(&zone, DB_SHOP, name), "no data", "{name}");
    }
    assert_eq!(a_records(&zone, WEB_BLOG, "gone"), "no data", "it was scaled to nothing");
    let srv = ask(&zone, DB_SHOP, "_http._tcp.web", RecordKind::Srv, 0);
    assert_eq!(answer_text(&srv), "no data");
}

#[test]
fn a_container_that_is_not_healthy_finds_itself() {
    let mut inputs = inputs();
    inputs.replicas[2].healthy = false;
    let zone = Zone::new(&inputs);
    for name in ["db", "shop-db-1", "db.shop.fizz.internal"] {
        assert_eq!(a_records(&zone, DB_SHOP, name), "2.21", "{name}");
        assert_eq!(a_records(&zone, WEB_SHOP, name), "no data", "{name}");
    }
}

#[test]
fn starting_replicas_are_returned_while_their_service_has_no_healthy_one() {
    let mut inputs = inputs();
    inputs.replicas[0].healthy = false;
    inputs.replicas[0].starting = true;
    assert_eq!(a_records(&Zone::new(&inputs), DB_SHOP, "web"), "2.11");
    inputs.replicas[1].healthy = false;
    assert_eq!(a_records(&Zone::new(&inputs), DB_SHOP, "web"), "1.11");
}

#[test]
fn during_a_replacement_the_replicas_name_resolves_to_the_ready_container() {
    let mut inputs = inputs();
    inputs.replicas[0].healthy = false;
    let mut next = replica("web.shop", 1, OTHER_NODE, &[("shop", [2, 99])]);
    next.name = "shop-web-1-next".parse().unwrap();
    inputs.replicas.push(next);
    assert_eq!(a_records(&Zone::new(&inputs), DB_SHOP, "1.web"), "2.99");
}

#[test]
fn the_number_and_the_host_name_of_a_replica_resolve_in_any_state() {
    let mut inputs = inputs();
    inputs.replicas[0].healthy = false;
    inputs.replicas[0].member.host_names = vec!["Web1".into()];
    inputs.replicas[1].reachable = false;
    inputs.replicas[1].member.host_names = vec!["db".into()];
    inputs.replicas[4].healthy = false;
    inputs.replicas[4].member.host_names = vec!["db".into()];
    let zone = Zone::new(&inputs);
    for name in ["1.web", "web1", "web1.shop.fizz.internal"] {
        assert_eq!(a_records(&zone, DB_SHOP, name), "1.11", "{name}");
    }
    assert_eq!(a_records(&zone, DB_SHOP, "2.web"), "2.11");
    assert_eq!(a_records(&zone, WEB_SHOP, "db"), "2.21", "a service keeps its name");
    assert_eq!(a_records(&zone, WEB_BLOG, "web1"), "forward", "the name is the project's");
    assert_eq!(a_records(&zone, WEB_BLOG, "db"), "1.41", "it is the only member of its service");
    let mut successor = replica("web.shop", 2, LOCAL_NODE, &[("shop", [1, 99])]);
    successor.healthy = false;
    inputs.replicas.push(successor);
    assert_eq!(a_records(&Zone::new(&inputs), DB_SHOP, "2.web"), "1.99");
}

#[test]
fn the_services_of_a_group_have_the_same_primary() {
    let mut inputs = inputs();
    inputs.services[0].primary_scope = Some("all".into());
    inputs.services[1].primary_scope = Some("all".into());
    inputs.replicas[1].member.role = Some(Role::Replica);
    inputs.replicas[2].member.role = Some(Role::Primary);
    let zone = Zone::new(&inputs);
    for name in ["all", "web", "db"] {
        assert_eq!(a_records(&zone, DB_SHOP, &format!("primary.{name}")), "2.21", "{name}");
        assert_eq!(a_records(&zone, DB_SHOP, &format!("replicas.{name}")), "2.11", "{name}");
    }
    assert_eq!(a_records(&zone, DB_BLOG, "primary.db.shop"), "no name");
}

#[test]
fn the_names_of_a_service_can_lead_only_to_its_primary() {
    let mut inputs = inputs();
    inputs.services[0].primary_scope = Some("web".into());
    for replica in &mut inputs.replicas[..2] {
        replica.member.is_name_of_primary = true;
        replica.healthy = false;
    }
    assert_eq!(a_records(&Zone::new(&inputs), WEB_SHOP, "web"), "no data");
    inputs.replicas[1].member.role = Some(Role::Primary);
    for is_standby_healthy in [false, true] {
        inputs.replicas[0].healthy = is_standby_healthy;
        let zone = Zone::new(&inputs);
        assert_eq!(a_records(&zone, DB_SHOP, "web"), "2.11");
        assert_eq!(a_records(&zone, DB_SHOP, "1.web"), "1.11");
        assert_eq!(a_records(&zone, WEB_BLOG, "site"), "2.12");
        assert!(!a_records(&zone, WEB_SHOP, "web").contains("1.11"), "a standby finds itself");
    }
}

#[test]
fn answers_rotate_through_the_replicas() {
    let zone = Zone::new(&inputs());
    let first = |rotation| answer_text(&ask(&zone, DB_SHOP, "web", RecordKind::A, rotation));
    assert_eq!([first(0), first(1), first(2)], ["1.11, 2.11", "2.11, 1.11", "1.11, 2.11"]);
}

#[test]
fn the_nearest_replicas_come_first_if_the_service_prefers_them() {
    let inputs = ZoneInputs { order: AddressOrder::NearestFirst, ..inputs() };
    let zone = Zone::new(&inputs);
    for rotation in 0..3 {
        let answer = |client| {
            answer_text(&ask(&zone, client, "web.shop.fizz.internal", RecordKind::A, rotation))
        };
        assert_eq!(answer(DB_SHOP), "2.11, 1.11");
        assert_eq!(answer(WEB_BLOG), "1.12, 2.12");
    }
    let srv = ask(&zone, DB_SHOP, "_http._tcp.web", RecordKind::Srv, 1);
    let far = "0 8080 2.web.shop.fizz.internal, 10 8080 1.web.shop.fizz.internal";
    assert_eq!(answer_text(&srv), far);
}

#[test]
fn a_link_resolves_only_for_its_service() {
    let mut inputs = inputs();
    inputs.services[0].links = vec![("Database".into(), "db".parse().unwrap())];
    let zone = Zone::new(&inputs);
    assert_eq!(a_records(&zone, WEB_SHOP, "database"), "2.21");
    assert_eq!(a_records(&zone, DB_SHOP, "database"), "forward");
    assert_eq!(a_records(&zone, WEB_BLOG, "database"), "forward");
}

#[test]
fn a_services_own_resolvers_are_used_and_for_internal_networks_only_internal_ones() {
    let mut inputs = inputs();
    inputs.services[0].resolvers = vec!["192.0.2.53".parse().unwrap()];
    let zone = Zone::new(&inputs);
    assert_eq!(a_records(&zone, WEB_SHOP, "example.com"), "forward to [192.0.2.53]");
    assert_eq!(a_records(&zone, DB_SHOP, "example.com"), "forward");
    inputs.internal_networks = [network("shop")].into();
    let zone = Zone::new(&inputs);
    assert_eq!(
        a_records(&zone, WEB_SHOP, "example.com"),
        "forward to [192.0.2.53]",
        "it is outside too"
    );
    assert_eq!(a_records(&zone, DB_SHOP, "example.com"), "no name");
    assert_eq!(a_records(&zone, DB_SHOP, "web"), "1.11, 2.11");
    assert_eq!(a_records(&zone, LOOPBACK, "example.com"), "forward");
    inputs.internal_networks.insert(network("front"));
    assert_eq!(a_records(&Zone::new(&inputs), WEB_SHOP, "example.com"), "no name");
    inputs.services[0].resolvers = vec!["10.100.2.21".parse().unwrap()];
    assert_eq!(a_records(&Zone::new(&inputs), WEB_SHOP, "example.com"), "forward to [10.100.2.21]");
}

#[test]
fn a_zone_tells_whether_a_name_has_any_address_and_where_a_service_searches() {
    let mut inputs = inputs();
    inputs.services[0].search_domains = vec!["Corp.Example.".to_owned()];
    inputs.replicas[2].healthy = false;
    let zone = Zone::new(&inputs);
    let address = |client: &str| client.parse().unwrap();
    let has_address = |name: &str| zone.has_address(address(WEB_SHOP), &DnsName::from_text(name));
    assert_eq!(["web", "db", "db.blog"].map(has_address), [true, false, false]);
    assert_eq!(zone.search_domains(address(WEB_SHOP)), [DnsName::from_text("corp.example")]);
    assert_eq!(
        [DB_SHOP, LOOPBACK, "192.0.2.1"].map(|text| zone.search_domains(address(text)).len()),
        [0; 3]
    );
}

#[test]
fn srv_names_return_the_replicas_with_the_exposed_ports() {
    let zone = Zone::new(&inputs());
    let srv = |name: &str| ask(&zone, WEB_BLOG, name, RecordKind::Srv, 0);
    let both_replicas = "0 8080 1.web.shop.fizz.internal, 0 8080 2.web.shop.fizz.internal";
    for name in ["_http._tcp.web.shop", "_8080._TCP.web.shop.fizz.internal"] {
        assert_eq!(answer_text(&srv(name)), both_replicas, "{name}");
    }
    let Answer::Found { additional, .. } = srv("_http._tcp.web.shop") else { panic!("no records") };
    let first_replica = Ipv4Addr::new(10, 100, 1, 12);
    assert_eq!(additional.len(), 4, "{additional:?}");
    assert_eq!(additional[0], ("1.web.shop.fizz.internal".into(), Data::A(first_replica)));
    assert_eq!(additional[1], ("1.web.shop.fizz.internal".into(), Data::Aaaa(v6(first_replica))));
    assert_eq!(answer_text(&srv("_http._udp.web.shop.fizz.internal")), "no name");
    assert_eq!(answer_text(&srv("_81._tcp.web.shop.fizz.internal")), "no name");
}

#[test]
fn unreachable_ipv6_addresses_are_not_returned() {
    let mut inputs = inputs();
    // The first replica of `web.shop`.
    inputs.replicas[0].networks.values_mut().for_each(|addresses| addresses.publish_aaaa = false);
    let zone = Zone::new(&inputs);
    let ask = |client, name: &str, kind| answer_text(&ask(&zone, client, name, kind, 0));
    let second_replica = v6(Ipv4Addr::new(10, 100, 2, 12)).to_string();
    assert_eq!(ask(WEB_BLOG, "web.shop", RecordKind::A), "1.12, 2.12");
    assert_eq!(ask(WEB_BLOG, "web.shop", RecordKind::Aaaa), second_replica);
    assert_eq!(ask(WEB_BLOG, "site", RecordKind::Aaaa), second_replica, "by an alias");
    assert_eq!(ask(WEB_BLOG, "1.web.shop", RecordKind::Aaaa), "no data");
    assert_eq!(ask(WEB_BLOG, "shop-web-1", RecordKind::Aaaa), "no data");
    let srv = Question { name: DnsName::from_text("_http._tcp.web.shop"), kind: RecordKind::Srv };
    let Answer::Found { additional, .. } = zone.answer(WEB_BLOG.parse().unwrap(), &srv, 0) else {
        panic!("no records")
    };
    assert_eq!(additional.len(), 3, "{additional:?}");
    // The container may still send queries from its IPv6 address.
    assert_eq!(ask(&v6(Ipv4Addr::new(10, 100, 1, 11)).to_string(), "db", RecordKind::A), "2.21");
}

#[test]
fn reverse_queries_are_answered_for_clients_that_see_the_name() {
    let zone = Zone::new(&inputs());
    let ptr = |client, name: &str| answer_text(&ask(&zone, client, name, RecordKind::Ptr, 0));
    let web_address = "12.1.100.10.in-addr.arpa";
    assert_eq!(ptr(WEB_BLOG, web_address), "1.web.shop.fizz.internal");
    assert_eq!(ptr(LOOPBACK, web_address), "1.web.shop.fizz.internal");
    assert_eq!(ptr(DB_BLOG, web_address), "no name");
    assert_eq!(ptr(WEB_BLOG, "11.1.100.10.in-addr.arpa"), "no name", "of a network it is not on");
    assert_eq!(ptr(WEB_BLOG, "200.1.100.10.in-addr.arpa"), "no name");
    assert_eq!(ptr(WEB_BLOG, "1.100.10.in-addr.arpa"), "no data");
    assert_eq!(ptr(WEB_BLOG, "1.168.192.in-addr.arpa"), "forward");
    assert_eq!(ptr(WEB_BLOG, "10.in-addr.arpa"), "forward");
    assert_eq!(a_records(&zone, WEB_BLOG, web_address), "no data");
    let reverse = |address: Ipv6Addr| {
        let digits = format!("{:032x}", u128::from(address));
        digits.chars().rev().flat_map(|c| [c, '.']).collect::<String>() + "ip6.arpa"
    };
    let IpAddr::V6(beta) = inputs().hosts[1].addresses.first().copied().unwrap() else { panic!() };
    assert_eq!(ptr(WEB_BLOG, &reverse(beta)), "beta.fizz.internal");
    assert_eq!(
        ptr(LOOPBACK, &reverse(v6(Ipv4Addr::new(10, 100, 2, 21)))),
        "1.db.shop.fizz.internal"
    );
}

#[test]
fn a_node_resolves_all_full_names_and_no_short_ones() {
    let zone = Zone::new(&inputs());
    let mesh = inputs().hosts[1].addresses.first().copied().unwrap().to_string();
    for client in [LOOPBACK, "::1", &mesh, "10.100.1.1", "::ffff:127.0.0.1"] {
        assert_eq!(a_records(&zone, client, "db.shop.fizz.internal"), "2.21", "{client}");
        assert_eq!(a_records(&zone, client, "web.shop.fizz.internal"), "1.12, 2.12, 1.11, 2.11");
        assert_eq!(a_records(&zone, client, "db.shop"), "forward");
        assert_eq!(a_records(&zone, client, "db"), "forward");
    }
    let node = ask(&zone, WEB_BLOG, "beta.fizz.internal", RecordKind::Aaaa, 0);
    assert_eq!(answer_text(&node), mesh);
}

#[test]
fn an_unknown_or_spoofed_client_gets_no_answer() {
    let mut inputs = inputs();
    let duplicate = replica("db.blog", 2, OTHER_NODE, &[("blog", [1, 11])]);
    inputs.replicas.push(duplicate);
    let zone = Zone::new(&inputs);
    for client in ["10.100.9.9", "192.0.2.1", WEB_SHOP] {
        assert_eq!(a_records(&zone, client, "web"), "stranger", "{client}");
        assert_eq!(a_records(&zone, client, "example.com"), "stranger", "{client}");
        assert_eq!(zone.client_id(client.parse().unwrap()), None);
    }
}

#[test]
fn all_addresses_of_a_container_are_one_client() {
    let zone = Zone::new(&inputs());
    let client = |text: &str| zone.client_id(text.parse().unwrap());
    assert_eq!(client("10.100.1.12"), client(WEB_SHOP));
    assert_eq!(client(&v6(Ipv4Addr::new(10, 100, 1, 12)).to_string()), client(WEB_SHOP));
    assert_ne!(client("10.100.2.12"), client(WEB_SHOP));
}

#[test]
fn a_one_off_container_resolves_its_projects_names_and_has_only_its_own() {
    let mut inputs = inputs();
    let one_off = replica("web.shop", 7, LOCAL_NODE, &[("shop", [1, 77])]);
    inputs.replicas.push(Replica {
        slot: None,
        name: "shop-web-run-1".parse().unwrap(),
        ..one_off
    });
    let zone = Zone::new(&inputs);
    assert_eq!(a_records(&zone, "10.100.1.77", "db"), "2.21");
    assert_eq!(a_records(&zone, DB_SHOP, "web"), "1.11, 2.11");
    assert_eq!(a_records(&zone, DB_SHOP, "shop-web-run-1"), "1.77");
    let reverse = ask(&zone, DB_SHOP, "77.1.100.10.in-addr.arpa", RecordKind::Ptr, 0);
    assert_eq!(answer_text(&reverse), "shop-web-run-1");
}

#[test]
fn an_answer_has_a_limited_number_of_addresses_and_rotates_through_all() {
    let mut inputs = inputs();
    inputs.replicas.extend(
        (3..=250).map(|number| {
            replica("db.shop", u32::from(number), LOCAL_NODE, &[("shop", [7, number])])
        }),
    );
    let zone = Zone::new(&inputs);
    let mut first_records = BTreeSet::new();
    for rotation in 0..249 {
        let Answer::Found { records, .. } = ask(&zone, WEB_SHOP, "db", RecordKind::A, rotation)
        else {
            panic!("no records")
        };
        assert_eq!(records.len(), ADDRESSES_MAX);
        first_records.insert(records[0].clone());
    }
    assert_eq!(first_records.len(), 249);
}

#[test]
fn names_too_long_for_dns_are_reported_and_all_others_resolve() {
    let mut inputs = inputs();
    let long_name = format!("{}.shop", "x".repeat(64));
    inputs.services.push(service(&long_name, &[("shop", &[])]));
    inputs.replicas.push(replica(&long_name, 1, LOCAL_NODE, &[("shop", [1, 99])]));
    let zone = Zone::new(&inputs);
    assert!(zone.overlong_names().contains(&long_name), "{:?}", zone.overlong_names());
    assert_eq!(a_records(&zone, "10.100.1.99", "db"), "2.21");
    assert_eq!(a_records(&zone, DB_SHOP, &long_name), "forward");
}

#[test]
fn an_any_query_gets_a_minimal_answer() {
    let zone = Zone::new(&inputs());
    let any = |name: &str| answer_text(&ask(&zone, DB_SHOP, name, RecordKind::Any, 0));
    assert_eq!(any("web"), "minimal");
    assert_eq!(any("x.shop.fizz.internal"), "no name");
}

/// Existing and similar names, composed of labels.
fn names() -> impl Strategy<Value = String> {
    let label = prop::sample::select(vec![
        "web",
        "db",
        "gone",
        "shop",
        "blog",
        "1",
        "2",
        "_http",
        "_tcp",
        "_8080",
        "site",
        "store",
        "alpha",
        "shop-web-1",
        "fizz",
        "internal",
        "fizz.internal",
        "example",
        "com",
        "10.in-addr",
        "arpa",
        "1.100.10.in-addr.arpa",
        "12",
        "x",
    ]);
    prop::collection::vec(label, 0..6).prop_map(|labels| labels.join("."))
}

proptest! {
    /// No answer has an address on a network that the client is not on, or, except by its number, one of another replica
    /// that is not ready. No name of the cluster is forwarded.
    #[test]
    fn no_answer_leaves_the_clients_networks_and_no_cluster_name_is_forwarded(
        name in names(),
        client in 0_usize..5,
        ready in prop::collection::vec(any::<(bool, bool)>(), 5),
        rotation in any::<usize>(),
        kind in prop::sample::select(vec![RecordKind::A, RecordKind::Aaaa, RecordKind::Srv, RecordKind::Ptr, RecordKind::Any]),
    ) {
        let mut inputs = inputs();
        for (replica, (healthy, reachable)) in inputs.replicas.iter_mut().zip(&ready) {
            (replica.healthy, replica.reachable) = (*healthy, *reachable);
        }
        let zone = Zone::new(&inputs);
        let client_replica = &inputs.replicas[client];
        let client_address = client_replica.networks.values().next().unwrap().v4.unwrap();
        let question = Question { name: DnsName::from_text(&name), kind };
        let answer = zone.answer(client_address.into(), &question, rotation);
        prop_assert_ne!(&answer, &Answer::UnknownClient);
        let is_cluster_name = name == DOMAIN || name.ends_with(".fizz.internal") || name.ends_with("100.10.in-addr.arpa");
        prop_assert!(!is_cluster_name || !matches!(answer, Answer::Forward(_)), "{} is forwarded", name);
        let Answer::Found { records, additional } = answer else { return Ok(()) };
        prop_assert!(!records.is_empty());
        let is_number = name.starts_with(|first: char| first.is_ascii_digit());
        let is_ready_by_address: BTreeMap<IpAddr, bool> = inputs.replicas.iter().flat_map(|replica| {
            let is_ready = is_number || (replica.healthy && replica.reachable) || std::ptr::eq(replica, client_replica);
            let shared_networks = replica.networks.iter().filter(|(net, _)| client_replica.networks.contains_key(net));
            shared_networks.flat_map(move |(_, addresses)| {
                [(IpAddr::V4(addresses.v4.unwrap()), is_ready), (IpAddr::V6(addresses.v6.unwrap()), is_ready)]
            })
        }).collect();
        let is_node_address = |address: IpAddr| inputs.hosts.iter().any(|host| host.addresses.contains(&address));
        for data in records.iter().chain(additional.iter().map(|pair| &pair.1)) {
            let address = match data {
                Data::A(v4) => IpAddr::V4(*v4),
                Data::Aaaa(v6) => IpAddr::V6(*v6),
                Data::Srv { .. } | Data::Ptr(_) | Data::Soa | Data::Minimal => continue,
            };
            prop_assert!(is_ready_by_address.get(&address) == Some(&true) || is_node_address(address), "{name}: {address}");
        }
    }

    /// The zone must not depend on the order of the inputs. The answers are sorted, as rotation may start with another address.
    #[test]
    fn all_nodes_give_the_same_answers_for_any_order_of_inputs(name in names(), offset in 0_usize..5) {
        let mut rotated = inputs();
        rotated.replicas.rotate_left(offset);
        rotated.services.rotate_right(offset);
        let sorted = |inputs: &ZoneInputs| match ask(&Zone::new(inputs), WEB_SHOP, &name, RecordKind::A, 0) {
            Answer::Found { mut records, .. } => {
                records.sort();
                answer_text(&Answer::Found { records, additional: vec![] })
            }
            other @ (Answer::NoData(_) | Answer::NxDomain(_) | Answer::Forward(_) | Answer::UnknownClient) => {
                answer_text(&other)
            }
        };
        prop_assert_eq!(sorted(&inputs()), sorted(&rotated));
    }
}
