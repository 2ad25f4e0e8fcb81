//! Writes the records of notifications: channels, the log of their deliveries, and silences.

use std::sync::Arc;

use fizz_cluster::state::{
    AlertNews, Change, ChannelRecord, ClusterState, DeliveryKey, EncodingVersion, Feature,
    SealedSecret, SecretPath, SilenceRecord,
};
use fizz_model::{ChannelName, Millis, WallTime};

use crate::{
    ChannelAction, ChannelRequest, Now, RecordCheck, RecordRequest, Refusal, Response,
    secrets::wrapping::{require_secrets_lock_key, wrap_secret},
    store::Store,
};

/// The records of notifications need version 8 of the replicated state's encoding on all nodes.
pub const NOTIFICATIONS: Feature =
    Feature { name: "notifications", encoding_version: EncodingVersion(8), first_release: "0.3" };

const CHANNELS_MAX: usize = 16;
const SILENCES_MAX: usize = 1024;

/// How long the log keeps a resolution. Until then, the return of the problem can be recognised.
const RESOLUTION_KEPT: Millis = Millis::from_secs(2 * 3_600);

/// Carries out a request about a channel.
pub(crate) fn change_channel(
    store: &mut Store,
    request: ChannelRequest,
    now: Now,
) -> Result<Response, Refusal> {
    let ChannelRequest { name, action } = request;
    let current = store.state.channels().get(&name).map(|record| ChannelRecord::clone(record));
    let current =
        current.ok_or_else(|| Refusal::NotFound { what: "channel", name: name.to_string() });
    let record = match action {
        ChannelAction::Add(record, sealed) => return add_channel(store, name, record, sealed, now),
        ChannelAction::Remove => {
            current?;
            let log = store.state.deliveries().iter().filter(|(key, _)| key.channel == name);
            let mut changes: Vec<_> =
                log.map(|(key, _)| Change::Delivery(key.clone(), None)).collect();
            changes.push(Change::Secret(SecretPath::Channel(name.clone()), None));
            changes.push(Change::Channel(name, None));
            store.write_batch(changes, now);
            return Ok(Response::Done);
        }
        ChannelAction::Delivered(entries) => {
            let record = ChannelRecord { last_delivery: Some(now.wall), failure: None, ..current? };
            let changes = entries.into_iter().map(|(alert, entry)| {
                let key = DeliveryKey { channel: name.clone(), alert };
                Change::Delivery(key, Some(Arc::new(entry)))
            });
            store.write_batch(changes.collect(), now);
            // A node without a cluster runs no other garbage collection.
            delete_expired_notifications(store, now);
            record
        }
        ChannelAction::Failed(failure) => ChannelRecord { failure: Some(failure), ..current? },
    };
    if store.state.channels().get(&name).is_some_and(|stored| **stored != record) {
        store.write_low_priority(Change::Channel(name, Some(Arc::new(record))), now);
    }
    Ok(Response::Done)
}

fn add_channel(
    store: &mut Store,
    name: ChannelName,
    record: ChannelRecord,
    sealed: SealedSecret,
    now: Now,
) -> Result<Response, Refusal> {
    store.state.supports(NOTIFICATIONS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    require_secrets_lock_key(store)?;
    if store.state.channels().get(&name).is_some() {
        return Err(Refusal::Conflict(format!(
            "channel `{name}` already exists: remove it with `fizz notify rm {name}`, or choose another name"
        )));
    }
    if store.state.channels().iter().count() >= CHANNELS_MAX {
        return Err(Refusal::Conflict(format!(
            "the cluster has reached its limit of {CHANNELS_MAX} channels: remove unused ones"
        )));
    }
    let path = SecretPath::Channel(name.clone());
    let wrapped = Arc::new(wrap_secret(store, &path, sealed));
    let channel = Change::Channel(name, Some(Arc::new(record)));
    store.write_batch(vec![Change::Secret(path, Some(wrapped)), channel], now);
    Ok(Response::Done)
}

impl RecordRequest {
    /// Silences the alerts about a subject. `None` ends the silence.
    #[must_use]
    pub fn silence(subject: String, silence: Option<SilenceRecord>) -> Self {
        let change = Change::Silence(subject, silence.map(Arc::new));
        Self { change, feature: NOTIFICATIONS, check: RecordCheck::Silence }
    }
}

pub(crate) fn check_silence(
    state: &ClusterState,
    change: &Change,
    now: WallTime,
) -> Result<(), Refusal> {
    let Change::Silence(subject, silence) = change else { return Ok(()) };
    let active = state.silences().iter().filter(|(_, silence)| now < silence.expires);
    match (state.silences().get(subject), silence) {
        (None, None) => Err(Refusal::NotFound { what: "silence", name: subject.clone() }),
        (None, Some(_)) if active.count() >= SILENCES_MAX => Err(Refusal::Conflict(format!(
            "the cluster has reached its limit of {SILENCES_MAX} silences: silence whole projects instead"
        ))),
        (None | Some(_), _) => Ok(()),
    }
}

/// Deletes expired silences, and the entries of the log that no node will need again.
pub(crate) fn delete_expired_notifications(store: &mut Store, now: Now) {
    let state = &store.state;
    let time = store.deletion_time(now);
    let log = state.deliveries().iter().filter(|(key, entry)| {
        let is_over = entry.news == AlertNews::Resolved
            || entry
                .observer
                .is_some_and(|node| state.nodes().get(&node).is_none() || state.has_left(node))
            || state.channels().get(&key.channel).is_none();
        is_over && time >= entry.at + RESOLUTION_KEPT
    });
    let silences = state.silences().iter().filter(|(_, silence)| silence.expires <= time);
    let changes: Vec<_> = log
        .map(|(key, _)| Change::Delivery(key.clone(), None))
        .chain(silences.map(|(subject, _)| Change::Silence(subject.clone(), None)))
        .collect();
    for change in changes {
        store.write_low_priority(change, now);
    }
}
