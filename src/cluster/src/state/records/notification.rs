//! The records of notifications: their channels, the log of what each channel was told, and silences.

use fizz_model::{ChannelName, NodeId, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::codec_error::CodecError;

/// A destination of notifications. Its URL is a secret with the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelRecord {
    /// Its type, as the API spells it. A node that does not know the type leaves the channel to other nodes.
    pub kind: String,
    /// The host of its URL.
    pub host: String,
    /// When it was added.
    pub created: WallTime,
    /// When it last accepted a message.
    pub last_delivery: Option<WallTime>,
    /// Why the last attempt failed, if it did.
    pub failure: Option<ChannelFailure>,
}

/// A failed attempt to send to a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelFailure {
    /// The reason, without the URL.
    pub reason: String,
    /// When the receiver accepts requests again, if it has said so.
    pub retry_at: Option<WallTime>,
}

/// The key of an entry in the notification log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeliveryKey {
    /// The channel.
    pub channel: ChannelName,
    /// The alert's id.
    pub alert: String,
}

/// What a channel was last told about an alert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryRecord {
    /// When it was told.
    pub at: WallTime,
    /// What it was told.
    pub news: AlertNews,
    /// The alert's kind, as the API spells it.
    pub kind: String,
    /// The alert's subject.
    pub subject: String,
    /// The alert's title.
    pub title: String,
    /// When the problem began.
    pub since: WallTime,
    /// Whether the alert was critical at any time.
    pub was_critical: bool,
    /// The only node that can see the problem, if others can't.
    pub observer: Option<NodeId>,
}

/// What a message says about an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertNews {
    /// The problem exists.
    Firing,
    /// The problem has come back soon after its resolution.
    Recurring,
    /// The problem is gone.
    Resolved,
}

/// A period in which alerts about a subject are not sent. Its key is the subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilenceRecord {
    /// When it ends.
    pub expires: WallTime,
    /// The user's note.
    pub comment: String,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ChannelEncoding {
    kind: String,
    host: String,
    created: u64,
    last_delivery: Option<u64>,
    failure: Option<(String, Option<u64>)>,
}

impl From<&ChannelRecord> for ChannelEncoding {
    fn from(channel: &ChannelRecord) -> Self {
        let failure = channel.failure.as_ref();
        Self {
            kind: channel.kind.clone(),
            host: channel.host.clone(),
            created: channel.created.0,
            last_delivery: channel.last_delivery.map(|time| time.0),
            failure: failure.map(|it| (it.reason.clone(), it.retry_at.map(|time| time.0))),
        }
    }
}

impl ChannelEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<ChannelRecord, CodecError> {
        Ok(ChannelRecord {
            kind: self.kind,
            host: self.host,
            created: WallTime(self.created),
            last_delivery: self.last_delivery.map(WallTime),
            failure: (self.failure)
                .map(|(reason, at)| ChannelFailure { reason, retry_at: at.map(WallTime) }),
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct DeliveryEncoding {
    at: u64,
    news: u8,
    kind: String,
    subject: String,
    title: String,
    since: u64,
    was_critical: bool,
    observer: Option<u128>,
}

impl From<&DeliveryRecord> for DeliveryEncoding {
    fn from(delivery: &DeliveryRecord) -> Self {
        Self {
            at: delivery.at.0,
            news: match delivery.news {
                AlertNews::Firing => 0,
                AlertNews::Recurring => 1,
                AlertNews::Resolved => 2,
            },
            kind: delivery.kind.clone(),
            subject: delivery.subject.clone(),
            title: delivery.title.clone(),
            since: delivery.since.0,
            was_critical: delivery.was_critical,
            observer: delivery.observer.map(|node| node.0),
        }
    }
}

impl DeliveryEncoding {
    pub(in crate::state) fn into_record(self) -> Result<DeliveryRecord, CodecError> {
        let news = match self.news {
            0 => AlertNews::Firing,
            1 => AlertNews::Recurring,
            2 => AlertNews::Resolved,
            other => return Err(CodecError::Damaged(format!("alert state {other}"))),
        };
        Ok(DeliveryRecord {
            at: WallTime(self.at),
            news,
            kind: self.kind,
            subject: self.subject,
            title: self.title,
            since: WallTime(self.since),
            was_critical: self.was_critical,
            observer: self.observer.map(NodeId),
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct SilenceEncoding {
    expires: u64,
    comment: String,
}

impl From<&SilenceRecord> for SilenceEncoding {
    fn from(silence: &SilenceRecord) -> Self {
        Self { expires: silence.expires.0, comment: silence.comment.clone() }
    }
}

impl SilenceEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<SilenceRecord, CodecError> {
        Ok(SilenceRecord { expires: WallTime(self.expires), comment: self.comment })
    }
}
