//! Scheduled runs, as of a Kubernetes CronJob: one run of a service at each *tick*, a time that matches its cron
//! schedule.
//!
//! Every node computes the ticks from the clock. A run's slot is its scheduled time. The run is placed like any
//! replica, so that one node starts it, and its record tells the other nodes. During a partition each side starts its
//! own run.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{ContainerRecord, DesiredState, ServiceRecord, Stage};
use fizz_model::{
    ContainerState, Millis, ScheduledTime, Slot, WallTime,
    spec::{ConcurrencyPolicy, CronSpec, MissedRunPolicy, RestartSpec},
};

use super::{Assignment, JobRuns, ServiceView, container_view};

/// How many of the last completed runs are kept, and how many of the last failed ones.
const KEPT_MAX: usize = 3;

/// How late a run may start without counting as missed. This leaves the other nodes time to detect that the assigned
/// node has died.
const LATE_MAX: Millis = Millis::from_secs(60);

/// How far ahead of this node's clock a recorded tick may be. A tick further ahead comes from a clock that was wrong.
const AHEAD_MAX_MINUTES: u32 = 60;

/// Whether a correct clock can have scheduled the run with this slot.
fn is_plausible(slot: Slot, now: WallTime) -> bool {
    slot.0 <= ScheduledTime::from_time(now).0.saturating_add(AHEAD_MAX_MINUTES)
}

/// The tick whose run is to start now. `after`: only ticks after this minute may run; `recorded`: the ticks with
/// recorded runs; `is_running`: whether a run has not ended.
fn due_tick(
    cron: &CronSpec,
    after: ScheduledTime,
    recorded: impl Iterator<Item = ScheduledTime>,
    is_running: bool,
    now: WallTime,
) -> Option<ScheduledTime> {
    let minute = ScheduledTime::from_time(now);
    let last_recorded = recorded.chain([after]).filter(|tick| is_plausible(tick.slot(), now)).max();
    let tick = cron
        .schedule
        .last_until(&cron.time_zone, minute)
        .filter(|tick| Some(*tick) > last_recorded)?;
    let delay = Millis(now.0.saturating_sub(tick.time().0));
    let is_missed = delay > LATE_MAX && cron.missed == MissedRunPolicy::Skip;
    let is_forbidden = is_running && cron.concurrency == ConcurrencyPolicy::Forbid;
    (!is_missed && !is_forbidden).then_some(tick)
}

/// Whether a run has ended for good.
pub(super) fn is_finished(container: &ContainerRecord, restart: RestartSpec) -> bool {
    let restarts = container_view::restarts_by_policy(container, restart)
        || container_view::needs_replacement(container, restart);
    let has_ended = match container.state {
        ContainerState::Failed => !restarts,
        // A user's signal ended it. A run that its node stopped continues, on this or another node.
        ContainerState::Stopped => container.stopped_on_request && container.exit_code != Some(0),
        ContainerState::Pending
        | ContainerState::Running
        | ContainerState::Healthy
        | ContainerState::Unhealthy => false,
    };
    ScheduledTime::from_slot(container.slot).is_some() && (has_ended || container.has_completed())
}

/// The runs of a scheduled service: the run that is due, the runs in progress, and the last finished ones. A finished
/// run is also kept while its tick has an unfinished duplicate, as on a dead node. Otherwise the tick would run again.
pub(super) fn runs<'a>(
    service: &ServiceRecord,
    cron: &CronSpec,
    restart: RestartSpec,
    containers: impl Iterator<Item = &'a ContainerRecord>,
    now: WallTime,
) -> JobRuns {
    let mut pending: BTreeSet<Slot> = BTreeSet::new();
    let mut finished: BTreeMap<Slot, &ContainerRecord> = BTreeMap::new();
    let scheduled_containers = containers.filter(|container| {
        container.one_off.is_none() && ScheduledTime::from_slot(container.slot).is_some()
    });
    for container in scheduled_containers {
        if !is_finished(container, restart) {
            pending.insert(container.slot);
            continue;
        }
        let best = finished.entry(container.slot).or_insert(container);
        let order = |container: &ContainerRecord| {
            (!container.has_completed(), container.created, container.id)
        };
        if order(container) < order(best) {
            *best = container;
        }
    }
    let duplicates: Vec<&ContainerRecord> =
        pending.iter().filter_map(|slot| finished.get(slot)).copied().collect();
    pending.retain(|slot| !finished.contains_key(slot));
    if let Some(after) = service.cron_start_time
        && service.desired_state == DesiredState::Run
        && service.replicas != 0
    {
        let recorded = pending.iter().chain(finished.keys()).map(|slot| ScheduledTime(slot.0));
        let tick = due_tick(cron, after, recorded, !pending.is_empty(), now);
        pending.extend(tick.map(ScheduledTime::slot));
    }
    let slots = pending.iter().chain(finished.keys());
    let last = slots.filter(|slot| is_plausible(**slot, now)).max().copied();
    let is_replacing = cron.concurrency == ConcurrencyPolicy::Replace;
    pending.retain(|slot| !(is_replacing && Some(*slot) < last));
    // Runs that a wrong clock has scheduled take no real run's place. They are kept, as this clock may be the wrong one.
    let last_runs = |kind: (bool, bool)| {
        let matching = finished.values().rev().filter(move |container| {
            (container.has_completed(), is_plausible(container.slot, now)) == kind
        });
        matching.take(KEPT_MAX).copied()
    };
    let kinds = [(true, true), (false, true), (true, false), (false, false)];
    let kept = kinds.into_iter().flat_map(last_runs).chain(duplicates);
    let kept: BTreeSet<Assignment> =
        kept.map(|container| Assignment { slot: container.slot, node: container.node }).collect();
    let finished: Vec<Assignment> = kept.into_iter().collect();
    JobRuns { pending: pending.into_iter().collect(), finished }
}

/// Whether new runs still get the previous template, as the update waits for a migration or for a user.
pub(super) fn keeps_previous_template(view: &ServiceView<'_>) -> bool {
    view.record.previous.is_some()
        && (view.role.update_waits_for.is_some() || view.record.rollout.stage == Stage::Paused)
}

/// Whether a run must wait until the one that it replaces has ended.
pub(super) fn waits_for_replaced_run(view: &ServiceView<'_>, assignment: Assignment) -> bool {
    let cron = view.spec.x_fizz.cron.as_ref();
    let is_replacing = cron.is_some_and(|cron| cron.concurrency == ConcurrencyPolicy::Replace);
    is_replacing
        && view
            .containers
            .iter()
            .any(|container| container.alive && container.record.slot < assignment.slot)
}
