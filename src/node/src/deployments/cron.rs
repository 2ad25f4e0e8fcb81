//! Scheduled services, which run on a cron schedule (`x-fizz.cron`): the times of their next runs.

use fizz_cluster::state::{DesiredState, ServiceRecord};
use fizz_model::{
    Millis, MonotonicTime, ProjectName, ScheduledTime, ServiceKey, WallTime, spec::ServiceSpec,
};

use crate::{Now, store::Store};

/// The maximum time between two checks of the clock, as somebody may change it.
const CHECK_INTERVAL: Millis = Millis::from_secs(30);

/// When to reconcile a project again because a scheduled run may be due.
pub(crate) fn next_cron_check(
    store: &Store,
    project: &ProjectName,
    now: Now,
) -> Option<MonotonicTime> {
    let parsed = store.projects.get(project)?;
    let time = store.cluster.skew_corrected_time(now);
    let delays = store.state.services_of(project).filter_map(|(key, record)| {
        let cron = parsed.spec.services.get(&key.service)?.x_fizz.cron.as_ref()?;
        let is_enabled = record.desired_state == DesiredState::Run && record.replicas != 0;
        if !is_enabled {
            return None;
        }
        let next_run = cron.schedule.next_after(&cron.time_zone, ScheduledTime::from_time(time))?;
        Some(Millis(next_run.time().0.saturating_sub(time.0)))
    });
    Some(now.monotonic + delays.min()?.clamp(Millis(1), CHECK_INTERVAL))
}

/// The time after which a service that is deployed now runs on its schedule; `None` without a schedule. An enabled
/// service with an unchanged schedule keeps its value, so that it misses no run.
pub(crate) fn cron_start_time(
    store: &Store,
    key: &ServiceKey,
    spec: &ServiceSpec,
    now: Now,
) -> Option<ScheduledTime> {
    let cron = spec.x_fizz.cron.as_ref()?;
    let current = store.state.services().get(key);
    let enabled = current
        .filter(|service| service.desired_state == DesiredState::Run && service.replicas != 0);
    let is_same_schedule =
        store.projects.spec_of(key).and_then(|service| service.x_fizz.cron.as_ref()) == Some(cron);
    let unchanged =
        if is_same_schedule { enabled.and_then(|service| service.cron_start_time) } else { None };
    Some(
        unchanged
            .unwrap_or_else(|| ScheduledTime::from_time(store.cluster.skew_corrected_time(now))),
    )
}

/// Makes a suspended service follow its schedule from `time` on, so that it does not catch up on earlier runs.
pub(super) fn resume_cron_schedule(time: WallTime, record: &mut ServiceRecord) {
    if record.desired_state != DesiredState::Run || record.replicas == 0 {
        record.cron_start_time = record.cron_start_time.map(|_| ScheduledTime::from_time(time));
    }
}
