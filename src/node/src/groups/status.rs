//! What users are told about a group: who is missing, who waits for whom, and which members would fail together.

use std::sync::Arc;

use fizz_cluster::state::MemberId;
use fizz_model::{ContainerId, GroupName, ProjectName, ServiceName};
use fizz_reconcile::{Absence, Obstacle};

use crate::store::Store;

/// The status of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// Its project.
    pub project: ProjectName,
    /// Its name.
    pub name: GroupName,
    /// The number of its members.
    pub members: usize,
    /// How many of them are missing.
    pub missing: usize,
    /// The containers that wait to be stopped or paused.
    pub waits: Vec<GroupWait>,
    /// Set if members share a node or a zone.
    pub shared_fate: Option<SharedFate>,
}

/// A member that is not taken away yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupWait {
    /// Its container.
    pub container: ContainerId,
    /// Its service.
    pub service: ServiceName,
    /// What it waits for: `db-2 to be healthy`.
    pub awaited: Arc<str>,
}

/// Members of a group that would fail together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharedFate {
    /// Who shares what: `db-1 and db-2 share the node a`.
    pub cause: String,
    /// How to separate them.
    pub hint: String,
}

/// What a member waits for, as it follows "waiting for".
pub(crate) fn describe_obstacle(store: &Store, obstacle: &Obstacle) -> String {
    match obstacle {
        Obstacle::Missing(member, absence) => describe_absence(store, member, *absence),
        Obstacle::Earlier(member) | Obstacle::Queued(member) => {
            format!("{member} to have its turn")
        }
        Obstacle::NoTicket => "its turn".to_owned(),
        Obstacle::Unconfirmed(node) => {
            format!("node {} to confirm its turn", store.state.node_name(*node))
        }
    }
}

/// The return of a missing member, as it follows "waiting for".
pub(crate) fn describe_absence(store: &Store, member: &MemberId, absence: Absence) -> String {
    let name = |node| store.state.node_name(node);
    match absence {
        Absence::Settling => format!("{member} to stay healthy"),
        Absence::Paused => format!("{member}, which is paused"),
        Absence::Leaving | Absence::NotRunning => format!("{member} to run again"),
        Absence::Starting | Absence::Unhealthy => format!("{member} to be healthy"),
        Absence::Stopped => format!("{member}, which is stopped"),
        Absence::Unreachable(node) => {
            format!("{member}, whose node {} does not respond", name(node))
        }
        Absence::Dead(node) => format!("{member}, whose node {} is dead", name(node)),
    }
}

/// Whether a missing member usually returns only with a user's help.
pub(crate) fn needs_help(absence: Absence) -> bool {
    matches!(absence, Absence::Stopped | Absence::Dead(_))
}
