//! Whether two containers of one replica may run at the same time. This is a part of a service's [nature](crate::nature), and
//! `agent::once_gate` enforces it.

use fizz_cluster::state::{DataIdentity, EncodingVersion, Feature};
use fizz_model::{
    ServiceKey, ServiceName,
    spec::{NetworkPartitionMode, NodeAttribute, ServiceSpec, UpdateOrder, VolumeSharing},
};

use crate::{
    data::{
        anonymous::anonymous_volumes,
        writers::{Access, accesses},
    },
    projects::parsed_project::ParsedProject,
    store::Store,
};

/// In a drain, an older node would wait for the new container to start, while a newer one waits for the old one to stop.
pub(crate) const RUNS_ONCE: Feature = Feature {
    name: "services that run once",
    encoding_version: EncodingVersion(17),
    first_release: "0.8",
};

/// Whether two containers of a replica may run at once, and why not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Overlap {
    /// They may: the service has clients or several replicas, or its file says so.
    #[default]
    Allowed,
    /// Its file makes it a singleton, which `agent::singleton` enforces.
    Singleton,
    /// Its only replica writes to data of one node. The records of that data keep it there.
    LocalData,
    /// Another service waits for it to complete.
    Migration,
    /// It runs on a schedule.
    Schedule,
    /// Its only replica writes to storage that other nodes can reach.
    SharedStorage,
    /// Nothing connects to its only replica, so it finds its work by itself.
    Worker,
}

/// What a deployment adds to the definition of a service.
#[derive(Clone, Copy)]
pub(crate) struct Deployed {
    pub(crate) replicas: u32,
    pub(crate) is_migration: bool,
}

impl Overlap {
    /// The answer for a service's current version.
    pub(crate) fn of(store: &Store, key: &ServiceKey) -> Self {
        let parsed = store.projects.get(&key.project);
        let Some((parsed, record)) = parsed.zip(store.state.services().get(key)) else {
            return Self::Allowed;
        };
        let is_migration = parsed.version.migrations.contains(&key.service);
        let deployed = Deployed { replicas: record.replicas, is_migration };
        Self::in_project(store, parsed, &key.service, deployed)
    }

    /// The answer for a service of a project that is deployed or planned.
    pub(crate) fn in_project(
        store: &Store,
        parsed: &ParsedProject,
        service: &ServiceName,
        deployed: Deployed,
    ) -> Self {
        let Some(spec) = parsed.spec.services.get(service) else { return Self::Allowed };
        if parsed.is_singleton(service) {
            return Self::Singleton;
        }
        let partition = spec.x_fizz.partition.or(parsed.spec.x_fizz.partition);
        if partition == Some(NetworkPartitionMode::Available)
            || spec.deploy.mode.is_global()
            || !store.can_write(RUNS_ONCE)
        {
            return Self::Allowed;
        }

        if spec.x_fizz.cron.is_some() {
            return Self::Schedule;
        }
        if deployed.is_migration {
            return Self::Migration;
        }
        if deployed.replicas > 1 {
            return Self::Allowed;
        }

        let key = ServiceKey { project: parsed.spec.name.clone(), service: service.clone() };
        let mut written = accesses(store, spec, &parsed.spec);
        written.retain(Access::changes_data);
        if written.iter().any(|data| is_shared(store, parsed, &key, data)) {
            Self::SharedStorage
        } else if written.iter().any(|data| !is_on_each_node(parsed, data))
            || has_anonymous_data(store, &key)
        {
            Self::LocalData
        } else if parsed.has_clients(service) {
            Self::Allowed
        } else {
            Self::Worker
        }
    }

    /// Whether `agent::once_gate` keeps its containers apart.
    pub(crate) fn is_gated(self) -> bool {
        match self {
            Self::Allowed | Self::Singleton | Self::LocalData => false,
            Self::Migration | Self::Schedule | Self::SharedStorage | Self::Worker => true,
        }
    }

    /// Whether the gate also lets the old container stop first in an update or a drain. A worker's file may ask for the
    /// other order.
    pub(crate) fn stops_first(self, spec: &ServiceSpec) -> bool {
        let starts_first = spec.deploy.update.order == UpdateOrder::StartFirst;
        self.is_gated() && !(self == Self::Worker && starts_first)
    }

    /// The answer as sentences for users, with the key that changes it.
    pub(crate) fn describe(self) -> String {
        let reason = match self {
            Self::Allowed => {
                return "It may run on both sides of a partition. To prevent that, set `x-fizz.partition: singleton`."
                    .to_owned();
            }
            Self::Singleton => {
                return "It is a singleton, because of `x-fizz.partition` or of standby copies, so it never runs twice."
                    .to_owned();
            }
            Self::LocalData => "it stays with its data",
            Self::Migration => "it is a migration",
            Self::Schedule => "it runs on a schedule",
            Self::SharedStorage => "it writes to storage that other nodes can reach",
            Self::Worker => "it has one replica, and nothing connects to it",
        };
        format!(
            "It never runs twice, because {reason}. To allow that, set `x-fizz.partition: available`."
        )
    }
}

/// Whether other nodes may have the same files under the name of this data.
fn is_shared(store: &Store, parsed: &ParsedProject, key: &ServiceKey, data: &Access) -> bool {
    let mut records = store.state.data_named(&data.name);
    if data.is_on_network
        || records.any(|(_, record)| record.identity == Some(DataIdentity::NetworkFileSystem))
    {
        return true;
    }

    // A node stops advertising a path once it finds it on a network file system. The record of the data may say so later.
    if !parsed.rules.get(&key.service).is_some_and(|rules| rules.paths().contains(&data.name)) {
        return false;
    }
    let mut running = store.containers.of_service(key).filter(|it| it.state.is_up());
    running.any(|container| {
        let paths = store.projects.data_paths(key, container.template_hash, &store.state);
        let node = store.state.nodes().get(&container.node);
        paths.is_some_and(|paths| paths.contains(&data.name))
            && node.is_some_and(|node| !node.local_resources.contains(&data.name))
    })
}

/// Whether the file says that each node has its own data of this name, so that replicas move freely.
fn is_on_each_node(parsed: &ParsedProject, data: &Access) -> bool {
    let volume = parsed.spec.volume_named(&data.name);
    volume.is_some_and(|volume| volume.x_fizz.sharing == Some(VolumeSharing::PerNode))
}

/// Whether only one node can run a service: its file names the node, or only that node has its data or its image. The other
/// side of a partition then can't start it.
pub(crate) fn is_bound_to_one_node(store: &Store, key: &ServiceKey) -> bool {
    let Some((spec, rules)) = store.projects.spec_of(key).zip(store.projects.rules_of(key)) else {
        return false;
    };
    let names_node = spec.deploy.placement.constraints.iter().any(|constraint| {
        constraint.must_be_equal
            && matches!(constraint.attribute, NodeAttribute::Id | NodeAttribute::Hostname)
    });
    let data = rules.local_volumes_and_paths().filter(|name| !rules.is_disposable(name));
    let mut resources = data.chain(rules.image());

    names_node
        || spec.x_fizz.nodes.len() == 1
        || resources.any(|name| store.node_cache.nodes_with_data_or_image(name).count() == 1)
}

fn has_anonymous_data(store: &Store, key: &ServiceKey) -> bool {
    anonymous_volumes(store, key).any(|volume| volume.record.is_needed())
}
