//! The records of anonymous volumes. Such a volume belongs to one replica on one node. Each new container of the replica
//! gets it again, until the replica is removed or a person gives the volume up.
//!
//! Jobs and containers of `fizz run` begin with new anonymous volumes, so theirs have no records.

use fizz_cluster::state::{
    Change, ContainerRecord, DataCondition, DataKey, DataKind, DataRecord, DesiredState,
};
use fizz_model::{ServiceKey, Slot};

use super::{
    findings::AnonymousMounts,
    loss::describe_data,
    records::{release, write_own_data},
};
use crate::{Now, store::Store};

/// An anonymous volume that a replica still has.
pub(crate) struct AnonymousVolume<'a> {
    pub(crate) key: &'a DataKey,
    pub(crate) record: &'a DataRecord,
    pub(crate) slot: Slot,
}

/// The anonymous volumes of a service's replicas on all nodes.
pub(crate) fn anonymous_volumes<'a>(
    store: &'a Store,
    service: &ServiceKey,
) -> impl Iterator<Item = AnonymousVolume<'a>> + use<'a> {
    store.anonymous_volumes.of(service).filter_map(|key| {
        let record = store.state.data(&key.name, key.node)?;
        let DataKind::AnonymousVolume { slot, .. } = record.kind else { return None };
        Some(AnonymousVolume { key, record, slot })
    })
}

/// The changes that give up the anonymous volumes of a service's replicas, or of the selected ones.
pub(crate) fn release_anonymous_volumes(
    store: &Store,
    service: &ServiceKey,
    is_selected: impl Fn(&AnonymousVolume<'_>) -> bool,
    now: Now,
) -> Vec<Change> {
    let volumes = anonymous_volumes(store, service).filter(is_selected);
    volumes.map(|volume| release(store, volume.key, volume.record, now)).collect()
}

/// Gives up the anonymous volumes that a replica has on other nodes, as it starts on this one.
pub(crate) fn leave_anonymous_volumes_behind(
    store: &mut Store,
    container: &ContainerRecord,
    now: Now,
) {
    let spec = store.projects.spec_of(&container.service);
    if container.one_off.is_some() || spec.is_none_or(|spec| spec.deploy.mode.is_global()) {
        return;
    }
    let changes = release_anonymous_volumes(
        store,
        &container.service,
        |volume| volume.slot == container.slot && volume.key.node != store.me,
        now,
    );
    store.write_batch(changes, now);
}

/// Makes the records match the anonymous volumes of this node's containers.
pub(super) fn update_anonymous_volumes(store: &mut Store, mounts: &AnonymousMounts, now: Now) {
    let own = store.state.all_data().filter(|(key, _)| key.node == store.me);
    let unneeded = own.filter(|(key, record)| is_unneeded(store, key, record, mounts));
    let changes = unneeded.map(|(key, record)| release(store, key, record, now)).collect();
    store.write_batch(changes, now);
    for (id, volumes) in mounts {
        let Some(container) = store.state.container(*id).cloned() else { continue };
        let ContainerRecord { service, slot, .. } = &*container;
        for (target, name) in volumes {
            let record = store.state.data(name, store.me);
            let is_recorded = record.is_some_and(|record| {
                record.condition != DataCondition::Released || runs_elsewhere(store, service, *slot)
            });
            if is_recorded
                || container.one_off.is_some()
                || !keeps_volume(store, service, *slot, target)
            {
                continue;
            }
            let kind = DataKind::AnonymousVolume { slot: *slot, target: target.clone() };
            let record = DataRecord {
                services: [service.service.clone()].into(),
                ..DataRecord::new(service.project.clone(), kind, now.wall)
            };
            write_own_data(store, name, Some(record), now);
        }
    }
}

/// Whether a record is of an anonymous volume that its replica no longer has.
fn is_unneeded(
    store: &Store,
    key: &DataKey,
    record: &DataRecord,
    mounts: &AnonymousMounts,
) -> bool {
    let DataKind::AnonymousVolume { slot, target } = &record.kind else { return false };
    let Some(service) = record.service() else { return false };
    let containers = store.containers.of_service(&service);
    let replicas =
        containers.filter(|container| container.slot == *slot && container.one_off.is_none());
    let mut volumes = replicas.filter_map(|container| mounts.get(&container.id)).peekable();
    let is_replaced = volumes.peek().is_some()
        && !volumes.any(|volumes| volumes.values().any(|name| *name == key.name));
    record.condition != DataCondition::Released
        && (is_replaced || !keeps_volume(store, &service, *slot, target))
}

/// Whether a replica is to keep the anonymous volume at a path.
fn keeps_volume(store: &Store, key: &ServiceKey, slot: Slot, target: &str) -> bool {
    let Some(service) = store.state.services().get(key) else { return false };
    let is_scratch = store.projects.spec_of(key).is_some_and(|spec| {
        spec.deploy.mode.is_job() || spec.x_fizz.cron.is_some() || spec.x_fizz.is_disposable(target)
    });
    matches!(service.desired_state, DesiredState::Run | DesiredState::Stop)
        && slot.0 <= service.replicas
        && !is_scratch
}

fn runs_elsewhere(store: &Store, service: &ServiceKey, slot: Slot) -> bool {
    let mut containers = store.containers.of_service(service);
    containers.any(|container| container.node != store.me && container.slot == slot)
}

/// Why a replica with an anonymous volume runs on no other node, and the ways out, as text for users.
pub(crate) fn explain_tie(
    store: &Store,
    service: &ServiceKey,
    volume: &AnonymousVolume<'_>,
) -> String {
    format!(
        "the {} of {} has data on {}, and can't move. To start with an empty one, run `fizz up --renew-anon-volumes \
         --no-deps {1}`, or add `x-fizz: {{disposable: true}}` to the service",
        describe_data(&volume.key.name, &volume.record.kind),
        service.service,
        store.state.node_name(volume.key.node),
    )
}
