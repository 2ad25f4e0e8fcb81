//! The `x-fizz` extension fields of a Compose file: settings that the Compose specification does not have.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use super::{AutoUpdateSpec, BackupSpec, HttpRoute, PrimaryCheck};
use crate::{GroupName, Millis, NeighbourName, Schedule, ServiceName, TimeZone};

/// `export` of a service: the other clusters that may connect to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportSpec {
    /// These clusters.
    pub to: BTreeSet<NeighbourName>,
    /// The TCP ports of the containers that they may connect to.
    pub ports: BTreeSet<u16>,
}

/// `x-fizz` of a service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceFizzSettings {
    /// Labels that its nodes must have: `placement.labels`.
    pub node_labels: BTreeMap<String, String>,
    /// The names of the nodes that it may run on: `placement.nodes`. If empty, it may run on any node.
    pub nodes: Vec<String>,
    /// Its affinities to other services: `placement.affinity` and `placement.anti_affinity`.
    pub affinities: Vec<Affinity>,
    /// `group`: its replicas are members of this group, of which at most one is taken away at a time.
    pub group: Option<GroupName>,
    /// Its behaviour during a network partition.
    pub partition: Option<NetworkPartitionMode>,
    /// The settings of its published ports.
    pub ingress: Option<IngressSpec>,
    /// `http`: the requests that the HTTP proxy of every node routes to it.
    pub http: Vec<HttpRoute>,
    /// `export`: the other clusters that may connect to it.
    pub export: Option<ExportSpec>,
    /// `update.canary`: the number of replicas that run the new version until a user promotes the rollout.
    pub canary: Option<u32>,
    /// `update.canary_weight`: the percentage of connections to published ports that all canaries together get. `None`:
    /// each canary gets as many as any other replica.
    pub canary_weight: Option<u32>,
    /// `update.snapshot`: its data is copied before each update of the project.
    pub snapshot: bool,
    /// `auto_update`: it follows the newer images of its registry.
    pub auto_update: Option<AutoUpdateSpec>,
    /// `health.failed_after`: the number of consecutive failures of the health check after which the container is
    /// replaced. Without it, only a stateless server is replaced, after twice the retries of the health check.
    pub failed_after: Option<u32>,
    /// `primary`: the check that finds the replica that gets the service's connections.
    pub primary: Option<PrimaryCheck>,
    /// `placeholders`: its containers get the values of Swarm's placeholders, and not their text.
    pub placeholders: bool,
    /// `job`: it runs to completion.
    pub job: Option<JobSpec>,
    /// `cron`: it runs on a schedule.
    pub cron: Option<CronSpec>,
    /// `pre_deploy.service`: the job that must complete for each version of the service before that version is rolled
    /// out.
    pub pre_deploy: Option<ServiceName>,
    /// `x-fizz.backup` of its bind mounts, by their paths on the node.
    pub bind_backups: BTreeMap<String, BackupSpec>,
    /// `disposable`: all its data is scratch data, so it may start empty.
    pub disposable: bool,
    /// The paths in the container of the mounts that have `x-fizz.disposable`.
    pub disposable_mounts: BTreeSet<String>,
}

impl ServiceFizzSettings {
    /// The routes that can forward requests to the service.
    pub fn forwarding_routes(&self) -> impl Iterator<Item = &HttpRoute> {
        self.http.iter().filter(|route| route.forwards())
    }

    /// Whether the HTTP proxy can forward requests to the service.
    #[must_use]
    pub fn is_routed(&self) -> bool {
        self.forwarding_routes().next().is_some()
    }

    /// Whether the data at a path in the container is scratch data.
    #[must_use]
    pub fn is_disposable(&self, target: &str) -> bool {
        self.disposable || self.disposable_mounts.contains(target)
    }
}

/// `x-fizz` of a top-level volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeFizzSettings {
    /// Its backups.
    pub backup: Option<BackupSpec>,
    /// Its standby copies.
    pub standby: Option<StandbyCopySpec>,
    /// `disposable`: it has scratch data, so its services may start empty.
    pub disposable: bool,
    /// How the replicas of a service share it. `None`: each stays with the data that it first used.
    pub sharing: Option<VolumeSharing>,
    /// `derived_from`: the key of the volume whose data this one only describes. It starts empty when that is replaced.
    pub derived_from: Option<String>,
}

/// `x-fizz.sharing` of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeSharing {
    /// Each replica has a volume of its own, whose name ends with the replica's number.
    PerReplica,
    /// The replicas on a node share that node's volume, and may move freely.
    PerNode,
    /// All replicas run on one node, and share the volume.
    Shared,
}

/// `x-fizz.standby` of a volume: copies on other nodes, with which its services continue if its node dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StandbyCopySpec {
    /// The number of other nodes that keep a copy.
    pub copies: u8,
    /// The time from one copy to the next.
    pub every: Millis,
}

/// An affinity or anti-affinity to another service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Affinity {
    /// The other service, in the same project.
    pub service: ServiceName,
    /// Whether their containers should run on the same nodes. Otherwise they should run on different nodes.
    pub is_near: bool,
}

/// The behaviour of a service during a network partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkPartitionMode {
    /// Both sides run it, so that there can be more replicas than wanted.
    Available,
    /// No replica runs twice. A side without a quorum stops it.
    Singleton,
}

/// The settings of a service's published ports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IngressSpec {
    /// Whether replicas on the node that receives a connection are preferred.
    pub local_first: bool,
    /// `affinity: source`: whether all connections from one client address are routed to the same replica.
    pub affinity: bool,
    /// The client addresses that are allowed. If empty, all are.
    pub allow: BTreeSet<IpNet>,
    /// How long open connections may continue after a container is replaced.
    pub drain: Option<Millis>,
}

/// `job`: settings of a service that runs to completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobSpec {
    /// The maximum number of retries of a failed replica.
    pub retries: u32,
    /// The maximum duration of a run.
    pub timeout: Option<Millis>,
}

/// `cron`: settings of a service that runs on a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CronSpec {
    /// The schedule, in the format of crontab(5).
    pub schedule: Schedule,
    /// The time zone of the schedule. The default is UTC.
    pub time_zone: TimeZone,
    /// What happens at a tick (a scheduled time) if the last run has not ended.
    pub concurrency: ConcurrencyPolicy,
    /// What happens after a tick whose run did not start in time.
    pub missed: MissedRunPolicy,
}

/// What happens at a tick if the last run has not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConcurrencyPolicy {
    /// The tick is skipped.
    #[default]
    Forbid,
    /// Both runs continue at the same time.
    Allow,
    /// The last run is stopped.
    Replace,
}

/// What happens after a tick whose run did not start in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MissedRunPolicy {
    /// The run is skipped.
    #[default]
    Skip,
    /// One run starts late, however many were missed.
    RunOnce,
}
