//! Quarantines a daemon whose data directory is a copy of that of a running node, as on a cloned machine.
//!
//! A daemon in *quarantine* runs no node: it sends no datagram, and touches no container, volume or record. It answers
//! every request with the cause. The cause is stored in the data directory, so that the copy does not take the node's
//! place when the original is restarted. Only a person ends the quarantine, by removing that file or the whole directory.

use std::{future::pending, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use fizz_api as api;
use fizz_cluster::state::ClusterState;
use fizz_doctor::HeldCopy;
use fizz_io::tick;
use fizz_model::NodeState;
use fizz_wire as wire;
use tokio::time::{interval, sleep};
use tracing::{error, info};

use super::{ClusterAdmin, PresenceCheck};
use crate::{
    activity::Activity,
    config::Config,
    host::systemd,
    listeners::socket::ApiSocket,
    mesh,
    persistence::{data_directory::DataDirectory, disk},
    tasks::Tasks,
};

/// The file in the data directory whose existence quarantines the daemon. Its content is the cause, for people.
const MARKER_FILE: &str = "duplicate";

/// How often a quarantined daemon checks whether the file was removed.
const MARKER_INTERVAL: Duration = Duration::from_secs(1);

/// How often a quarantined daemon lets the members know that it exists.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(15);

/// How often a running daemon checks whether it is cut off because of another one.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// A daemon that must be quarantined.
pub(crate) struct Quarantine {
    copy: HeldCopy,
    check: PresenceCheck,
}

/// Whether the daemon must be quarantined: it was before, or another daemon runs as its node now.
pub(crate) async fn find(
    config: &Config,
    data: &DataDirectory,
    state: &ClusterState,
) -> Option<Quarantine> {
    let credentials = data.credentials.as_ref()?;
    let identity = Arc::clone(&data.identity);
    let keys = credentials.keys.clone();
    let check = PresenceCheck::new(identity, credentials.id, keys, state);
    let copy = match held_copy(config) {
        Some(copy) => copy,
        None => {
            let running_at = check.before_start().await?;
            let record = state.nodes().get(&data.identity.id());
            mark(config, record.map_or(&config.node.name, |node| &node.name).as_str(), running_at)
        }
    };
    Some(Quarantine { copy, check })
}

/// The stored cause of a quarantine, if there is one.
pub(crate) fn held_copy(config: &Config) -> Option<HeldCopy> {
    let cause = disk::read_optional(&marker_path(config)).ok()??;
    Some(describe(config, String::from_utf8_lossy(&cause).trim().to_owned()))
}

fn marker_path(config: &Config) -> PathBuf {
    config.data_dir.join(MARKER_FILE)
}

fn describe(config: &Config, cause: String) -> HeldCopy {
    let data_dir = config.data_dir.display().to_string();
    HeldCopy { cause, data_dir, marker: marker_path(config).display().to_string() }
}

/// Stores that this machine's node, which has this name, runs at another address.
fn mark(config: &Config, name: &str, running_at: IpAddr) -> HeldCopy {
    let cause = format!(
        "this machine has a copy of the data directory of node `{name}`, which is already running at {running_at}"
    );
    if let Err(error) = disk::write_durably(&marker_path(config), cause.as_bytes(), 0o600) {
        error!(%error, "can't record that this machine is a copy; it will be checked again");
    }
    describe(config, cause)
}

impl Quarantine {
    /// Lasts until the daemon must stop, or the stored cause is removed.
    pub(crate) async fn run(
        self,
        config: &Config,
        socket: &ApiSocket,
        doctor: Arc<dyn api::Doctor>,
        tasks: &Tasks,
    ) {
        let Self { copy, check } = self;
        let detail = format!("{}, so Fizz is inactive here", copy.cause);
        let hint = copy.ways_out().join("; ");
        error!("{detail}: {hint}");
        // A WireGuard device with the node's key would take traffic away from the node.
        mesh::remove_stale_mesh(config).await;
        systemd::ready(&detail);
        let problem = wire::Problem {
            kind: wire::ProblemKind::DuplicateNode,
            title: "duplicate node".to_owned(),
            status: 503,
            detail,
            hint,
            problems: vec![],
        };
        let announce = async {
            loop {
                check.announce().await;
                sleep(ANNOUNCE_INTERVAL).await;
            }
        };
        let until_released = async {
            let mut ticks = interval(MARKER_INTERVAL);
            ticks.tick().await;
            loop {
                ticks.tick().await;
                systemd::alive();
                if held_copy(config).is_none() {
                    return info!("{} was removed; starting the node", copy.marker);
                }
            }
        };
        tokio::select! {
            () = api::serve_refusal(&socket.listener, problem, doctor) => {}
            () = announce => {}
            () = until_released => {}
            () = tasks.stopping().cancelled_owned() => {}
        }
    }
}

/// Restarts a running daemon into quarantine if the members ignore it because another daemon runs as its node. That
/// happens if it could reach none of them at its start.
pub(crate) async fn watch(admin: Arc<ClusterAdmin>, activity: Activity) {
    // A copy soon writes its own host name into the node's record.
    let name = admin.view().name_of(admin.view().me);
    loop {
        sleep(tick::until_next(WATCH_INTERVAL)).await;
        let _run = activity.begin_run();
        let view = admin.view();
        let is_cut_off = view.cluster.as_ref().is_some_and(|cluster| {
            !cluster.members.is_empty()
                && cluster.members.values().all(|member| member.state != NodeState::Alive)
        });
        let Some(check) = is_cut_off.then(|| admin.presence_check()).flatten() else { continue };
        if let Some(running_at) = check.ask_members().await {
            mark(admin.config(), &name, running_at);
            admin.restart_requested().cancel();
            return pending().await;
        }
    }
}
