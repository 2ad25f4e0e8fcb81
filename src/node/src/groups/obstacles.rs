//! The words in which users are told what a member of a group waits for.

use fizz_cluster::state::MemberId;
use fizz_reconcile::{Absence, Obstacle};

use crate::store::Store;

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
