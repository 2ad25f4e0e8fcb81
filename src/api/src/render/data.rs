//! Converts the records of data, and what a plan does to data, to the API's types.

use fizz_cluster::state::{BindingKey, DataCondition, DataKey, DataKind, DataRecord};
use fizz_model::{ServiceKey, Slot};
use fizz_node::{DataChange, DataEffect, NodeView, describe_data, describe_loss};
use fizz_wire as wire;

/// The data of all nodes, sorted by name and node.
pub(crate) fn all_data(view: &NodeView) -> Vec<wire::Data> {
    let mut all: Vec<_> =
        view.state.all_data().filter_map(|(key, record)| data(view, key, record)).collect();
    all.sort_by(|a, b| (&a.name, &a.node_name).cmp(&(&b.name, &b.node_name)));
    all
}

/// The data of a record. `None` for a copy that does not count.
pub(super) fn data(view: &NodeView, key: &DataKey, record: &DataRecord) -> Option<wire::Data> {
    let kind = match record.kind {
        _ if !view.state.is_current_data(key) => return None,
        DataKind::Volume => wire::DataKind::Volume,
        DataKind::ExternalVolume => wire::DataKind::ExternalVolume,
        DataKind::Path => wire::DataKind::Path,
        DataKind::AnonymousVolume { .. } => wire::DataKind::AnonymousVolume,
        DataKind::StandbyCopies => return None,
    };
    let loss = view.state.data_loss(key);
    let state = match loss {
        Some(_) => wire::DataState::Lost,
        None if record.condition == DataCondition::Released => wire::DataState::Released,
        None if view.is_dead(key.node) => wire::DataState::Unreachable,
        None => wire::DataState::Available,
    };
    let backup = &record.backup;
    let bindings = record.services.first().into_iter().flat_map(|service| {
        let service = ServiceKey { project: record.project.clone(), service: service.clone() };
        let first = BindingKey { data: key.clone(), slot: Slot(0), service };
        view.state
            .bindings()
            .from(first)
            .map(|(binding, _)| binding)
            .take_while(|it| it.data == *key)
    });
    let replicas = bindings.filter(|binding| {
        let service = view.state.services().get(&binding.service);
        service.is_some_and(|service| binding.slot.0 <= service.replicas)
    });
    Some(wire::Data {
        name: key.name.clone(),
        kind,
        description: describe_data(&key.name, &record.kind),
        project: record.project.to_string(),
        services: record.services.iter().map(ToString::to_string).collect(),
        replicas: replicas.map(|it| format!("{}-{}", it.service, it.slot)).collect(),
        node: key.node.to_string(),
        node_name: view.name_of(key.node),
        state,
        used: record.is_used,
        loss: loss.map(|loss| describe_loss(&view.state, key, record, loss)),
        group_volume: view.group_volume_of(&key.name).map(|volume| volume.name()),
        ways_out: loss.map(|_| view.ways_out_of_loss(key, record)),
        last_backup_ms: backup.last_success.map(|time| time.0),
        last_verified_backup_ms: backup.last_verified.map(|time| time.0),
        backup_failed_ms: backup.failure.as_ref().map(|(time, _)| time.0),
        backup_failure: backup.failure.as_ref().map(|(_, reason)| reason.to_string()),
    })
}

pub(crate) fn data_change(change: DataChange) -> wire::DataChange {
    let effect = match change.effect {
        DataEffect::StartsEmpty => wire::DataEffect::StartsEmpty,
        DataEffect::LeftBehind => wire::DataEffect::LeftBehind,
        DataEffect::Namesake => wire::DataEffect::Namesake,
        DataEffect::SecondWriter => wire::DataEffect::SecondWriter,
        DataEffect::Lost => wire::DataEffect::Lost,
        DataEffect::Anonymous => wire::DataEffect::Anonymous,
        DataEffect::ProtectionChanged => wire::DataEffect::ProtectionChanged,
        DataEffect::ProtectionReduced => wire::DataEffect::ProtectionReduced,
        DataEffect::Reverted => wire::DataEffect::Reverted,
        DataEffect::Snapshot => wire::DataEffect::Snapshot,
        DataEffect::Sharing => wire::DataEffect::Sharing,
    };
    let last_backup_ms = change.last_backup.map(|time| time.0);
    wire::DataChange { effect, subject: change.subject, message: change.message, last_backup_ms }
}
