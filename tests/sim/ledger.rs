//! The account of acknowledged writes that a customer would keep: which of them no failure may lose any more, which a
//! failover has lost, and which version of the database has made each.

use std::collections::BTreeMap;

use fizz_model::{RuntimeState, TemplateHash};
use fizz_testing::Micros;

use crate::machine::Machine;

/// What is known about the writes beyond their list.
#[derive(Default)]
pub(crate) struct Ledger {
    /// The number of writes before the last planned stop or revert. A failover must keep them.
    pub(crate) safe_count: usize,
    /// The writes that each failover has lost.
    pub(crate) losses: Vec<Vec<Micros>>,
    /// The content that a revert has put in place, until it is written to.
    pub(crate) reverted: Option<Vec<Micros>>,
    /// Whether an update was requested and has no snapshot yet.
    pub(crate) awaits_snapshot: bool,
    /// Whether the next revert is part of a rollback.
    pub(crate) checks_version_after_revert: bool,
    /// Whether the database must next write in the version that the data belongs to.
    expects_own_version: bool,
    versions: BTreeMap<Micros, TemplateHash>,
}

impl Ledger {
    /// Accepts a standby copy in place of the latest content, if it lacks only writes that a failure may lose.
    pub(crate) fn fail_over(&mut self, latest: &[Micros], copy: &[Micros]) -> Result<bool, String> {
        if self.is_reverted_to(copy) {
            return Ok(true);
        }
        if !latest.starts_with(copy) {
            return Err("a failover has brought back data that was replaced".to_owned());
        }
        if copy.len() < self.safe_count {
            return Err("a failover has lost writes from before a planned stop".to_owned());
        }
        self.losses.push(latest[copy.len()..].to_vec());
        Ok(true)
    }

    /// Whether the operator has asked for this content.
    pub(crate) fn is_reverted_to(&mut self, content: &[Micros]) -> bool {
        let is_ordered = self.reverted.as_deref() == Some(content);
        if is_ordered {
            self.safe_count = self.safe_count.min(content.len());
        }
        is_ordered
    }

    pub(crate) fn snapshot_made(&mut self) {
        self.awaits_snapshot = false;
    }

    /// Records a write to some content, and checks that the machine's database may make it.
    pub(crate) fn write(
        &mut self,
        machine: &Machine,
        content: &[Micros],
        now: Micros,
    ) -> Result<(), String> {
        if self.reverted.as_deref() == Some(content) {
            self.reverted = None;
            self.expects_own_version = std::mem::take(&mut self.checks_version_after_revert);
        }
        let database = machine.containers.values().find(|container| {
            container.service.as_str() == "db"
                && matches!(container.state, RuntimeState::Running { .. })
        });
        let Some(version) = database.map(|container| container.template_hash) else {
            return Ok(());
        };
        let is_new = !self.versions.values().any(|known| *known == version);
        let previous = content.iter().rev().find_map(|write| self.versions.get(write)).copied();
        self.versions.insert(now, version);
        if is_new && self.awaits_snapshot {
            return Err("a new version writes before its snapshot was made".to_owned());
        }
        if std::mem::take(&mut self.expects_own_version) && previous != Some(version) {
            return Err(
                "after a rollback with data, another version writes to that data".to_owned()
            );
        }
        Ok(())
    }
}
