//! Describes which data the removal of services deletes, and which stays.

use std::collections::BTreeMap;

use fizz_cluster::state::{Change, DataCondition, DataKey, DataKind, DataRecord, DesiredState};
use fizz_model::{ProjectName, ServiceKey};
use fizz_node::{NodeView, describe_data};
use fizz_runtime::labels;
use fizz_wire::{ActionPlan, DataChange, DataEffect};

use crate::{app::App, members::fan_out::Scope, routes::volumes::list_all};

/// Whether `fizz down --volumes` deletes a volume with these labels: Fizz has created it for the project, or the project
/// has taken it over from Docker Compose or Swarm, and no other project uses it.
#[must_use]
pub fn is_deleted_with_project(
    view: &NodeView,
    project: &ProjectName,
    volume: &DataKey,
    volume_labels: &BTreeMap<String, String>,
) -> bool {
    let record = view.state.data(&volume.name, volume.node);
    let is_recorded = record.is_some_and(|data| data.kind == DataKind::Volume);
    labels::project_of(volume_labels).is_some_and(|name| name == project.as_str())
        && (is_recorded || volume_labels.contains_key(labels::PROJECT))
        && !is_used_by_other_projects(view, project, &volume.name)
}

fn is_used_by_other_projects(view: &NodeView, project: &ProjectName, volume: &str) -> bool {
    let users = view.volume_users().remove(volume).unwrap_or_default();
    users.iter().any(|user| user.project != *project)
}

pub(super) async fn describe(
    app: &App,
    view: &NodeView,
    changes: &[Change],
    plan: &mut ActionPlan,
) {
    let removals = changes.iter().filter_map(removed_service);
    let removed: BTreeMap<&ServiceKey, bool> =
        removals.map(|removal| (removal.service, removal.with_volumes)).collect();
    let mut is_deleted = BTreeMap::new();
    for (key, record) in view.state.all_data() {
        let removal = record.services.iter().find_map(|service| {
            let key = ServiceKey { project: record.project.clone(), service: service.clone() };
            removed.get(&key).copied()
        });
        let Some(with_volumes) = removal else { continue };
        if view.state.is_current_data(key) && record.condition != DataCondition::Released {
            let is_released =
                changes.iter().any(|it| matches!(it, Change::Data(own, _) if own == key));
            is_deleted.insert(key.clone(), with_volumes && is_released && !view.is_dead(key.node));
        }
    }
    // Earlier copies and volumes with drivers have no records, so the nodes are asked.
    if let Some(project) = changes.iter().find_map(project_removed_with_volumes) {
        let (volumes, warnings) = match list_all(app, Scope::Cluster, Some(project), false).await {
            Ok(listed) => listed,
            Err(why) => (vec![], vec![why.to_string()]),
        };
        for volume in volumes {
            let Ok(node) = volume.node.parse() else { continue };
            let key = DataKey { name: volume.name, node };
            if is_deleted_with_project(view, project, &key, &volume.labels) {
                is_deleted.insert(key, true);
            }
        }
        for why in warnings {
            plan.warnings.push(format!("the list of volumes may be incomplete: {why}"));
        }
    }
    plan.data
        .extend(is_deleted.iter().map(|(key, is_deleted)| data_change(view, key, *is_deleted)));
}

/// A service that a change removes.
pub(super) struct RemovedService<'a> {
    service: &'a ServiceKey,
    with_volumes: bool,
}

pub(super) fn removed_service(change: &Change) -> Option<RemovedService<'_>> {
    let Change::Service(key, Some(record)) = change else { return None };
    match record.desired_state {
        DesiredState::DeleteService { volumes } | DesiredState::RemoveContainers { volumes } => {
            Some(RemovedService { service: key, with_volumes: volumes })
        }
        DesiredState::Run | DesiredState::Stop => None,
    }
}

fn project_removed_with_volumes(change: &Change) -> Option<&ProjectName> {
    let Change::Deployment(project, Some(record)) = change else { return None };
    record.removal.as_ref()?.volumes.then_some(project)
}

fn data_change(view: &NodeView, key: &DataKey, is_deleted: bool) -> DataChange {
    let record: Option<&DataRecord> = view.state.data(&key.name, key.node).map(AsRef::as_ref);
    let node = view.name_of(key.node);
    let (effect, message) = if is_deleted {
        (DataEffect::Deleted, format!("will be deleted from {node}"))
    } else {
        (DataEffect::LeftBehind, format!("stays on {node}"))
    };
    DataChange {
        effect,
        subject: describe_data(&key.name, record.map_or(&DataKind::Volume, |it| &it.kind)),
        message,
        last_backup_ms: record.and_then(|it| it.backup.last_success).map(|time| time.0),
    }
}
