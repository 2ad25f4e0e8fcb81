//! The hold-back queue: writes about projects wait here until all writes of their deployment have arrived. Then they
//! are *delivered*: applied to the state.
//!
//! The writes of one deployment take effect together on every member: its record, its services, secrets and removals.
//! Their writer numbers them without a gap, and the last write is the revision record. A broadcast write is delivered
//! once all earlier writes of its writer and all its causal predecessors were seen. A deployment is delivered once its
//! last write has arrived.
//!
//! A write that gives up data waits for its writer's earlier writes, too. One of these may record the data's new node,
//! and a member that knew neither node would take the data for new.
//!
//! Superseded writes never arrive. The next exchange brings everything that a peer has, which is delivered at once.
//! `docs/protocol/state.md`, "Deployments", has the argument.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{Millis, MonotonicTime, ProjectName};

use crate::state::{
    Change, ClusterState, DataCondition, Dot, RevisionKey, SealedSecret, SecretPath, VersionVector,
    Write, WriterId,
};

/// How long a write waits for missing ones before it is dropped. The next exchange brings it again.
const WAIT_MAX: Millis = Millis(10_000);

/// The maximum number of waiting writes.
const WAITING_MAX: usize = 4_096;

/// How long a partial deployment of a peer is ignored. Peers of an earlier release deliver each write by itself. After
/// this time it is applied nevertheless, as all members must converge.
const PARTIAL_MAX: Millis = Millis(10_000);

/// Whether a received change goes through the queue.
pub(super) fn is_held_back(change: &Change) -> bool {
    if let Change::Data(_, record) = change {
        return record.as_ref().is_none_or(|record| record.condition == DataCondition::Released);
    }
    change.project().is_some()
}

/// Received writes that are not delivered yet.
#[derive(Clone, Debug, Default)]
pub(super) struct HoldBack {
    /// The writes, with the time of their arrival.
    waiting: BTreeMap<Dot, (MonotonicTime, Write)>,
    /// The projects with a partial deployment at a peer, with the time when it was first seen.
    partial_projects: BTreeMap<ProjectName, MonotonicTime>,
}

impl HoldBack {
    /// Keeps a write until it can be delivered. If the queue is full, the next anti-entropy round brings it again.
    pub(super) fn hold(&mut self, write: Write, now: MonotonicTime) {
        if self.waiting.len() < WAITING_MAX {
            self.waiting.entry(write.dot).or_insert((now, write));
        }
    }

    /// The number of a writer's last waiting write; 0 for none.
    pub(super) fn last_write_of(&self, writer: WriterId) -> u64 {
        let dots = Dot { writer, sequence: 0 }..=Dot { writer, sequence: u64::MAX };
        self.waiting.range(dots).next_back().map_or(0, |(dot, _)| dot.sequence)
    }

    /// Removes and returns writes that can be delivered now. After they were applied, more may be ready.
    pub(super) fn take_ready(&mut self, state: &ClusterState, now: MonotonicTime) -> Vec<Write> {
        self.waiting
            .retain(|dot, (arrived_at, _)| now < *arrived_at + WAIT_MAX && !state.has_seen(*dot));
        let writers: BTreeSet<WriterId> = self.waiting.keys().map(|dot| dot.writer).collect();
        let ready = writers
            .into_iter()
            .map(|writer| self.ready_writes_of(writer, state))
            .find(|dots| !dots.is_empty());
        let mut writes = vec![];
        for dot in ready.unwrap_or_default() {
            if let Some((_, write)) = self.waiting.remove(&dot) {
                writes.push(write);
            }
        }
        self.forget_partial_projects(&writes);
        writes
    }

    /// The writes of a writer that follow the seen ones without a gap, up to the last complete deployment.
    fn ready_writes_of(&self, writer: WriterId, state: &ClusterState) -> Vec<Dot> {
        let mut ready = vec![];
        let mut batch = Batch::default();
        let first = state.version_vector().last_sequence(writer) + 1;
        for sequence in first.. {
            let dot = Dot { writer, sequence };
            match self.waiting.get(&dot) {
                Some((_, write)) if has_predecessors(write, state) => {
                    ready.append(&mut batch.add(write, state));
                }
                None if state.has_seen(dot) => {}
                Some(_) | None => break,
            }
        }
        ready
    }

    /// Splits the writes that a peer has and this state lacks: into those to deliver at once, and those of projects
    /// with a partial deployment at the peer. `peer_vector`: the peer's version vector.
    pub(super) fn split(
        &mut self,
        writes: Vec<Write>,
        peer_vector: &VersionVector,
        state: &ClusterState,
        now: MonotonicTime,
    ) -> (Vec<Write>, Vec<Write>) {
        let writes: Vec<Write> =
            writes.into_iter().filter(|write| !state.has_seen(write.dot)).collect();
        let mut projects: BTreeSet<ProjectName> = BTreeSet::new();
        for write in &writes {
            // The peer lacks an earlier write of this writer. If the writer was removed, that may never arrive.
            let follows_gap =
                !peer_vector.contains(write.dot) && state.is_known_writer(write.dot.writer);
            if follows_gap || lacks_revision(write, &writes, state) {
                projects.extend(write.change.project().cloned());
            }
        }
        self.partial_projects
            .retain(|_, first_seen_at| now < *first_seen_at + PARTIAL_MAX + PARTIAL_MAX);
        let mut ignored = BTreeSet::new();
        for name in projects {
            let first_seen_at = *self.partial_projects.entry(name.clone()).or_insert(now);
            if now < first_seen_at + PARTIAL_MAX {
                ignored.insert(name);
            }
        }
        let (partial, complete): (Vec<Write>, Vec<Write>) = writes
            .into_iter()
            .partition(|write| write.change.project().is_some_and(|name| ignored.contains(name)));
        self.forget_partial_projects(&complete);
        (complete, partial)
    }

    /// Removes the projects whose deployment is among the delivered writes.
    fn forget_partial_projects(&mut self, delivered: &[Write]) {
        for write in delivered {
            if let Change::Deployment(name, _) = &write.change {
                self.partial_projects.remove(name);
            }
        }
    }
}

/// Whether all causal predecessors of a write were seen. Those of removed writers are not waited for.
fn has_predecessors(write: &Write, state: &ClusterState) -> bool {
    let is_seen = |dot: Dot| state.has_seen(dot) || !state.is_known_writer(dot.writer);
    write.past.iter().filter(|dot| dot.sequence != 0).all(is_seen)
}

/// Whether a write is a deployment's record whose revision record is missing.
fn lacks_revision(write: &Write, writes: &[Write], state: &ClusterState) -> bool {
    let Change::Deployment(name, Some(record)) = &write.change else { return false };
    let is_revision = |key: &RevisionKey| key.project == *name && key.version == record.version;
    let has_revision =
        |write: &Write| matches!(&write.change, Change::Revision(key, Some(_)) if is_revision(key));
    let mut known_revisions = state.revisions_of(name);
    record.removal.is_none()
        && !writes.iter().any(has_revision)
        && !known_revisions.any(|(key, _)| is_revision(key))
}

/// Whether a secret has this value already. Then it was only encrypted again, which is not part of a deployment.
fn has_value(state: &ClusterState, path: &SecretPath, encrypted: &SealedSecret) -> bool {
    state.secrets().get(path).is_some_and(|known| known.version() == encrypted.version())
}

/// Writes of one writer, in their order, that are delivered together.
#[derive(Default)]
struct Batch {
    dots: Vec<Dot>,
    /// The incomplete deployment: its project, and its version once known.
    deployment: Option<(ProjectName, Option<u64>)>,
}

impl Batch {
    /// Adds the writer's next write. Returns the writes that can be delivered now.
    fn add(&mut self, write: &Write, state: &ClusterState) -> Vec<Dot> {
        let Some(project) = write.change.project() else { return vec![write.dot] };
        // A deployment that was written again without a new version has no revision record after it. Its batch ends
        // with the next write of another project.
        let has_ended = self.deployment.as_ref().is_some_and(|(name, _)| name != project);
        let mut ready = if has_ended { self.end() } else { vec![] };
        self.dots.push(write.dot);
        if let Change::Deployment(_, record) = &write.change {
            let deployed = record.as_ref().filter(|deployment| deployment.removal.is_none());
            self.deployment =
                deployed.map(|deployment| (project.clone(), Some(deployment.version)));
        } else if let Change::Secret(path, Some(encrypted)) = &write.change
            && self.deployment.is_none()
            && !has_value(state, path, encrypted)
        {
            self.deployment = Some((project.clone(), None));
        } else if let Change::Revision(key, Some(_)) = &write.change
            && self.version() == Some(key.version)
        {
            self.deployment = None;
        }
        if self.deployment.is_none() {
            ready.append(&mut self.end());
        }
        ready
    }

    /// The version of the incomplete deployment, once its record has arrived.
    fn version(&self) -> Option<u64> {
        self.deployment.as_ref()?.1
    }

    /// Ends the batch, and returns its writes.
    fn end(&mut self) -> Vec<Dot> {
        self.deployment = None;
        std::mem::take(&mut self.dots)
    }
}
