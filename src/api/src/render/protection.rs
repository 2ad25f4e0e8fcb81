//! Lists the volumes and paths that have backups configured, or that are lost.

use std::collections::BTreeMap;

use fizz_cluster::state::DataKind;
use fizz_model::{NodeId, ProjectName};
use fizz_node::{BackupSource, ConfiguredBackup, NodeView};
use fizz_wire::{GroupProtection, LostCopy, VolumeProtection};

/// All of them.
pub(crate) fn protections(view: &NodeView) -> Vec<VolumeProtection> {
    let mut all = BTreeMap::new();
    for (key, record) in view.state.all_data() {
        let has_name =
            matches!(record.kind, DataKind::Volume | DataKind::ExternalVolume | DataKind::Path);
        let is_awaited = view.projects.contains_key(&record.project);
        if has_name
            && is_awaited
            && view.state.data_loss(key).is_some()
            && let Ok(source) = key.name.parse()
        {
            all.insert(key.name.clone(), protection(view, &source, &record.project));
        }
    }
    for ConfiguredBackup { source, project, spec, .. } in ConfiguredBackup::all(view) {
        let location = spec.repository.as_str();
        let untried = living_holders(view, &source).into_iter().filter(|node| {
            source.record(view, *node).is_none_or(|record| {
                let known = record.backup.repository.as_ref();
                record.backup.failure.is_some() || known.is_none_or(|r| r.location != location)
            })
        });
        let configured = VolumeProtection {
            repository: Some(location.to_owned()),
            is_scheduled: spec.schedule.is_some(),
            untried_on: untried.map(|node| view.name_of(node)).collect(),
            ..protection(view, &source, &project.name)
        };
        all.insert(source.record_name(view), configured);
    }
    all.into_values().collect()
}

fn protection(view: &NodeView, source: &BackupSource, project: &ProjectName) -> VolumeProtection {
    VolumeProtection {
        volume: source.to_string(),
        project: project.to_string(),
        repository: None,
        is_scheduled: false,
        nodes: living_holders(view, source).into_iter().map(|node| view.name_of(node)).collect(),
        untried_on: Vec::new(),
        lost: source.lost_on(view).into_iter().map(|node| lost_copy(view, node)).collect(),
        group: view.group_volume_of(source.as_str()).map(|volume| GroupProtection {
            volume: volume.name(),
            is_lost: volume.is_lost(),
            derived_from: volume.origin().map(|origin| origin.name()),
            ways_out: volume.ways_out_of_loss(),
        }),
    }
}

fn lost_copy(view: &NodeView, node: NodeId) -> LostCopy {
    let node_name = view.name_of(node);
    let mut members = view.state.members();
    let is_member =
        members.any(|(id, record)| !view.is_dead(id) && record.name.as_str() == node_name);
    LostCopy { node_name, is_member }
}

fn living_holders(view: &NodeView, source: &BackupSource) -> Vec<NodeId> {
    let holders = &source.holders(view) - &source.lost_on(view);
    holders.into_iter().filter(|node| !view.is_dead(*node)).collect()
}
