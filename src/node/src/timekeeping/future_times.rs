//! Sets the times back that were stored while a clock was ahead. Until the true time had reached them, a token would
//! outlive its lifetime, a problem would look new, and work that follows a time would not be done.
//!
//! Each node repairs the records that only it writes, and one node repairs the others.

use std::sync::Arc;

use fizz_cluster::state::{
    CertificateKind, Change, Failures, GrantRecord, StandbyRecord, VolumeRecord,
};
use fizz_model::{Millis, Now, ProvenTime, WallTime};

use crate::store::Store;

/// No silence is longer.
const SILENCE_MAX: Millis = Millis::from_secs(30 * 24 * 3_600);

/// No login is longer.
const LOGIN_MAX: Millis = Millis::from_secs(31 * 24 * 3_600);

/// No registry is left alone for longer.
const REGISTRY_PAUSE_MAX: Millis = Millis::from_secs(6 * 3_600);

/// Judges stored times by a clock that is known to be right.
#[derive(Clone, Copy)]
struct Present {
    proven: ProvenTime,
    now: Now,
}

impl Present {
    fn is_future(self, time: WallTime) -> bool {
        self.proven.is_in_future(time, self.now)
    }

    /// Repairs the time of something that has happened.
    fn set_back(self, time: &mut WallTime) {
        self.end_overlong(time, Millis(0));
    }

    /// Repairs the end of a span that lasts at most `span_max`.
    fn end_overlong(self, end: &mut WallTime, span_max: Millis) {
        if self.is_future(WallTime(end.0.saturating_sub(span_max.0))) {
            *end = self.now.wall;
        }
    }

    fn repair_failures(self, failures: &mut Failures) {
        self.set_back(&mut failures.since);
        self.end_overlong(&mut failures.retry_at, REGISTRY_PAUSE_MAX);
    }

    /// The grant keeps the length of its lifetime.
    fn repair_grant(self, grant: &mut GrantRecord) {
        let lifetime = Millis(grant.expires.0.saturating_sub(grant.created.0));
        if self.is_future(grant.created) {
            grant.created = self.now.wall;
            grant.expires = self.now.wall + lifetime;
        }
    }
}

pub(super) fn repair(store: &mut Store, proven: ProvenTime, now: Now) {
    // After a restart, the proven time is earlier than the last records. A clock that is behind must not date them anew.
    if !store.cluster.may_write() || proven.at(now).is_far_ahead_of(now.wall) {
        return;
    }
    let present = Present { proven, now };
    let mut changes = own_records(store, present);
    changes.extend(own_volumes(store, present));
    if store.cluster.has_lowest_live_id() || store.cluster.is_only_member(&store.state) {
        changes.extend(credentials(store, present));
        changes.extend(notifications(store, present));
        changes.extend(deliveries_of_versions(store, present));
    }
    for change in changes {
        store.write_low_priority(change, now);
    }
}

/// The changes for the `records` that `repair` changes.
fn repaired<'a, K: Clone + 'a, R: Clone + PartialEq + 'a>(
    records: impl Iterator<Item = (&'a K, &'a Arc<R>)>,
    change: impl Fn(K, Option<Arc<R>>) -> Change,
    repair: impl Fn(&mut R),
) -> Vec<Change> {
    let changes = records.filter_map(|(key, current)| {
        let mut record = R::clone(current);
        repair(&mut record);
        (record != **current).then(|| change(key.clone(), Some(Arc::new(record))))
    });
    changes.collect()
}

fn own_records(store: &Store, present: Present) -> Vec<Change> {
    let Store { state, me, .. } = store;
    let containers = state.containers_on(*me).map(|record| (&record.id, record));
    let containers =
        containers.filter(|(_, record)| present.is_future(record.state_since.max(record.created)));
    let containers = repaired(containers, Change::Container, |record| {
        present.set_back(&mut record.state_since);
        present.set_back(&mut record.created);
    });
    let data = repaired(state.all_data().filter(|(key, _)| key.node == *me), Change::Data, |it| {
        it.backup.last_success.iter_mut().for_each(|time| present.set_back(time));
    });
    let reboots = state.node_reboots().iter().filter(|(node, _)| *node == me);
    let reboots = repaired(reboots, Change::NodeReboot, |it| present.set_back(&mut it.since));
    [containers, data, reboots].concat()
}

/// A standby copy is outdated if it is older than one of these times, so all new copies would be. They are set back only
/// once no copy has a future time, as an outdated one would then count again.
fn own_volumes(store: &Store, present: Present) -> Vec<Change> {
    let Store { state, me, .. } = store;
    let can_repair = |name: &str| {
        state.volume(name).is_none_or(|volume| {
            volume.owner == *me
                && volume.has_stable_owner()
                && !volume.standby.values().flatten().any(|copy| present.is_future(*copy))
        })
    };
    let volumes = state.volumes().filter(|(name, _)| can_repair(name));
    let volumes = repaired(volumes, Change::Volume, |volume: &mut VolumeRecord| {
        present.set_back(&mut volume.since);
    });
    let data = state.all_data().filter(|(key, data)| {
        key.node == *me && present.is_future(data.since) && state.volume(&key.name).is_some()
    });
    let data = repaired(data.filter(|(key, _)| can_repair(&key.name)), Change::Data, |data| {
        present.set_back(&mut data.since);
        data.backup.last_success.iter_mut().for_each(|time| present.set_back(time));
    });
    let standby = state.standby_records().iter();
    let standby = standby.filter(|(key, _)| key.node == *me && can_repair(&key.name));
    let standby = repaired(standby, Change::Standby, |standby: &mut StandbyRecord| {
        present.set_back(&mut standby.cutoff);
        present.set_back(&mut standby.owned_since);
    });
    [volumes, data, standby].concat()
}

fn credentials(store: &Store, present: Present) -> Vec<Change> {
    let state = &store.state;
    let grants = repaired(state.grants().iter(), Change::Grant, |it| present.repair_grant(it));
    let logins =
        repaired(state.logins().iter(), Change::Login, |it| present.repair_grant(&mut it.grant));
    let managed = state.certificates().iter().filter(|(id, _)| id.kind == CertificateKind::Managed);
    let certificates = repaired(managed, Change::Certificate, |record| {
        // Browsers refuse a certificate that is not valid yet.
        if let Some(issued) = &mut record.issued
            && present.is_future(issued.not_before)
        {
            present.set_back(&mut issued.renew_at);
        }
        // Only a wrong clock has made an order due before that time.
        let is_fresh = record.issued.as_ref().is_some_and(|it| present.is_future(it.renew_at));
        record.failure.take_if(|failure| is_fresh && present.is_future(failure.retry_at));
        record.attempt.take_if(|attempt| present.is_future(attempt.started));
    });
    let people = repaired(state.people().iter(), Change::Person, |person| {
        person.expires = person.expires.min(present.now.wall + LOGIN_MAX);
    });
    let provider_logins = repaired(state.provider_logins().iter(), Change::ProviderLogin, |it| {
        present.repair_grant(&mut it.grant);
    });
    [grants, logins, provider_logins, people, certificates].concat()
}

fn notifications(store: &Store, present: Present) -> Vec<Change> {
    let state = &store.state;
    let silences = repaired(state.silences().iter(), Change::Silence, |silence| {
        present.end_overlong(&mut silence.expires, SILENCE_MAX);
    });
    let deliveries = repaired(state.deliveries().iter(), Change::Delivery, |delivery| {
        present.set_back(&mut delivery.at);
        present.set_back(&mut delivery.since);
    });
    let channels = repaired(state.channels().iter(), Change::Channel, |channel| {
        channel.last_delivery.iter_mut().for_each(|time| present.set_back(time));
    });
    [silences, deliveries, channels].concat()
}

fn deliveries_of_versions(store: &Store, present: Present) -> Vec<Change> {
    let state = &store.state;
    let checks = repaired(state.image_checks().iter(), Change::ImageCheck, |check| {
        present.set_back(&mut check.checked);
        present.end_overlong(&mut check.registry_paused_until, REGISTRY_PAUSE_MAX);
        check.known.iter_mut().for_each(|image| present.set_back(&mut image.since));
        check.failure.iter_mut().for_each(|failures| present.repair_failures(failures));
    });
    let polls = repaired(state.polls().iter(), Change::Poll, |poll| {
        poll.failure.iter_mut().for_each(|failures| present.repair_failures(failures));
    });
    let watches = repaired(state.watches().iter(), Change::Watch, |watch| {
        present.set_back(&mut watch.rollout_ended);
        watch.crash_loops.values_mut().for_each(|crashes| present.set_back(&mut crashes.at));
    });
    let branches = repaired(state.branches().iter(), Change::Branches, |record| {
        record.branches.values_mut().for_each(|branch| present.set_back(&mut branch.pushed));
    });
    [checks, polls, watches, branches].concat()
}
