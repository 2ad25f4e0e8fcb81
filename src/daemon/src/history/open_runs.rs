//! The runs of migrations and of failed replicas whose output is not in the history yet.
//!
//! A container may run for several versions, and the next version may be applied before a run ends. So the version of a
//! migration is noted when it starts.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{ContainerReason, ContainerRecord, DesiredState, RevisionKey};
use fizz_history::SavedLine;
use fizz_model::{ContainerId, ProjectName, ServiceName, WallTime};
use fizz_node::NodeView;
use fizz_wire::{ContainerState, Event, OutputKind, OutputSection, RunOutput};

use crate::redaction::Redactor;

/// The number of lines that are kept of a migration, and of a replica.
const MIGRATION_LINES: usize = 200;
const REPLICA_LINES: usize = 50;

/// How many failures of one service are recorded for a version.
const FAILURES_MAX: u32 = 20;

const LINE_CHARS_MAX: usize = 500;

const NS_PER_MS: u64 = 1_000_000;
const NS_PER_SECOND: u64 = 1_000_000_000;

/// The open runs of this node.
#[derive(Default)]
pub(super) struct OpenRuns {
    /// The migrations that have not ended.
    begun: BTreeMap<ContainerId, Run>,
    /// The runs whose output is being read, with the times of their ends.
    ended: BTreeMap<(ContainerId, u64), Run>,
    failure_counts: BTreeMap<(RevisionKey, ServiceName), u32>,
}

#[derive(Clone)]
pub(super) struct Run {
    pub(super) version: RevisionKey,
    version_created: WallTime,
    kind: OutputKind,
    pub(super) container: Arc<ContainerRecord>,
    /// Earlier lines of the container belong to another run.
    since_ms: u64,
    has_started: bool,
    ended_ms: Option<u64>,
    failure: Option<String>,
}

impl Run {
    fn new(view: &NodeView, container: &Arc<ContainerRecord>, since_ms: u64) -> Option<Self> {
        let (kind, (version, revision)) = if view.is_migration(container) {
            (OutputKind::Migration, view.version_of_migration(container)?)
        } else {
            (OutputKind::Replica, view.version_of_replica(container)?)
        };
        Some(Self {
            version: version.clone(),
            version_created: revision.created,
            kind,
            container: Arc::clone(container),
            since_ms,
            has_started: true,
            ended_ms: None,
            failure: None,
        })
    }

    pub(super) fn lines_max(&self) -> usize {
        if self.kind == OutputKind::Migration { MIGRATION_LINES } else { REPLICA_LINES }
    }

    fn has_written(&self, line: &SavedLine) -> bool {
        let at_ms = line.at_ns / NS_PER_MS;
        // Podman's times are in whole seconds.
        let uncertainty_ms = if line.at_ns.is_multiple_of(NS_PER_SECOND) { 999 } else { 0 };
        self.since_ms <= at_ms + uncertainty_ms && self.ended_ms.is_none_or(|end| at_ms <= end)
    }

    /// Its document. `log` has the last lines of its container.
    pub(super) fn output(&self, log: &[SavedLine], redactor: &Redactor) -> RunOutput {
        let own: Vec<&SavedLine> = log.iter().filter(|line| self.has_written(line)).collect();
        let kept = if redactor.withholds_all() { 1 } else { self.lines_max() };
        let skipped = own.len().saturating_sub(kept);
        let clean = |text: &String| {
            let mut text = text.clone();
            redactor.redact(&mut text);
            text.chars().take(LINE_CHARS_MAX).collect()
        };
        RunOutput {
            project: self.version.project.to_string(),
            version: self.version.version,
            version_ms: self.version_created.0,
            container_id: self.container.id.to_string(),
            ended_ms: self.ended_ms,
            output: OutputSection {
                kind: self.kind.clone(),
                service: Some(self.container.service.service.to_string()),
                container: Some(self.container.name.to_string()),
                failure: self.failure.as_ref().map(clean),
                lines: own[skipped..].iter().map(|line| clean(&line.text)).collect(),
                note: (skipped > 0).then(|| "Earlier lines are left out.".to_owned()),
            },
        }
    }
}

impl OpenRuns {
    /// Notes a migration that is about to start since `pending_ms`, or else has started.
    pub(super) fn begin(
        &mut self,
        view: &NodeView,
        container: &Arc<ContainerRecord>,
        pending_ms: Option<u64>,
    ) {
        if !view.is_migration(container) {
            return;
        }
        self.begun.retain(|id, _| view.state.container(*id).is_some());
        let known = self.begun.get(&container.id);
        if pending_ms.is_none() && known.is_some_and(|run| run.has_started) {
            return;
        }
        let known = known.map(|run| run.since_ms);
        if let Some(run) = Run::new(view, container, pending_ms.or(known).unwrap_or(0)) {
            self.begun.insert(container.id, Run { has_started: pending_ms.is_none(), ..run });
        }
    }

    /// Ends the run of a container, and returns it if its output is to be recorded.
    pub(super) fn end(
        &mut self,
        view: &NodeView,
        container: &Arc<ContainerRecord>,
        event: &Event,
    ) -> Option<Run> {
        let run = self.begun.remove(&container.id).or_else(|| Run::new(view, container, 0))?;
        let reason = event.reason.as_deref();
        let has_stopped = event.container_state() == Some(ContainerState::Stopped);
        let failure = if run.kind == OutputKind::Migration {
            if has_stopped && !run.has_started {
                return None;
            }
            reason.filter(|_| !has_stopped || event.exit_code != Some(0))
        } else if has_stopped {
            Some(exits_in_loop(view, container).then_some("exited with status 0")?)
        } else {
            Some(reason.filter(|it| ContainerReason::parse(it).outage().is_none())?)
        };
        if failure.is_some() && !self.count_failure(view, &run) {
            return None;
        }
        let run = Run {
            container: Arc::clone(container),
            ended_ms: Some(event.at_ms),
            failure: failure.map(str::to_owned),
            ..run
        };
        self.ended.insert((container.id, event.at_ms), run.clone());
        Some(run)
    }

    /// Takes the ended runs of a container, or only the one that has ended at this time.
    pub(super) fn take_ended(&mut self, container: ContainerId, ended_ms: Option<u64>) -> Vec<Run> {
        let range = (container, ended_ms.unwrap_or(0))..=(container, ended_ms.unwrap_or(u64::MAX));
        self.ended.extract_if(range, |_, _| true).map(|(_, run)| run).collect()
    }

    /// The runs of a project that have started.
    pub(super) fn of_project(&self, view: &NodeView, project: &ProjectName) -> Vec<Run> {
        let begun = self.begun.values();
        let running =
            begun.filter(|run| run.has_started && view.state.container(run.container.id).is_some());
        let all = running.chain(self.ended.values());
        all.filter(|run| run.version.project == *project).cloned().collect()
    }

    /// Returns whether the version has room for another failure of this service.
    fn count_failure(&mut self, view: &NodeView, run: &Run) -> bool {
        self.failure_counts.retain(|(version, _), _| view.state.revisions().get(version).is_some());
        let key = (run.version.clone(), run.container.service.service.clone());
        let count = self.failure_counts.entry(key).or_default();
        *count = count.saturating_add(1);
        *count <= FAILURES_MAX
    }
}

/// Whether a replica that has exited with status 0 is part of a crash loop.
fn exits_in_loop(view: &NodeView, container: &ContainerRecord) -> bool {
    let service = view.state.services().get(&container.service);
    service.is_some_and(|it| {
        it.desired_state == DesiredState::Run && container.matches_template(&it.template)
    }) && !container.is_withdrawn()
        && view.crashing_version(&container.service).is_some()
}
