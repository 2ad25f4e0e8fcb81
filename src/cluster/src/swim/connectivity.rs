//! Whether this member receives messages from others.

use fizz_model::MonotonicTime;

/// Whether this member receives messages from others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connectivity {
    /// It receives messages, or no probe has failed since the last one.
    Connected,
    /// A probe with all its indirect probes failed, and no other message arrived meanwhile. At this time the member
    /// becomes isolated.
    IsolatedFrom(MonotonicTime),
    /// It receives no messages.
    Isolated,
}

impl Connectivity {
    /// When this member becomes isolated, if a deadline is set.
    pub(super) fn due(self) -> Option<MonotonicTime> {
        match self {
            Self::IsolatedFrom(deadline) => Some(deadline),
            Self::Connected | Self::Isolated => None,
        }
    }
}
