//! The entries that are JSON documents: events, audit entries and exits.

use std::collections::BTreeSet;

use fizz_model::{ProjectName, ProjectSelector, WallTime};
use fizz_wire::{AuditEntry, ContainerExit, Event, EventKind, HealthOutcome};
use rusqlite::{Connection, params};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Error, History,
    database::integer,
    entries::{Entry, EntryKind, blob, text},
};

/// Which entries a query returns.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The earliest time.
    pub since: WallTime,
    /// The latest time.
    pub until: WallTime,
    /// The projects that the client may see.
    pub visible: ProjectSelector,
    /// Only this project.
    pub project: Option<ProjectName>,
    /// Only these services; empty is all.
    pub services: BTreeSet<String>,
}

/// Documents, oldest first. A page has all documents of its last millisecond.
#[derive(Clone, Debug)]
pub struct Page<T> {
    /// The documents.
    pub items: Vec<T>,
    /// The time of the first document that was left out.
    pub next: Option<WallTime>,
}

/// Whether the history keeps an event. Progress and passed health checks are too frequent.
#[must_use]
pub fn is_recorded(event: &Event) -> bool {
    let is_progress =
        [EventKind::ImageProgress, EventKind::ContainerDoing, EventKind::Gap].contains(&event.kind);
    !is_progress && event.health() != Some(HealthOutcome::Passed)
}

impl Selection {
    /// All entries of a period.
    #[must_use]
    pub fn between(since: WallTime, until: WallTime) -> Self {
        Self {
            since,
            until,
            visible: ProjectSelector::all(),
            project: None,
            services: BTreeSet::new(),
        }
    }

    /// Whether it includes an entry of this project and service. One without a project concerns all projects.
    #[must_use]
    pub fn includes(&self, project: Option<&str>, service: Option<&str>) -> bool {
        project.is_none_or(|name| self.includes_project(name))
            && (self.services.is_empty()
                || service.is_some_and(|name| self.services.contains(name)))
    }

    fn includes_project(&self, name: &str) -> bool {
        self.project.as_ref().is_none_or(|project| project.as_str() == name)
            && (self.visible.is_all()
                || name.parse().is_ok_and(|name| self.visible.includes(&name)))
    }
}

impl History {
    /// Records an event. The caller has removed secrets from it.
    pub fn record_event(&self, event: &Event) {
        self.record(
            EntryKind::Event,
            event.at_ms,
            (event.project.as_ref(), event.service.as_ref()),
            event,
        );
    }

    /// Records an entry of the audit trail.
    pub fn record_audit(&self, entry: &AuditEntry) {
        self.record(EntryKind::Audit, entry.at_ms, (entry.project.as_ref(), None), entry);
    }

    /// Records the exit of a container. The caller has removed secrets from it.
    pub fn record_exit(&self, exit: &ContainerExit) {
        self.record(EntryKind::Exit, exit.at_ms, (Some(&exit.project), Some(&exit.service)), exit);
    }

    pub(crate) fn record(
        &self,
        kind: EntryKind,
        at_ms: u64,
        (project, service): (Option<&String>, Option<&String>),
        document: &impl Serialize,
    ) {
        // These documents have only text keys, so they can always be serialized.
        let Ok(data) = serde_json::to_vec(document) else { return };
        self.enqueue(Entry {
            kind,
            at: WallTime(at_ms),
            project: project.cloned(),
            service: service.cloned(),
            data,
        });
    }

    /// The first events of a selection.
    pub async fn events(&self, selection: Selection, limit: usize) -> Result<Page<Event>, Error> {
        self.read(move |connection| page(connection, EntryKind::Event, &selection, limit, "ASC"))
            .await
    }

    /// The first audit entries of a selection.
    pub async fn audit(
        &self,
        selection: Selection,
        limit: usize,
    ) -> Result<Page<AuditEntry>, Error> {
        self.read(move |connection| page(connection, EntryKind::Audit, &selection, limit, "ASC"))
            .await
    }

    /// The last exits of a selection, newest first.
    pub async fn exits(
        &self,
        selection: Selection,
        limit: usize,
    ) -> Result<Vec<ContainerExit>, Error> {
        let page = self
            .read(move |connection| page(connection, EntryKind::Exit, &selection, limit, "DESC"))
            .await?;
        Ok(page.items)
    }
}

pub(crate) fn page<T: DeserializeOwned>(
    connection: &Connection,
    kind: EntryKind,
    selection: &Selection,
    limit: usize,
    order: &str,
) -> Result<Page<T>, Error> {
    let mut statement = connection.prepare(&format!(
        "SELECT at_ms, project, service, data FROM entries WHERE kind = ?1 AND at_ms BETWEEN ?2 AND ?3
         ORDER BY at_ms {order}, rowid {order}"
    ))?;
    let mut rows = statement.query(params![
        kind as u8,
        integer(selection.since.0),
        integer(selection.until.0)
    ])?;
    let mut items = Vec::new();
    let mut last_ms = None;
    while let Some(row) = rows.next()? {
        if !selection.includes(text(row, 1), text(row, 2)) {
            continue;
        }
        let at_ms: i64 = row.get(0)?;
        if last_ms.replace(at_ms) != Some(at_ms) && limit <= items.len() {
            return Ok(Page { items, next: Some(WallTime(at_ms.unsigned_abs())) });
        }
        // SQLite has no checksums. An entry with damaged bytes is left out, so that the others remain readable.
        if let Ok(document) = serde_json::from_slice(blob(row, 3)) {
            items.push(document);
        }
    }
    Ok(Page { items, next: None })
}
