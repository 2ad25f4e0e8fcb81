//! The progress of a service's update: which of its replicas may change now.

use std::collections::BTreeMap;

use fizz_model::Millis;

use super::Replica;

/// What the rollout allows a replica to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UpdatePermission {
    /// Whether the replica may change to the new version of its service, or has changed to it. Otherwise it keeps the
    /// previous one.
    pub(super) may_update: bool,
    /// Whether a new container may be created while another one runs.
    pub(super) may_surge: bool,
    /// Whether the old container may stop before the new one is healthy.
    pub(super) may_stop: bool,
    /// How long the new container must be healthy before the old one may stop (`update_config.monitor`).
    pub(super) monitor_period: Millis,
}

/// The progress of a service's update.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// The permissions of each replica.
    pub(super) updates: BTreeMap<Replica, UpdatePermission>,
    /// The time until the next reconcile pass, if nothing happens before.
    pub(super) wake: Option<Millis>,
}
