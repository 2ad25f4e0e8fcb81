//! Where the addresses of removed, stopped and unreachable containers lead.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

use fizz_compose::{decode, json::to_tree, problem::Problems};
use fizz_model::{ClusterId, ContainerId, ContainerState, NodeId, Slot, WallTime};
use serde_json::{Value, json};

use super::{NEW, node_record, web};
use crate::{
    state::{Change, ClusterState, ContainerRecord, FormerAddressRecord, IpAllocation, WriterId},
    topology::{AddressLayout, RedirectCache, TopologyInputs, zone::NetworkName},
};

/// A cluster of two nodes as the first one sees it. An address is written as its last two digits: 21 is `10.100.2.21`, on the
/// second node.
struct Shop {
    inputs: TopologyInputs,
    writes_data: bool,
}

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 100, number / 10, number)
}

fn node_of(number: u8) -> NodeId {
    NodeId((number / 10).into())
}

impl Shop {
    fn new(mut service: Value) -> Self {
        service["image"] = json!("web");
        service["networks"] = json!({"default": null});
        let model = json!({"name": "shop", "networks": {"default": {"name": "net"}}, "services": {"web": service}});
        let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
        let inputs = TopologyInputs {
            plan: AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24).unwrap(),
            me: NodeId(1),
            state: Arc::new(ClusterState::new(WriterId(1))),
            projects: [(project.name.clone(), Arc::new(project))].into(),
            extensions: BTreeMap::new(),
            unreachable: BTreeSet::new(),
        };
        let mut shop = Self { inputs, writes_data: false };
        for node in [1, 2] {
            shop.write(Change::Node(NodeId(node), Some(Arc::new(node_record(node)))));
        }
        shop
    }

    fn write(&mut self, change: Change) {
        drop(Arc::make_mut(&mut self.inputs.state).write_change(change, WallTime(0)));
    }

    fn former(&mut self, number: u8, slot: u32) {
        let record =
            FormerAddressRecord { service: web(), slot: Slot(slot), node: node_of(number) };
        self.write(Change::FormerAddress(address(number), Some(Arc::new(record))));
    }

    /// Adds a healthy container, and then changes it.
    fn container(&mut self, number: u8, slot: u32, edit: impl FnOnce(&mut ContainerRecord)) {
        let id = ContainerId(number.into());
        let mut record = ContainerRecord {
            slot: Slot(slot),
            state: ContainerState::Healthy,
            has_health_check: true,
            ..ContainerRecord::pending(id, node_of(number), web(), NEW, WallTime(0))
        };
        record.handled_start_requests = 1_u64.into();
        edit(&mut record);
        self.write(Change::Container(id, Some(Arc::new(record))));
        let allocation = IpAllocation::new(address(number), id);
        self.write(Change::IpAllocation(allocation, Some(Arc::new(()))));
    }

    fn redirects_on(&self, network: &str) -> Vec<String> {
        let networks = [&NetworkName(network.into())];
        let inputs = Arc::new(self.inputs.clone());
        let without_data = (!self.writes_data).then(web).into_iter().collect();
        let redirects = RedirectCache::default().of(&networks, &inputs, &without_data);
        let number = |address: &Ipv4Addr| address.octets()[3].to_string();
        let mut lines = vec![];
        for (from, redirect) in redirects.iter() {
            let to = redirect.to.as_ref().map_or_else(|| "refused".to_owned(), number);
            let exempt = redirect.exempt_clients.iter().map(|it| format!(" except {}", number(it)));
            lines.push(format!("{} {to}{}", number(from), exempt.collect::<String>()));
        }
        lines
    }

    fn redirects(&self) -> Vec<String> {
        self.redirects_on("net")
    }
}

#[test]
fn a_former_address_leads_to_its_own_replica_and_otherwise_to_another() {
    let mut shop = Shop::new(json!({}));
    shop.former(21, 1);
    shop.former(22, 2);
    assert_eq!(shop.redirects(), ["21 refused", "22 refused"]);

    shop.container(11, 2, |_| {});
    assert_eq!(shop.redirects(), ["21 11 except 11", "22 11"]);
    shop.container(12, 1, |it| it.state = ContainerState::Running);
    assert_eq!(shop.redirects(), ["21 11 except 11 except 12", "22 11"], "it is starting");
    shop.container(12, 1, |_| {});
    assert_eq!(shop.redirects(), ["21 12", "22 11"]);
    assert!(shop.redirects_on("other").is_empty());
}

#[test]
fn a_replica_with_data_or_a_role_never_stands_in_for_another() {
    let with_data = Shop { writes_data: true, ..Shop::new(json!({})) };
    let with_role = Shop::new(json!({"x-fizz": {"primary": {"test": "true"}}}));
    for mut shop in [with_data, with_role] {
        shop.former(21, 1);
        shop.container(11, 2, |_| {});
        shop.container(23, 3, |_| {});
        shop.inputs.unreachable = [NodeId(2)].into();
        assert_eq!(shop.redirects(), ["21 refused"]);

        shop.container(12, 1, |it| it.state = ContainerState::Running);
        shop.container(13, 3, |_| {});
        assert_eq!(shop.redirects(), ["21 12", "23 13"]);
    }
}

#[test]
fn the_replicas_of_a_global_service_differ_by_their_nodes() {
    let mut shop = Shop { writes_data: true, ..Shop::new(json!({"deploy": {"mode": "global"}})) };
    shop.former(21, 1);
    shop.container(11, 1, |_| {});
    assert_eq!(shop.redirects(), ["21 refused"]);
    shop.container(22, 1, |_| {});
    assert_eq!(shop.redirects(), ["21 22"]);
}

#[test]
fn a_running_container_gives_up_its_address_only_during_an_update() {
    let mut shop = Shop::new(json!({}));
    shop.container(21, 1, |_| {});
    for state in [ContainerState::Pending, ContainerState::Running, ContainerState::Unhealthy] {
        shop.container(22, 1, |it| it.state = state);
        assert!(shop.redirects().is_empty(), "{state:?}");
    }

    shop.former(22, 1);
    shop.container(22, 1, |it| it.state = ContainerState::Running);
    assert_eq!(shop.redirects(), ["22 21"], "it is starting beside its predecessor");
    shop.container(22, 1, |_| {});
    shop.container(21, 1, ContainerRecord::withdraw);
    assert_eq!(shop.redirects(), ["21 22"]);

    shop.container(21, 2, |_| {});
    shop.container(22, 1, |it| it.state = ContainerState::Running);
    assert!(shop.redirects().is_empty(), "it is starting beside another replica");
}

#[test]
fn an_address_that_another_service_has_got_is_not_redirected() {
    let mut shop = Shop::new(json!({}));
    shop.former(21, 1);
    shop.container(22, 1, |_| {});
    shop.container(21, 1, |it| it.service.service = "db".parse().unwrap());
    assert!(shop.redirects().is_empty());
}
