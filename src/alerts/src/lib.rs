//! Finds the problems of a cluster, and decides which node tells whom about them.
//!
//! - A [`Condition`] is a problem that exists now. [`conditions()`] derives all of them from a node's view, for both
//!   `fizz status` and notifications.
//! - The [`Tracker`] follows conditions over time. One that lasts, or keeps coming back, is *firing*.
//! - An [`Outbox`] compares the tracker with the replicated log of what a channel was told, and returns the next
//!   message when it is this node's turn. This is the scheme of Prometheus's Alertmanager.
//! - A [`Destination`] converts a message to the HTTP request that its service expects.

mod condition;
mod conditions;
mod destination;
mod outbox;
mod silence;
#[cfg(test)]
mod tests;
mod text;
mod tracker;

pub use condition::{Condition, LocalFacts};
pub use conditions::{conditions, notices, sort_by_urgency};
pub use destination::{Destination, Rejection};
pub use outbox::{Message, Outbox};
pub use silence::{EVERYTHING, covers};
pub use tracker::{Tracker, Transition};
