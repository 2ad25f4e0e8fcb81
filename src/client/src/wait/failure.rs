//! Why a service can no longer reach the state that is waited for.

use std::fmt;

/// Why a wait for a service has failed. Its text is meant to follow the name of the service.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureReason {
    /// The service's rollout has failed, and its previous version runs again.
    #[non_exhaustive]
    RolledBack {
        /// Why the rollout has failed, for people.
        cause: String,
    },
    /// The service's rollout is paused until a user resumes or aborts it.
    #[non_exhaustive]
    Paused {
        /// How far the rollout has come, for people: `2/10 updated`.
        progress: String,
        /// Why the rollout has failed, for people. `None` if a user has paused it.
        cause: Option<String>,
    },
    /// The rollout was aborted, or a newer change has taken its place.
    Superseded,
    /// The nodes can't get the service ready, for example because no node is eligible or its container has failed.
    #[non_exhaustive]
    Stuck {
        /// What keeps the service from getting ready, for people.
        cause: String,
    },
    /// A container exits again and again. Only the adoption of a project gives up for this reason.
    #[non_exhaustive]
    KeepsExiting {
        /// The container's name.
        container: String,
        /// How often it was restarted.
        restarts: u32,
    },
}

impl fmt::Display for FailureReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RolledBack { cause } => {
                write!(formatter, "its update failed and was rolled back: {cause}")
            }
            Self::Paused { progress, cause: None } => {
                write!(formatter, "its update is paused at {progress}")
            }
            Self::Paused { progress, cause: Some(cause) } => {
                write!(formatter, "its update is paused at {progress}: {cause}")
            }
            Self::Superseded => formatter.write_str("this change was superseded by a newer one"),
            Self::Stuck { cause } => formatter.write_str(cause),
            Self::KeepsExiting { container, restarts } => {
                write!(formatter, "{container} keeps exiting, and was restarted {restarts} times")
            }
        }
    }
}
