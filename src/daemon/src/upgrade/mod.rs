//! Upgrades this node during a rolling upgrade of the cluster's Fizz binary, which handles one node at a time.
//!
//! Each node derives which node is next from the upgrade's replicated record (`NodeView::upgrade_step`). That
//! node fetches the new binary from another one and checks it. Then its daemon stops the node's state machine and
//! starts a [trial]: the new binary runs as a child process until it is ready. Only then does the new binary replace
//! the daemon's process. Later starts also run it instead of the installed binary ([`BinaryStore`]).

pub(crate) mod binaries;
mod step;
pub(crate) mod trial;

use std::{
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_api::Cluster as _;
use fizz_cluster::state::UpgradeRecord;
use fizz_io::lock;
use fizz_model::{BlobDigest, WallTime};
use fizz_node::{Request, UpgradeRequest, UpgradeStep};
use tokio::time::sleep;
use tracing::{info, warn};

use super::{
    members::{ClusterAdmin, Peers},
    tasks,
};
use crate::{
    activity::Activity,
    node_handle::NodeHandle,
    services::Services,
    upgrade::binaries::{BinaryStore, Failure},
};
use step::{Step, next_step};
pub(super) use trial::{TrialResult, check_predecessor, encoding_version, is_trial, run_trial};

/// How long to wait for a progress report to reach the other nodes. They must know that this node is upgrading before
/// its daemon stops.
const REPORT_PROPAGATION: Duration = Duration::from_secs(1);

/// How long to wait after a report before the record is read again.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// A binary to test in a trial.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) binary: BlobDigest,
    /// The start time of the upgrade, which serves as its id.
    pub(super) started: WallTime,
}

/// Passes a candidate from the [`Upgrader`] to the daemon, which stops the node for the trial.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingCandidate(Arc<Mutex<Option<Candidate>>>);

impl PendingCandidate {
    fn put(&self, candidate: Candidate) {
        *lock(&self.0) = Some(candidate);
    }

    /// Takes the candidate, if there is one.
    pub(super) fn take(&self) -> Option<Candidate> {
        lock(&self.0).take()
    }
}

/// Follows the upgrade's record, and upgrades this node once it is next.
pub(super) struct Upgrader {
    node: NodeHandle,
    peers: Peers,
    admin: Arc<ClusterAdmin>,
    /// The binaries on this node's disk.
    binaries: BinaryStore,
    /// Receives the candidate just before the node stops for its trial.
    candidate: PendingCandidate,
}

impl Upgrader {
    pub(super) fn new(services: &Services, candidate: PendingCandidate) -> Self {
        Self {
            node: services.node.clone(),
            peers: services.peers.clone(),
            admin: Arc::clone(&services.admin),
            binaries: BinaryStore::at(&services.config.data_dir),
            candidate,
        }
    }

    /// Runs until the daemon stops, or this node can't be upgraded.
    pub(super) async fn run(mut self, activity: Activity) {
        let mut running_binary = None;
        // The failure is kept here, too, as a full disk may not take it.
        let mut last_failure = None;
        loop {
            let view = Arc::clone(&self.node.views.borrow_and_update());
            let is_this_node_next = |upgrade: &&Arc<UpgradeRecord>| {
                view.upgrade_step(upgrade) == UpgradeStep::Node(view.me)
            };
            let Some(upgrade) = view.state.upgrade().filter(is_this_node_next) else {
                match self.node.views.changed().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            };
            let _run = activity.begin_run();
            if running_binary.is_none() {
                running_binary = self.running_binary().await;
            }
            let Some(running_binary) = running_binary else { return };
            let failure = last_failure.clone().or_else(|| self.binaries.failure());
            match next_step(upgrade, view.me, running_binary, failure) {
                Step::Report(progress) => {
                    let report = UpgradeRequest::Report(upgrade.started, progress);
                    if let Err(error) = self.node.request(Request::Upgrade(Box::new(report))).await
                    {
                        warn!(%error, "can't report this node's upgrade progress");
                    }
                    sleep(REPORT_INTERVAL).await;
                }
                Step::StartTrial => {
                    sleep(REPORT_PROPAGATION).await;
                    match self.prepare(upgrade).await {
                        Ok(()) if self.is_still_due(upgrade) => {
                            self.stop_for_trial(upgrade);
                            return pending().await;
                        }
                        Ok(()) => {}
                        Err(why) => {
                            warn!(%why, version = upgrade.version, "can't upgrade this node");
                            self.binaries.discard_partial_file(upgrade.binary);
                            self.binaries.record_failure(upgrade.started, &why);
                            last_failure = Some(Failure { started: upgrade.started.0, why });
                        }
                    }
                }
            }
        }
    }

    /// The digest of the binary that this process runs.
    async fn running_binary(&self) -> Option<BlobDigest> {
        let binaries = self.binaries.clone();
        let running_binary = tasks::blocking(move || binaries.running_binary()).await;
        match running_binary.map_err(std::io::Error::other).flatten() {
            Ok(digest) => Some(digest),
            Err(error) => {
                warn!(%error, "this node can't be upgraded: can't read its own binary");
                None
            }
        }
    }

    /// Fetches the new binary, unless it is on the disk already, and checks it.
    async fn prepare(&self, upgrade: &UpgradeRecord) -> Result<(), String> {
        let UpgradeRecord { binary, version, bytes, signature, .. } = upgrade;
        info!(version, %binary, "upgrading this node");
        if self.binaries.length(*binary) != Some(*bytes) {
            self.peers.fetch_binary(*binary, *bytes).await?;
        }
        let keys = self.peers.trusted_keys();
        self.binaries.check(*binary, signature.as_deref(), keys).await.map(drop)
    }

    /// Whether this upgrade is still under way, and this node is still the one to be upgraded.
    fn is_still_due(&self, upgrade: &UpgradeRecord) -> bool {
        let view = self.node.views.borrow();
        let current = view.state.upgrade().filter(|current| current.started == upgrade.started);
        current.is_some_and(|current| view.upgrade_step(current) == UpgradeStep::Node(view.me))
    }

    /// Stops the node for the trial of this upgrade's binary.
    fn stop_for_trial(&self, upgrade: &UpgradeRecord) {
        self.candidate.put(Candidate { binary: upgrade.binary, started: upgrade.started });
        self.admin.restart();
    }
}
