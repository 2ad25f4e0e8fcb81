//! Finds the problems of a cluster, and decides which node tells whom about them.
//!
//! - [`assess()`] gives every node, service and import one state, from a node's view and its [`Evidence`]: ok, changing,
//!   stopped, or a problem. A [`Condition`] is a problem that exists now, and [`Deadlines`] make one of a change that
//!   takes too long. `fizz status`, the metrics, the console and notifications all show this [`Report`].
//! - The [`Tracker`] follows conditions over time. One that lasts, or keeps coming back, is *firing*.
//! - An [`Outbox`] compares the tracker with the replicated log of what a channel was told, and returns the next
//!   message when it is this node's turn. This is the scheme of Prometheus's Alertmanager.
//! - A [`Destination`] converts a message to the HTTP request that its service expects, or to an [`Email`].

mod assessment;
mod blackout;
mod condition;
mod conditions;
mod destination;
mod email;
mod evidence;
mod expiry;
mod outbox;
mod silence;
mod subject;
#[cfg(test)]
mod tests;
mod text;
mod tracker;

pub use assessment::{Assessment, Deadlines, Report};
pub use blackout::BlackoutWatch;
pub use condition::{Condition, LocalFacts};
pub use conditions::{
    assess, conditions, doubts, id_with_kind, missing_port, notices,
    services::multicast::multicast_peer, sort_by_urgency,
};
pub use destination::{Destination, Rejection};
pub use email::{Email, MailRoute, MailSecurity};
pub use evidence::{
    Evidence, ImageMismatch, PROXY_LISTENER, PortState, RequestCounts, Run, Server, TakenPort,
    servers,
};
pub use expiry::{ExpiringCredential, Expiry};
pub use outbox::{Message, Outbox, Undelivered};
pub use silence::{EVERYTHING, covers};
pub use subject::SubjectPrefix;
pub use tracker::{Tracker, Transition};
