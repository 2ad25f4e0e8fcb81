//! Collects the facts that [`doctor`] evaluates, from this machine and from the other members.
//!
//! A running daemon collects them itself, with its own access to files, links and sockets. Without a daemon, the
//! command `fizz doctor` runs the same code, but has no facts about other members. No check leaves a lasting change.
//! The daemon also examines itself regularly for the status: see [`watch`].

mod data;
mod backups;
mod federation;
mod http;
mod machine;
mod network;
mod peer_facts;
mod peers;
mod routine;
mod screening;
mod volumes;
mod watch;

pub(crate) use machine::is_clock_synchronized;

use std::{path::PathBuf, sync::Arc};

use fizz_api as api;
use fizz_doctor::{self as doctor, FactResult, Facts, FileSystem, Finding, MeshMode};
use fizz_io::random;
use fizz_model::NodeId;
use fizz_node::Event;
use fizz_runtime::Runtime;
use fizz_wire as wire;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;

use peer_facts::PeerFacts;

use super::{
    args::DaemonArgs,
    clock::Clock,
    config::{Config, NetworkDriver},
    federation::FederationController,
    http::HttpController,
    members::ClusterAdmin,
    mesh::MeshController,
};
use crate::{
    activity::Activities,
    data::data_watcher::DataWatcher,
    host::{
        file_systems::{own_file_systems, runtime_directories},
        port_holders,
    },
    services::Services,
};

/// Examines a machine.
pub struct Doctor {
    config: Config,
    runtime: Arc<dyn Runtime>,
    /// The running daemon, if it examines its own machine.
    daemon: Option<DaemonChecks>,
}

/// The checks that need a running daemon.
struct DaemonChecks {
    me: NodeId,
    admin: Arc<ClusterAdmin>,
    mesh: Option<MeshController>,
    http: HttpController,
    federation: FederationController,
    data: Arc<DataWatcher>,
    events: mpsc::Sender<Event>,
    activities: Activities,
    clock: Clock,
    /// A random id of this run of the daemon.
    run_id: String,
}

/// Examines this machine without a daemon, for the configuration that a daemon would have with these arguments.
pub fn examine_without_daemon(
    args: DaemonArgs,
) -> BoxFuture<'static, Result<wire::Examination, String>> {
    Box::pin(async move {
        let config = Config::load(&args).map_err(|error| error.to_string())?;
        Ok(Doctor::without_daemon(config).run_checks().await)
    })
}

impl Doctor {
    /// Examines a machine from outside its daemon, if it has one.
    #[must_use]
    pub fn without_daemon(config: Config) -> Self {
        let runtime = crate::containers::container_runtime::runtime(&config);
        Self { config, runtime, daemon: None }
    }

    /// Examines the machine of this daemon.
    pub(super) fn for_daemon(services: &Services) -> Self {
        let daemon = DaemonChecks {
            me: services.me,
            admin: Arc::clone(&services.admin),
            mesh: services.mesh.clone(),
            http: services.http.clone(),
            federation: services.federation.clone(),
            data: Arc::clone(&services.data),
            events: services.node.events.clone(),
            activities: services.activities.clone(),
            clock: services.clock,
            run_id: format!("{:016x}", random::number()),
        };
        Self {
            config: services.config.clone(),
            runtime: Arc::clone(&services.runtime),
            daemon: Some(daemon),
        }
    }

    async fn run_checks(&self) -> wire::Examination {
        let facts = self.collect_facts().await;
        let daemon = self.daemon.as_ref();
        wire::Examination {
            node: daemon.map(|_| self.config.node.name.to_string()),
            id: daemon.map(|daemon| daemon.me.to_string()),
            by: if daemon.is_some() { wire::Examiner::Daemon } else { wire::Examiner::Command },
            version: env!("CARGO_PKG_VERSION").to_owned(),
            checks: doctor::examine(&facts).into_iter().map(wire_check).collect(),
        }
    }

    async fn collect_facts(&self) -> Facts {
        let config = &self.config;
        let mesh = self.daemon.as_ref().and_then(|daemon| daemon.mesh.as_ref());
        // These wait for different things, so they run concurrently.
        let (peers, runtime, runtime_roots, ignores_memory_limits, dns, wireguard, file_servers) = tokio::join!(
            self.peer_facts(),
            machine::runtime_facts(
                config,
                &*self.runtime,
                self.daemon.as_ref().map(|daemon| daemon.me)
            ),
            runtime_directories(&*self.runtime),
            machine::ignores_memory_limits(&*self.runtime),
            network::dns_facts(mesh),
            network::wireguard_facts(config, self.mesh_mode()),
            self.file_server_facts(),
        );
        let (mtu, range, forwarding) = tokio::join!(
            network::mtu_facts(config),
            network::range_facts(config),
            network::forwarding_facts(mesh.is_some()),
        );
        let ingress_degraded = match mesh {
            Some(mesh) => mesh.degraded().await,
            None => None,
        };
        let ahead_ms = self.daemon.as_ref().and_then(DaemonChecks::clock_error_ms);
        Facts {
            ports: port_holders::inspect(config, self.mesh_mode()),
            peers: peers.examined,
            unexamined_peers: peers.unexamined,
            disk_stall: self.daemon.as_ref().and_then(|daemon| daemon.admin.disk_stall()),
            mtu,
            wireguard,
            bpf: machine::bpf_facts(ingress_degraded),
            clock: doctor::ClockFacts {
                is_synchronized: machine::is_clock_synchronized(),
                ahead_ms,
            },
            range,
            identity: self.identity_facts(),
            disks: self.disk_facts(&runtime_roots).await,
            runtime,
            ignores_memory_limits,
            forwarding,
            dns,
            http: self.http_facts().await,
            file_servers,
            data: self
                .daemon
                .as_ref()
                .map(|daemon| data::facts(&daemon.admin.view()))
                .ok_or_else(|| "checking data requires the daemon".to_owned()),
            backups: self.backup_facts(),
            federation: self.federation_facts(),
            tasks: self.daemon.as_ref().map(|daemon| daemon.activities.states()),
        }
    }

    async fn disk_facts(&self, runtime_roots: &[PathBuf]) -> Vec<FactResult<FileSystem>> {
        let own = own_file_systems(&self.config, runtime_roots);
        match &self.daemon {
            Some(daemon) => daemon.data.disks.add_to(own, &daemon.admin.view()).await,
            None => own.measured,
        }
    }

    fn identity_facts(&self) -> doctor::IdentityFacts {
        doctor::IdentityFacts {
            machine_id_hash: machine::machine_id_hash(),
            held_copy: crate::members::duplicate::held_copy(&self.config),
            refused_copies: self.daemon.iter().flat_map(DaemonChecks::refused_copies).collect(),
        }
    }

    fn mesh_mode(&self) -> MeshMode {
        match self.config.network.driver {
            NetworkDriver::Bridge => MeshMode::Disabled,
            NetworkDriver::Auto => MeshMode::Auto,
            NetworkDriver::Wireguard => MeshMode::Kernel,
            NetworkDriver::Userspace => MeshMode::Userspace,
        }
    }

    async fn http_facts(&self) -> FactResult<doctor::HttpFacts> {
        let daemon = self.daemon.as_ref().ok_or("checking routes requires the daemon")?;
        Ok(http::facts(&daemon.http, &daemon.admin.view(), daemon.clock.now().wall).await)
    }

    async fn file_server_facts(&self) -> FactResult<Vec<doctor::FileServerFacts>> {
        let daemon = self.daemon.as_ref().ok_or("checking volumes requires the daemon")?;
        Ok(volumes::facts(&*self.runtime, &daemon.admin.view()).await)
    }

    fn backup_facts(&self) -> FactResult<doctor::BackupFacts> {
        let daemon = self.daemon.as_ref().ok_or("checking backups requires the daemon")?;
        backups::facts(&daemon.admin.view(), daemon.clock.now().wall)
    }

    fn federation_facts(&self) -> FactResult<doctor::FederationFacts> {
        let daemon = self.daemon.as_ref().ok_or("checking links requires the daemon")?;
        let gateway = api::Federation::gateway(&daemon.federation);
        Ok(federation::facts(
            &daemon.admin.view(),
            gateway.unwrap_or_default(),
            daemon.clock.now().wall,
        ))
    }

    async fn peer_facts(&self) -> PeerFacts {
        match &self.daemon {
            Some(daemon) => daemon.peer_facts().await,
            None => PeerFacts::unknown("checking other nodes requires the daemon"),
        }
    }
}

impl api::Doctor for Doctor {
    fn examine(&self) -> BoxFuture<'_, wire::Examination> {
        Box::pin(self.run_checks())
    }

    fn inspect_address(
        &self,
        address: std::net::IpAddr,
    ) -> BoxFuture<'_, Result<api::AddressUse, String>> {
        Box::pin(async move {
            crate::floating::inspect(address).await.map_err(|error| error.to_string())
        })
    }

    fn bypassed_rules(&self) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async {
            if self.mesh_mode() == MeshMode::Disabled {
                Ok(vec![])
            } else {
                network::docker_user_rules().await
            }
        })
    }

    fn has_docker_firewall(
        &self,
        has_published_ports: bool,
    ) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async move {
            let has_rules = fizz_network::firewall::has_docker_rules(has_published_ports).await;
            has_rules.map_err(|error| error.to_string())
        })
    }

    fn check_peer(&self, peer: NodeId) -> BoxFuture<'_, Result<wire::PeerCheck, String>> {
        Box::pin(async move {
            let daemon = self.daemon.as_ref().ok_or("checking other nodes requires the daemon")?;
            daemon.check_peer(&self.config, peer).await
        })
    }
}

fn wire_check(check: doctor::Check) -> wire::Check {
    wire::Check {
        check: check.name.into(),
        state: check.severity.name().into(),
        summary: check.summary,
        findings: check.findings.into_iter().map(wire_finding).collect(),
    }
}

fn wire_finding(finding: Finding) -> wire::Finding {
    let Finding { severity, fault, seen, why, cure } = finding;
    wire::Finding { state: severity.name().into(), fault, seen, why, cure }
}
