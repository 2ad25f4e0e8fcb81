//! Decides when this node sends which message to a channel.
//!
//! Something is *due* if the replicated log of the channel's deliveries lacks it. Each node waits [`TURN_TIME`] longer
//! than the one before it, and by then has usually seen that node's entry in the log. So a message is sent at least
//! once, and twice only if nodes can't reach each other.

use std::collections::BTreeMap;

use fizz_cluster::state::{AlertNews, ChannelFailure, ClusterState, DeliveryKey, DeliveryRecord};
use fizz_model::{ChannelName, Millis, MonotonicTime, NodeId, Now, WallTime};
use fizz_scheduler::Turn;
use fizz_wire::{Alert, AlertKind, AlertSeverity};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use crate::{
    Rejection, SubjectPrefix, Tracker, blackout::is_blackout, silence::silenced_until,
    sort_by_urgency, tracker::RESOLVE_TIME,
};

/// How long each node has to deliver a message before the next one tries.
const TURN_TIME: Millis = Millis::from_secs(15);

/// The time between two messages. It suits ntfy's refill rate, and is below Slack's and Telegram's limits.
const MESSAGE_INTERVAL: Millis = Millis::from_secs(5);

const RETRY_DELAY_MAX: Millis = Millis::from_secs(60);

/// The longest delay that a receiver can ask for.
const RETRY_AFTER_MAX: Millis = Millis::from_secs(3_600);

/// How often a problem that lasts is reported again.
const REPEAT_INTERVAL: Millis = Millis::from_secs(4 * 3_600);

/// A problem that returns this soon after its resolution is *recurring*.
const RECURRENCE_WINDOW: Millis = Millis::from_secs(3_600);

/// How long a recurring problem must be gone before its resolution is reported.
const RECURRING_RESOLVE_TIME: Millis = Millis::from_secs(30 * 60);

/// The most alerts in a message. Further ones follow in the next.
const ALERTS_MAX: usize = 256;

/// The most problems that are remembered until a channel has been told of them.
const UNTOLD_MAX: usize = 1024;

/// A message, and what it adds to the log once it is delivered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// It is the same for each attempt to send the same news, and usually also on different nodes.
    pub id: String,
    /// The problems that exist.
    pub firing: Vec<Alert>,
    /// The problems that are gone.
    pub resolved: Vec<Alert>,
    /// The entries for the log, by the ids of their alerts.
    pub entries: Vec<(String, DeliveryRecord)>,
}

/// An alert that was due, and that no node has delivered, in the form in which it outlives the daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelivered {
    alert: Alert,
    /// When it was last due.
    due_ms: u64,
    /// The time of its previous entry in the log.
    previous_ms: Option<u64>,
    /// Whether only this node can see the problem.
    is_own: bool,
}

/// This node's part in the deliveries to one channel.
#[derive(Debug)]
pub struct Outbox {
    channel: ChannelName,
    me: NodeId,
    /// Since when this node has seen each alert to be due.
    due_since: BTreeMap<String, MonotonicTime>,
    /// This node's deliveries that are not in the replicated log, as when its disk is full.
    unlogged: BTreeMap<String, DeliveryRecord>,
    /// The alerts that were due, and that no node has delivered yet. They are sent even if they end meanwhile.
    untold: BTreeMap<String, Item>,
    not_before: MonotonicTime,
    failures: u32,
}

/// News about an alert.
#[derive(Clone, Debug)]
struct Item {
    alert: Alert,
    entry: DeliveryRecord,
    /// The time of the alert's previous entry.
    previous: Option<WallTime>,
    /// If not, it will be soon, and joins a message that is sent anyway.
    is_due: bool,
    /// Whether the message reports both the problem and its end.
    is_late: bool,
}

impl Outbox {
    /// The outbox of a node.
    #[must_use]
    pub fn new(channel: ChannelName, me: NodeId) -> Self {
        Self {
            channel,
            me,
            due_since: BTreeMap::new(),
            unlogged: BTreeMap::new(),
            untold: BTreeMap::new(),
            not_before: MonotonicTime(0),
            failures: 0,
        }
    }

    /// Continues with the alerts that an earlier daemon could not deliver.
    #[must_use]
    pub fn resume(mut self, undelivered: Vec<Undelivered>) -> Self {
        for Undelivered { alert, due_ms, previous_ms, is_own } in undelivered {
            let entry = DeliveryRecord {
                at: WallTime(due_ms),
                news: AlertNews::Firing,
                kind: alert.kind.to_string(),
                subject: alert.subject.clone(),
                title: alert.title.clone(),
                since: WallTime(alert.since_ms),
                was_critical: alert.severity == AlertSeverity::Critical,
                observer: is_own.then_some(self.me),
            };
            let previous = previous_ms.map(WallTime);
            self.untold.insert(
                alert.id.clone(),
                Item { alert, entry, previous, is_due: true, is_late: false },
            );
        }
        self
    }

    /// The alerts to pass to [`Self::resume`] after a restart.
    #[must_use]
    pub fn undelivered(&self) -> Vec<Undelivered> {
        let saved = self.untold.values().map(|item| Undelivered {
            alert: item.alert.clone(),
            due_ms: item.entry.at.0,
            previous_ms: item.previous.map(|time| time.0),
            is_own: item.entry.observer.is_some(),
        });
        saved.collect()
    }

    /// The message to send now, if any. Call it every few seconds, and report the result with [`Self::delivered`] or
    /// [`Self::failed`].
    pub fn next_message(
        &mut self,
        tracker: &Tracker,
        state: &ClusterState,
        turn: Turn,
        now: Now,
    ) -> Option<Message> {
        let channel = state.channels().get(&self.channel)?;
        let log = self.log(state, now.wall);
        let mut items = self.firing(tracker, &log, state, now);
        self.remember_untold(&items, &log, state, now.wall);
        let is_within = |time: WallTime, span: Millis| now.wall < time && time <= now.wall + span;
        if channel
            .failure
            .as_ref()
            .and_then(|it| it.retry_at)
            .is_some_and(|at| is_within(at, RETRY_AFTER_MAX))
        {
            // The turns start again afterwards, or all nodes would send at once.
            self.due_since.clear();
            return None;
        }
        items.extend(self.late(tracker, now));
        items.extend(self.resolved(tracker, &log, now));
        let due = items.iter().filter(|item| item.is_due).map(|item| &item.alert.id);
        let due_since = due.map(|id| {
            let since = self.due_since.get(id).copied().unwrap_or(now.monotonic);
            (id.clone(), since)
        });
        self.due_since = due_since.collect();
        let is_too_soon = channel
            .last_delivery
            .is_some_and(|last| is_within(last + MESSAGE_INTERVAL, MESSAGE_INTERVAL));
        if is_too_soon || now.monotonic < self.not_before {
            return None;
        }
        let is_own = |item: &Item| item.entry.observer.is_some();
        if !items
            .iter()
            .any(|item| !is_own(item) && self.has_waited(item, turn.delay(TURN_TIME), now))
        {
            items.retain(is_own);
        }
        items.sort_by_key(|item| !item.is_due);
        items.truncate(ALERTS_MAX);
        items.first().is_some_and(|item| item.is_due).then(|| self.message(items))
    }

    /// Whether an item has been due for at least `delay`.
    fn has_waited(&self, item: &Item, delay: Millis, now: Now) -> bool {
        self.due_since.get(&item.alert.id).is_some_and(|since| now.monotonic - *since >= delay)
    }

    /// Records that the channel has accepted a message.
    pub fn delivered(&mut self, message: &Message, now: Now) {
        self.unlogged.extend(message.entries.iter().cloned());
        self.not_before = now.monotonic + MESSAGE_INTERVAL;
        self.failures = 0;
    }

    /// Records a failed attempt, and returns what the other nodes must know about it.
    pub fn failed(&mut self, rejection: Rejection, now: Now) -> ChannelFailure {
        let backoff = Millis(MESSAGE_INTERVAL.0 << self.failures.min(8)).min(RETRY_DELAY_MAX);
        let requested = rejection.retry_after.map(|delay| delay.min(RETRY_AFTER_MAX));
        self.not_before = now.monotonic + requested.unwrap_or(backoff).max(MESSAGE_INTERVAL);
        self.failures = self.failures.saturating_add(1);
        ChannelFailure {
            reason: rejection.reason,
            retry_at: requested.map(|delay| now.wall + delay),
        }
    }

    /// The newest entry for each alert.
    fn log(&mut self, state: &ClusterState, now: WallTime) -> BTreeMap<String, DeliveryRecord> {
        let first = DeliveryKey { channel: self.channel.clone(), alert: String::new() };
        let entries =
            state.deliveries().from(first).take_while(|(key, _)| key.channel == self.channel);
        let mut log: BTreeMap<_, _> =
            entries.map(|(key, entry)| (key.alert.clone(), DeliveryRecord::clone(entry))).collect();
        self.unlogged.retain(|id, own| {
            let logged = log.get(id);
            let is_over = own.news == AlertNews::Resolved
                && logged.is_none()
                && now > own.at + RECURRENCE_WINDOW;
            !is_over && logged.is_none_or(|logged| logged.at < own.at)
        });
        log.extend(self.unlogged.clone());
        log
    }

    fn firing(
        &self,
        tracker: &Tracker,
        log: &BTreeMap<String, DeliveryRecord>,
        state: &ClusterState,
        now: Now,
    ) -> Vec<Item> {
        let own_subject = SubjectPrefix::Channel.subject(&self.channel);
        let mut items = vec![];
        for episode in tracker.current() {
            let mut alert = episode.alert(state, now);
            if alert.silenced_until_ms.is_some() || alert.subject == own_subject {
                continue;
            }
            let is_critical = alert.severity == AlertSeverity::Critical;
            let previous = log.get(&alert.id);
            let age =
                Millis(previous.map_or(u64::MAX, |entry| now.wall.0.saturating_sub(entry.at.0)));
            // Holding back a resolution must not hide the next outage. Only containers that keep failing are damped.
            let is_new_outage = previous.is_some_and(|entry| {
                entry.news == AlertNews::Recurring
                    && entry.at.0 < alert.since_ms
                    && is_critical
                    && episode.condition.failing_version.is_none()
            });
            let open = previous.filter(|entry| entry.news != AlertNews::Resolved && !is_new_outage);
            let (news, is_due, is_near) = match open {
                Some(entry) => {
                    let is_due = age >= REPEAT_INTERVAL || (is_critical && !entry.was_critical);
                    (entry.news, is_due && episode.is_firing, age.0 >= REPEAT_INTERVAL.0 / 4 * 3)
                }
                None => {
                    let half = Millis(episode.condition.pending_time.0 / 2);
                    let is_near =
                        episode.present_since.is_some_and(|since| now.monotonic - since >= half);
                    let news = if age < RECURRENCE_WINDOW {
                        AlertNews::Recurring
                    } else {
                        AlertNews::Firing
                    };
                    (news, episode.is_firing, is_near)
                }
            };
            if news == AlertNews::Recurring && open.is_none() {
                alert.cause.push_str(&format!(
                    "; it has come back, so its resolution is reported after {RECURRING_RESOLVE_TIME} without it"
                ));
            }
            let entry = DeliveryRecord {
                at: after(previous, now.wall),
                news,
                kind: alert.kind.to_string(),
                subject: alert.subject.clone(),
                title: alert.title.clone(),
                since: open.map_or(WallTime(alert.since_ms), |entry| entry.since),
                was_critical: is_critical || open.is_some_and(|entry| entry.was_critical),
                observer: episode.condition.observer,
            };
            let alert = Alert { firing: true, ..alert };
            if is_due || is_near {
                let previous = previous.map(|entry| entry.at);
                items.push(Item { alert, entry, previous, is_due, is_late: false });
            }
        }
        items
    }

    /// Keeps the alerts that are due until the log has a newer entry for them.
    fn remember_untold(
        &mut self,
        firing: &[Item],
        log: &BTreeMap<String, DeliveryRecord>,
        state: &ClusterState,
        now: WallTime,
    ) {
        // If others have reported this node as dead, it was the one that was cut off, and they have told what happened.
        let own_subject =
            state.nodes().get(&self.me).map(|node| SubjectPrefix::Node.subject(&node.name));
        let own_death = log.values().find(|entry| {
            Some(&entry.subject) == own_subject.as_ref()
                && entry.kind == AlertKind::NodeDown.to_string()
                && entry.observer.is_none()
        });
        self.untold.retain(|id, item| {
            let was_seen_while_cut_off = item.entry.observer.is_none()
                && own_death.is_some_and(|it| item.entry.since <= it.at);
            log.get(id).map(|entry| entry.at) <= item.previous
                && !was_seen_while_cut_off
                && silenced_until(state, &item.alert, now).is_none()
        });
        for item in firing.iter().filter(|item| item.is_due) {
            let known = self.untold.get(&item.alert.id);
            let is_milder = known.is_some_and(|known| {
                known.alert.severity == AlertSeverity::Critical
                    && item.alert.severity != AlertSeverity::Critical
            });
            if !is_milder && (known.is_some() || self.untold.len() < UNTOLD_MAX) {
                self.untold.insert(item.alert.id.clone(), item.clone());
            }
        }
    }

    /// The problems that have ended before the channel was told of them.
    fn late(&self, tracker: &Tracker, now: Now) -> Vec<Item> {
        let items = self.untold.iter().filter_map(|(id, untold)| {
            let absent_for =
                tracker.absent_for(id, now.monotonic).filter(|time| *time >= RESOLVE_TIME)?;
            // An entry has the time at which it was last due, which the tracker may have forgotten.
            let ended = untold.entry.at.max(WallTime(now.wall.0.saturating_sub(absent_for.0)));
            let mut item = untold.clone();
            // A blackout was over before its alert began.
            if !is_blackout(&item.alert) {
                item.alert.cause.push_str(&format!(
                    "; it lasted from {} to {}, and could not be reported in that time",
                    item.entry.since.utc(),
                    ended.utc()
                ));
            }
            item.entry.at = item.entry.at.max(now.wall);
            item.entry.news = AlertNews::Resolved;
            Some(Item { is_late: true, ..item })
        });
        items.collect()
    }

    fn resolved(
        &self,
        tracker: &Tracker,
        log: &BTreeMap<String, DeliveryRecord>,
        now: Now,
    ) -> Vec<Item> {
        let visible =
            log.iter().filter(|(_, entry)| entry.observer.is_none_or(|node| node == self.me));
        let told = visible.filter(|(id, _)| !self.untold.contains_key(*id));
        let items = told.filter_map(|(id, previous)| {
            let resolve_time = match previous.news {
                AlertNews::Firing => RESOLVE_TIME,
                AlertNews::Recurring => RECURRING_RESOLVE_TIME,
                AlertNews::Resolved => return None,
            };
            // The sender may have seen the problem before this node does.
            let age = Millis(now.wall.0.abs_diff(previous.at.0));
            let absent_for = tracker.absent_for(id, now.monotonic)?.min(age);
            let alert = Alert {
                id: id.clone(),
                kind: previous.kind.as_str().into(),
                severity: if previous.was_critical {
                    AlertSeverity::Critical
                } else {
                    AlertSeverity::Warning
                },
                subject: previous.subject.clone(),
                title: previous.title.clone(),
                since_ms: previous.since.0,
                ..Alert::default()
            };
            let entry = DeliveryRecord {
                at: after(Some(previous), now.wall),
                news: AlertNews::Resolved,
                ..previous.clone()
            };
            let item = Item {
                alert,
                entry,
                previous: Some(previous.at),
                is_due: absent_for >= resolve_time,
                is_late: false,
            };
            (absent_for + Millis(RESOLVE_TIME.0 / 2) >= resolve_time).then_some(item)
        });
        items.collect()
    }

    fn message(&self, items: Vec<Item>) -> Message {
        let mut message = Message::default();
        let mut hash = Context::new(&SHA256);
        for Item { mut alert, entry, previous, is_late, .. } in items {
            // Without a previous entry, the minute in which the problem began tells it from an earlier one.
            let time = previous.map_or(alert.since_ms / 60_000, |time| time.0);
            hash.update(format!("{} {} {time}\n", self.channel, alert.id).as_bytes());
            if is_late {
                // It is not a retry of the message about the problem alone.
                hash.update(b"late\n");
                message.firing.push(alert.clone());
                alert = Alert {
                    project: None,
                    cause: String::new(),
                    hint: String::new(),
                    firing: false,
                    ..alert
                };
            }
            let list = if entry.news == AlertNews::Resolved {
                &mut message.resolved
            } else {
                &mut message.firing
            };
            message.entries.push((alert.id.clone(), entry));
            list.push(alert);
        }
        sort_by_urgency(&mut message.firing);
        sort_by_urgency(&mut message.resolved);
        message.id = format!("msg_{}", hex::encode(&hash.finish().as_ref()[..16]));
        message
    }
}

/// The time of an entry. It is later than that of the previous one, even if another node's clock is ahead.
fn after(previous: Option<&DeliveryRecord>, now: WallTime) -> WallTime {
    previous.map_or(now, |entry| now.max(entry.at + Millis(1)))
}
