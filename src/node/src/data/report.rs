//! Compares what the daemon has found on this node's disks with the records of data.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{
    DataCondition, DataFinding, DataKind, DataLoss, DataRecord, RevertStage,
};
use fizz_model::{ContainerId, Millis, ProjectName, WallTime, copied_data_name};

use super::{
    anonymous::update_anonymous_volumes,
    bindings::remove_obsolete_bindings,
    findings::DataReport,
    records::{can_record_data, data_key, record_mounted_data, write_own_data},
    users::{DataUsers, containers_using, data_of_container},
    volumes::colocated::update_volumes,
};
use crate::{Now, store::Store};

/// How much later than a container's exit its last change of a directory may seem to be.
const EXIT_TIME_ERROR_MAX: Millis = Millis(100);

/// Updates this node's records. `runs_until` tells until when a container of this node has run, at most now.
pub(crate) fn data_reported(
    store: &mut Store,
    report: DataReport,
    runs_until: impl Fn(ContainerId) -> Option<WallTime>,
    now: Now,
) {
    // Until then the node does not know which containers use the data. The daemon reports again.
    let is_ready = store.host.runtime.is_up() && store.projects.awaiting_decode().next().is_none();
    if !is_ready || !can_record_data(store) {
        return;
    }
    let mut missing = BTreeSet::new();
    if let Some(survey) = &report.survey {
        update_anonymous_volumes(store, &survey.anonymous_mounts, now);
    }
    for (name, (since, finding)) in report.findings {
        let record = store.state.data(&name, store.me).filter(|record| record.since == since);
        let Some(record) = record.cloned() else { continue };
        if finding == DataFinding::Missing {
            missing.insert(name.clone());
        }
        if store.state.is_current_data(&data_key(&name, store.me)) {
            apply_finding(store, &name, &record, finding, &runs_until, now);
        }
    }
    if let Some(survey) = report.survey {
        update_records(store, &missing, now);
        record_existing_data(store, survey.project_volumes, now);
        remove_obsolete_bindings(store, now);
    }
}

fn apply_finding(
    store: &mut Store,
    name: &str,
    current: &DataRecord,
    finding: DataFinding,
    runs_until: &impl Fn(ContainerId) -> Option<WallTime>,
    now: Now,
) {
    let mut record = current.clone();
    match (current.loss_in(&finding), finding) {
        _ if current.condition == DataCondition::Released => {}
        // A revert takes the data away before it puts other data there, and may have been interrupted in between.
        (Some(_), _) if is_being_reverted(store, name) => {}
        // A service cannot have emptied a directory on a file system that it has never used.
        (Some(DataLoss::Empty), DataFinding::Empty { identity, emptied_at })
            if current.condition == DataCondition::Present
                && current.identity.as_ref().is_none_or(|recorded| *recorded == identity) =>
        {
            let condition = condition_of_emptied(store, name, emptied_at, runs_until, now);
            record.set_condition(condition, now.wall);
        }
        (Some(loss), _) => record.set_condition(DataCondition::Lost(loss), now.wall),
        (None, DataFinding::Missing) => {}
        (None, DataFinding::Empty { identity, .. }) => record.identity = Some(identity),
        (None, DataFinding::Filled(identity)) => {
            record.identity = Some(identity);
            record.is_used = true;
            record.set_condition(DataCondition::Present, now.wall);
        }
    }
    if record.is_used && !current.is_used && current.identity.is_some() {
        // The standby copies so far are empty. A failover must not take them for the data.
        update_volumes(store, &[name.to_owned()], now, |volume| {
            volume.standby.values_mut().for_each(|copy| *copy = None);
        });
    }
    write_own_data(store, name, Some(record), now);
}

/// Whether this node may have begun to replace the data. A revert that is failing has left it in its place.
fn is_being_reverted(store: &Store, name: &str) -> bool {
    let revert = store.state.reverts().get(&name.to_owned());
    revert.is_some_and(|revert| revert.node == store.me && revert.stage == RevertStage::Pending)
}

/// The condition of used data that is empty now. A service may empty its own directory, as a queue does.
/// Data with backups or standby copies is never taken for such a directory: it is lost once no container runs with it.
fn condition_of_emptied(
    store: &Store,
    name: &str,
    emptied_at: Option<WallTime>,
    runs_until: &impl Fn(ContainerId) -> Option<WallTime>,
    now: Now,
) -> DataCondition {
    let containers = containers_using(store, name).map(|container| container.id);
    let record = store.state.data(name, store.me);
    let service = record.and_then(|record| record.service());
    let replicas = service.iter().flat_map(|service| store.containers.of_service(service));
    let last_use =
        containers.chain(replicas.map(|container| container.id)).filter_map(runs_until).max();
    let is_protected = DataUsers::new(store).of(name).iter().any(|(_, data)| data.is_protected);
    match last_use {
        Some(last_use) if is_protected && last_use == now.wall => DataCondition::Present,
        Some(last_use)
            if !is_protected
                && emptied_at.is_some_and(|at| at <= last_use + EXIT_TIME_ERROR_MAX) =>
        {
            DataCondition::MayBeEmpty
        }
        Some(_) | None => DataCondition::Lost(DataLoss::Empty),
    }
}

/// Removes this node's records that protect nothing, and updates the services of the others.
fn update_records(store: &mut Store, missing: &BTreeSet<String>, now: Now) {
    let users = DataUsers::new(store);
    let own_containers = store.state.containers_on(store.me);
    let mounted: BTreeSet<String> = own_containers
        .flat_map(|container| data_of_container(store, container))
        .map(|data| data.name)
        .collect();
    let own = store.state.all_data().filter(|(key, _)| key.node == store.me);
    let mut updates = vec![];
    for (key, record) in own {
        let name = &key.name;
        let users = users.of(&key.name);
        let is_gone = missing.contains(name) && !record.is_needed() && !mounted.contains(name);
        let is_disposable = users.iter().any(|(_, data)| data.is_disposable)
            && !users.iter().any(|(_, data)| data.is_recorded());
        let has_moved = store.state.volume(name).is_some_and(|volume| {
            volume.owner != store.me
                && volume.copy_to_install.is_none()
                && store.state.data(name, volume.owner).is_some()
        });
        let gets_copies = copied_data_name(name)
            .and_then(|name| store.state.volume(name))
            .is_some_and(|volume| volume.is_copied_to(store.me));
        let mut record = DataRecord::clone(record);
        let deployed = store.projects.get(&record.project).map(|parsed| &parsed.spec.services);
        if record.service().is_none()
            && let Some(deployed) = deployed
        {
            let own_users = users.iter().filter(|(service, _)| service.project == record.project);
            let own_users: BTreeSet<_> = own_users.map(|(key, _)| key.service.clone()).collect();
            record
                .services
                .retain(|service| own_users.is_empty() && !deployed.contains_key(service));
            record.services.extend(own_users);
            record.places.retain(|service, _| record.services.contains(service));
        }
        let is_obsolete = (is_gone && !gets_copies) || is_disposable || has_moved;
        updates.push((name.clone(), (!is_obsolete).then_some(record)));
    }
    for (name, record) in updates {
        write_own_data(store, &name, record, now);
    }
}

/// Records the data that this node had before the cluster kept records: that of its containers, and the volumes of
/// projects that are down.
fn record_existing_data(
    store: &mut Store,
    project_volumes: BTreeMap<String, ProjectName>,
    now: Now,
) {
    let own = store.state.containers_on(store.me);
    let created: Vec<_> = own.filter(|container| container.runtime_id.is_some()).cloned().collect();
    for container in created {
        record_mounted_data(store, &container, false, now);
    }
    for (name, project) in project_volumes {
        // If services have used the volume of another node, this one is a leftover.
        let is_known = store.state.data_named(&name).any(|(key, record)| {
            key.node == store.me || (record.is_needed() && !record.services.is_empty())
        });
        if !is_known
            && store.state.is_current_data(&data_key(&name, store.me))
            && !store.projects.is_needed(&name)
        {
            let record = DataRecord::new(project, DataKind::Volume, now.wall);
            write_own_data(store, &name, Some(record), now);
        }
    }
}
