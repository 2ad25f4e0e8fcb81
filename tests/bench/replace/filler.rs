//! Fills a node's store with members and projects that exist only as records. These are copies of what the daemon has
//! written for itself and for a real project, the *blueprint*.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::Arc,
};

use fizz_cluster::state::{
    Change, ClusterState, ContainerRecord, DeploymentRecord, IpAllocation, MeshRecord, NodeRecord,
    RevisionKey, RevisionRecord, Rollout, ServiceRecord, Template, WriterId,
};
use fizz_daemon::{clock::Clock, store::Store};
use fizz_model::{
    ContainerId, NodeId, ProjectName, PublicKey, Random, RuntimeId, ServiceKey, Slot,
};
use ipnet::Ipv4Net;

/// The name of the real project.
pub(crate) const BLUEPRINT: &str = "blueprint";

/// The beginning of the names of its copies.
pub(crate) const PROJECT_PREFIX: &str = "filler";

/// The constraint of the blueprint's services, and that of their copies.
pub(crate) const ON_REAL_NODE: &str = "node.hostname == a";
const ON_OTHER_NODES: &str = "node.hostname != a";

/// The replicas of each copied service.
const REPLICAS: u32 = 50;

/// The other members, whatever the number of containers. A node can be a watcher of at most this many at once.
pub(crate) const MEMBERS: usize = 16;
const BLOCKS_PER_MEMBER: usize = 3;

/// The prefix length of the default `network.overlay`.
const MESH_PREFIX: u8 = 16;

/// The members get unused addresses in the lab's network, from this many after that of the real node.
const ADDRESS_OFFSET: u32 = 100;

/// What was added to the store so far.
pub(crate) struct Filler {
    random: Random,
    members: Vec<Member>,
    projects: usize,
    containers: usize,
}

struct Member {
    id: NodeId,
    free_addresses: Vec<Ipv4Addr>,
}

impl Filler {
    pub(crate) fn new() -> Self {
        Self { random: Random::new(1), members: vec![], projects: 0, containers: 0 }
    }

    /// Adds projects to the store of a stopped daemon, until they have this many containers.
    pub(crate) fn grow_to(&mut self, data_dir: &Path, containers: usize) {
        let (store, mut state) = Store::open(data_dir, None).unwrap();
        let original = state.clone();
        let mut changes = vec![];
        if self.members.is_empty() {
            self.add_members(&original, &mut changes);
        }
        while self.containers < containers {
            self.add_project(&original, &mut changes);
        }
        let update = state.write_changes(changes, Clock::start().now().wall);
        store.commit(&[update]).unwrap();
    }

    fn add_members(&mut self, state: &ClusterState, changes: &mut Vec<Change>) {
        let (_, node) = state.members().next().unwrap();
        let mesh = node.mesh.as_ref().expect("the node is not in the mesh");
        let (own_block, claimed_at) = mesh.claims.first_key_value().unwrap();
        let mesh_range = Ipv4Net::new(own_block.network(), MESH_PREFIX).unwrap().trunc();
        let all_blocks = mesh_range.subnets(own_block.prefix_len()).unwrap();
        let free_blocks: Vec<Ipv4Net> =
            all_blocks.filter(|block| !mesh.claims.contains_key(block)).collect();
        let Some(SocketAddr::V4(own_address)) = node.address else {
            panic!("the node has no IPv4 address");
        };
        let wireguard_port = mesh.endpoints.first().expect("the node has no endpoint").port();

        for (number, blocks) in (0_u32..).zip(free_blocks.chunks(BLOCKS_PER_MEMBER).take(MEMBERS)) {
            let ip = Ipv4Addr::from(u32::from(*own_address.ip()) + ADDRESS_OFFSET + number);
            let mesh = MeshRecord {
                key: PublicKey(std::array::from_fn(|_| self.random.next_u64() as u8)),
                endpoints: vec![SocketAddr::from((ip, wireguard_port))],
                claims: blocks.iter().map(|block| (*block, *claimed_at)).collect(),
                ..mesh.clone()
            };
            let record = NodeRecord {
                name: format!("member{number}").parse().unwrap(),
                address: Some(SocketAddr::from((ip, own_address.port()))),
                writer: WriterId(self.random.next_u64()),
                mesh: Some(mesh),
                ..node.clone()
            };
            let id = NodeId(self.random.next_u128());
            changes.push(Change::Node(id, Some(Arc::new(record))));
            // The first address of a block is its gateway.
            let free_addresses = blocks.iter().flat_map(|block| block.hosts().skip(1)).collect();
            self.members.push(Member { id, free_addresses });
        }
    }

    fn add_project(&mut self, state: &ClusterState, changes: &mut Vec<Change>) {
        let blueprint: ProjectName = BLUEPRINT.parse().unwrap();
        let project: ProjectName = format!("{PROJECT_PREFIX}{}", self.projects).parse().unwrap();
        self.projects += 1;

        let deployment = state.deployments().get(&blueprint).unwrap();
        assert!(deployment.overlay, "the blueprint is not in the mesh");
        let deployment = DeploymentRecord {
            model: rename(&deployment.model, &project).into(),
            ..DeploymentRecord::clone(deployment)
        };
        changes.push(Change::Deployment(project.clone(), Some(Arc::new(deployment))));

        for (key, revision) in state.revisions_of(&blueprint) {
            let mut revision = RevisionRecord::clone(revision);
            revision.model = rename(&revision.model, &project).into();
            for template in revision.services.values_mut() {
                *template = copy_template(template, &project);
            }
            let key = RevisionKey { project: project.clone(), ..key.clone() };
            changes.push(Change::Revision(key, Some(Arc::new(revision))));
        }

        for (key, service) in state.services_of(&blueprint) {
            let container = state.containers().find(|it| it.service == *key && it.is_serving());
            let container = container.expect("a service of the blueprint has no healthy container");
            let key = ServiceKey { project: project.clone(), service: key.service.clone() };
            for slot in 1..=REPLICAS {
                self.add_container(container, &key, Slot(slot), changes);
            }
            let service = ServiceRecord {
                template: copy_template(&service.template, &project),
                previous: None,
                rollout: Rollout::default(),
                target_nodes: BTreeMap::new(),
                replicas: REPLICAS,
                ..ServiceRecord::clone(service)
            };
            changes.push(Change::Service(key, Some(Arc::new(service))));
        }
    }

    /// Adds a container with its address. The members get them in turn.
    fn add_container(
        &mut self,
        original: &ContainerRecord,
        key: &ServiceKey,
        slot: Slot,
        changes: &mut Vec<Change>,
    ) {
        let member = &mut self.members[self.containers % MEMBERS];
        self.containers += 1;
        let address = member.free_addresses.pop().expect("the member's blocks are full");
        let id = ContainerId(self.random.next_u128());
        let networks = original.addresses.keys().map(|network| rename(network, &key.project));
        let record = ContainerRecord {
            id,
            node: member.id,
            service: key.clone(),
            slot,
            name: format!("{}-{}-{slot}", key.project, key.service).parse().unwrap(),
            runtime_id: Some(RuntimeId(format!("{id}{id}").into())),
            addresses: networks.map(|network| (network, address.to_string())).collect(),
            ..original.clone()
        };
        changes.push(Change::Container(id, Some(Arc::new(record))));
        changes.push(Change::IpAllocation(IpAllocation::new(address, id), Some(Arc::new(()))));
    }
}

fn copy_template(template: &Template, project: &ProjectName) -> Template {
    let definition = rename(&template.definition, project);
    assert!(definition.contains(ON_REAL_NODE), "the blueprint has no constraint: {definition}");
    let definition = definition.replace(ON_REAL_NODE, ON_OTHER_NODES).into();
    Template { definition, ..template.clone() }
}

/// Replaces the blueprint's name, also as a part of its network's name.
fn rename(text: &str, project: &ProjectName) -> String {
    text.replace(BLUEPRINT, project.as_str())
}
