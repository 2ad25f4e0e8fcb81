//! Updates of the nftables table, and the kernel's notifications on which the mesh relies, in network namespaces.

use std::{collections::BTreeMap, future::ready, net::Ipv4Addr, sync::Arc};

use fizz_cluster::topology::{AddressLayout, Isolation, Redirect, zone::NetworkName};
use fizz_model::{ClusterId, NodeId, Random};
use fizz_network::{
    changes::{InterfaceCache, RulesetChanges},
    firewall::{Rules, Table, TableLoader},
};
use futures_util::FutureExt;
use serde_json::Value;
use tokio::time::timeout;

use crate::{
    network::{Netns, in_netns},
    wait::TIMEOUT,
};

/// Runs a future on a new thread in a namespace.
fn run_in(netns: &Netns, work: impl Future<Output = ()> + Send) {
    in_netns(&netns.file(), || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(work);
    });
}

/// A table with random containers on two networks, each of which has a local one.
fn random_table(random: &mut Random) -> Table {
    let mut isolation = Isolation::default();
    let mut links = vec![];
    for number in 0..12 {
        let mut toss = || random.next_u64().is_multiple_of(2);
        let is_fixed = number < 2;
        if !is_fixed && toss() {
            continue;
        }
        let address = Ipv4Addr::new(10, 100, 1, 10 + number);
        let is_internal = if is_fixed { number == 0 } else { toss() };
        let network = NetworkName(if is_internal { "back" } else { "front" }.into());
        isolation.networks.entry(network.clone()).or_default().insert(address);
        if is_fixed || toss() {
            isolation.local_containers.insert(address, [network].into());
            isolation.internal_only.extend(is_internal.then_some(address));
            links.push((address, format!("fz{number}{}", toss())));
        }
    }
    let rules = Rules {
        plan: AddressLayout::new(ClusterId(1), "10.100.0.0/16".parse().unwrap(), 24).unwrap(),
        me: NodeId(1),
        link_prefix: "fz",
        mesh: "fizz-mesh".to_owned(),
        gateway_link: "fizz0".to_owned(),
        bridges: [].into(),
        gateway: Some(Ipv4Addr::new(10, 100, 1, 1)),
        member_ports: [7777].into(),
        member_addresses: [].into(),
        published_udp: [].into(),
        isolation,
        published: [].into(),
        links: links.into_iter().collect(),
        imports: vec![],
    };

    let mut redirects = BTreeMap::new();
    let mut any_address = |block| Ipv4Addr::new(10, 100, block, 2 + random.below(6) as u8);
    for number in 0..5 {
        let to = (number != 0).then(|| any_address(3));
        let exempt_clients = (number == 1).then(|| any_address(1)).into_iter().collect();
        redirects.insert(any_address(2), Redirect { to, exempt_clients });
    }
    rules.table(&[]).with_redirects(|_| Arc::new(redirects))
}

/// The kernel's handle of the table, which a replacement changes, and its objects with sorted elements.
fn listed(netns: &Netns) -> (Value, Vec<Value>) {
    let text = netns.run(&["nft", "--json", "list", "table", "inet", "fizz"]);
    let listing: Value = serde_json::from_str(&text).unwrap();
    let mut objects = listing["nftables"].as_array().unwrap()[2..].to_vec();
    for object in objects.iter_mut().flat_map(|it| it.as_object_mut().unwrap().values_mut()) {
        if let Some(Value::Array(elements)) = object.get_mut("elem") {
            elements.sort_by_key(Value::to_string);
        }
    }
    (listing["nftables"][1]["table"]["handle"].clone(), objects)
}

#[test]
fn an_updated_table_equals_one_that_was_loaded_as_a_whole() {
    let [updated, replaced] = ["updated", "replaced"].map(Netns::new);
    let load = |netns, table: &Table, current: Option<&Table>| {
        run_in(netns, async { TableLoader::default().load(table, current).await.unwrap() });
        listed(netns)
    };
    let mut random = Random::new(1);
    let mut current = random_table(&mut random);
    let (handle, _) = load(&updated, &current, None);
    assert!(handle.is_number());
    for _ in 0..15 {
        let table = random_table(&mut random);
        let (_, expected) = load(&replaced, &table, None);
        assert_eq!(load(&updated, &table, Some(&current)), (handle.clone(), expected));
        current = table;
    }

    updated.run(&["nft", "flush", "ruleset"]);
    let table = random_table(&mut random);
    assert_eq!(load(&updated, &table, Some(&current)).1, load(&replaced, &table, None).1);
}

#[test]
fn changes_of_the_ruleset_are_noticed_even_after_too_many_notifications() {
    let netns = Netns::new("ruleset");
    run_in(&netns, async {
        let changes = RulesetChanges::subscribe();
        let many = "echo 'table inet other { set many { type inet_service; elements = {' $(seq -s, 9000) '}; }; }' | nft -f -";
        for script in ["nft add table inet other", many, "nft flush ruleset"] {
            assert!(changes.next(ready(())).now_or_never().is_none());
            netns.run(&["sh", "-c", script]);
            timeout(TIMEOUT, changes.next(ready(()))).await.unwrap();
        }
    });
}

#[test]
fn cached_interfaces_have_each_change_at_once() {
    let netns = Netns::new("interfaces");
    run_in(&netns, async {
        let mut cache = InterfaceCache::default();
        for (script, links, addresses) in [
            ("true", 0, 0),
            ("ip link add test0 type bridge", 1, 0),
            ("ip address add 192.0.2.1/24 dev test0", 1, 1),
            ("true", 1, 1),
            ("seq -f 'address add 192.0.2.%g/32 dev test0' 2 250 | ip -batch -", 1, 250),
            ("ip link delete test0", 0, 0),
        ] {
            netns.run(&["sh", "-c", script]);
            let found = cache.get().await.unwrap();
            let own_links = found.links.iter().filter(|link| link.name == "test0");
            assert_eq!((own_links.count(), found.addresses.len()), (links, addresses), "{script}");
        }
    });
}
