//! Decides this node's next step in a rolling upgrade of the cluster's Fizz binary. It does no I/O.

use fizz_cluster::state::{NodeUpgrade, UpgradeRecord};
use fizz_model::{BlobDigest, NodeId};

use crate::upgrade::binaries::Failure;

/// A step of this node in an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Record this node's progress, so that the other nodes know it.
    Report(NodeUpgrade),
    /// Fetch the new binary and test it by running it as a child process.
    StartTrial,
}

/// The next step of this node, once the upgrade has reached it. `running` is the binary that it runs, `failure` the
/// last upgrade that failed on this node.
pub(super) fn next_step(
    upgrade: &UpgradeRecord,
    me: NodeId,
    running: BlobDigest,
    failure: Option<Failure>,
) -> Step {
    if running == upgrade.binary {
        return Step::Report(NodeUpgrade::Upgraded);
    }
    if let Some(failure) = failure.filter(|failure| failure.started == upgrade.started.0) {
        return Step::Report(NodeUpgrade::Failed(failure.why.into()));
    }
    // The other nodes must know that this node is upgrading before its daemon stops.
    match upgrade.node_upgrade(me) {
        Some(NodeUpgrade::Upgrading) => Step::StartTrial,
        Some(NodeUpgrade::Waiting | NodeUpgrade::Upgraded | NodeUpgrade::Failed(_)) | None => {
            Step::Report(NodeUpgrade::Upgrading)
        }
    }
}

#[cfg(test)]
mod tests {
    use fizz_cluster::state::UpgradeStage;
    use fizz_model::WallTime;

    use super::*;

    const ME: NodeId = NodeId(1);
    const OLD: BlobDigest = BlobDigest([1; 32]);
    const NEW: BlobDigest = BlobDigest([2; 32]);

    fn step_for(progress: NodeUpgrade, running: BlobDigest, failed_at: Option<u64>) -> Step {
        let upgrade = UpgradeRecord {
            started: WallTime(5),
            binary: NEW,
            bytes: 1,
            version: String::new(),
            signature: None,
            stage: UpgradeStage::Running,
            nodes: vec![(ME, progress)],
        };
        let failure = failed_at.map(|started| Failure { started, why: "no".to_owned() });
        next_step(&upgrade, ME, running, failure)
    }

    #[test]
    fn a_node_reports_its_progress_before_and_after_the_trial() {
        use NodeUpgrade::{Failed, Upgraded, Upgrading, Waiting};
        let report = Step::Report;
        assert_eq!(step_for(Waiting, OLD, None), report(Upgrading));
        assert_eq!(step_for(Upgrading, OLD, None), Step::StartTrial);
        assert_eq!(step_for(Upgrading, NEW, None), report(Upgraded));
        assert_eq!(step_for(Upgrading, OLD, Some(5)), report(Failed("no".into())));
        assert_eq!(
            step_for(Upgrading, NEW, Some(5)),
            report(Upgraded),
            "the failure was recorded before the trial"
        );
        assert_eq!(step_for(Waiting, OLD, Some(4)), report(Upgrading), "that was another upgrade");
        assert_eq!(step_for(Waiting, NEW, None), report(Upgraded), "it runs the binary already");
    }
}
