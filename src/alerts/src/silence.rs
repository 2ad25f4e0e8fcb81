//! Which alerts a silence covers.

use crate::SubjectPrefix;
use fizz_cluster::state::ClusterState;
use fizz_model::WallTime;
use fizz_wire::Alert;

/// The subject of a silence that covers all alerts.
pub const EVERYTHING: &str = "*";

/// Whether a silence with this subject covers an alert.
#[must_use]
pub fn covers(subject: &str, alert: &Alert) -> bool {
    let service = SubjectPrefix::Redundancy.name_in(&alert.subject);
    [Some(EVERYTHING), Some(&alert.subject), alert.project.as_deref(), service]
        .contains(&Some(subject))
}

/// The end of the last silence that covers an alert.
pub(crate) fn silenced_until(
    state: &ClusterState,
    alert: &Alert,
    now: WallTime,
) -> Option<WallTime> {
    let silences = state.silences().iter().filter(|(subject, _)| covers(subject, alert));
    silences.map(|(_, silence)| silence.expires).filter(|end| now < *end).max()
}
