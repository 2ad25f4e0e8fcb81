//! Requests about notification channels.

use fizz_cluster::state::{ChannelFailure, ChannelRecord, DeliveryRecord, SealedSecret};
use fizz_model::ChannelName;

/// A change to a notification channel, or the result of an attempt to send to it.
#[derive(Clone, Debug)]
pub struct ChannelRequest {
    /// The channel.
    pub name: ChannelName,
    /// What to do.
    pub action: ChannelAction,
}

/// What to do with a notification channel.
#[derive(Clone, Debug)]
pub enum ChannelAction {
    /// Add it, with its encrypted URL.
    Add(ChannelRecord, SealedSecret),
    /// Remove it.
    Remove,
    /// Record that it has accepted a message about these alerts, by their ids.
    Delivered(Vec<(String, DeliveryRecord)>),
    /// Record that an attempt has failed.
    Failed(ChannelFailure),
}
