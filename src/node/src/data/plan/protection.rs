//! The part of a deployment's plan that is about the *protection* of data: its backups, its standby copies, and whether
//! it is disposable. These settings replace no container, so no other part of the plan shows them.

use std::collections::BTreeMap;

use fizz_cluster::state::DataKind;
use fizz_compose::lexical;
use fizz_model::spec::{BackupSpec, MountKind, ProjectSpec, ServiceSpec, StandbyCopySpec};

use crate::{
    DataChange,
    DataEffect::{self, ProtectionChanged, ProtectionReduced},
    data::loss::describe_data,
};

/// How a volume or path is protected.
#[derive(Default)]
struct Protection<'a> {
    backup: Option<&'a BackupSpec>,
    standby: Option<StandbyCopySpec>,
    is_disposable: bool,
}

/// The effect of a changed setting, and its description.
type SettingChange = (DataEffect, String);

/// The changes to the protection of data that a project has both before and after a deployment. `services` are those
/// that it has afterwards, each with the version of the project that defines it.
pub(super) fn protection_changes<'a>(
    deployed: &ProjectSpec,
    planned: &'a ProjectSpec,
    services: impl Iterator<Item = (&'a ProjectSpec, &'a ServiceSpec)>,
) -> Vec<DataChange> {
    let before = protections(deployed, deployed.services.values().map(|spec| (deployed, &**spec)));
    let mut changes = vec![];
    for (subject, after) in protections(planned, services) {
        let Some(before) = before.get(&subject) else { continue };
        let settings = [
            backup_change(before.backup, after.backup),
            standby_change(before.standby, after.standby),
            disposable_change(before.is_disposable, after.is_disposable),
        ];
        changes.extend(settings.into_iter().flatten().map(|(effect, message)| DataChange {
            effect,
            subject: subject.clone(),
            message,
            last_backup: None,
        }));
    }
    changes
}

/// The protection of a project's volumes and of the paths that these services mount, by the description of the data.
fn protections<'a>(
    project: &'a ProjectSpec,
    services: impl Iterator<Item = (&'a ProjectSpec, &'a ServiceSpec)>,
) -> BTreeMap<String, Protection<'a>> {
    let mut protections = BTreeMap::new();
    for volume in project.volumes.values() {
        let settings = &volume.x_fizz;
        let protection = Protection {
            backup: settings.backup.as_ref(),
            standby: settings.standby,
            is_disposable: settings.disposable,
        };
        protections.insert(describe_data(&volume.name, &DataKind::Volume), protection);
    }
    for (project, service) in services {
        for mount in &service.container.mounts {
            let protection = match &mount.kind {
                MountKind::Bind(bind) => {
                    let subject = describe_data(&lexical::clean(&bind.source), &DataKind::Path);
                    let protection = protections.entry(subject).or_default();
                    let backup = service.x_fizz.bind_backups.get(&bind.source);
                    protection.backup = protection.backup.or(backup);
                    Some(protection)
                }
                MountKind::Volume { name, .. } => {
                    let volume = name.as_ref().and_then(|key| project.volumes.get(key));
                    let subject =
                        volume.map(|volume| describe_data(&volume.name, &DataKind::Volume));
                    subject.and_then(|subject| protections.get_mut(&subject))
                }
                MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
            };
            if let Some(protection) = protection {
                protection.is_disposable |= service.x_fizz.is_disposable(&mount.target);
            }
        }
    }
    protections
}

fn backup_change(before: Option<&BackupSpec>, after: Option<&BackupSpec>) -> Option<SettingChange> {
    let (effect, message) = match (before, after) {
        (None, None) => return None,
        (Some(before), Some(after)) if before == after => return None,
        (None, Some(after)) => {
            (ProtectionChanged, format!("backups are added: {}", describe(after)))
        }
        (Some(before), None) => (
            ProtectionReduced,
            format!("backups are turned off; the existing ones stay in {}", before.repository),
        ),
        (Some(before), Some(after)) if before.schedule.is_some() && after.schedule.is_none() => {
            (ProtectionReduced, "scheduled backups are turned off".to_owned())
        }
        (Some(before), Some(after)) if before.repository != after.repository => (
            ProtectionChanged,
            format!(
                "backups change: {}; the existing ones stay in {}",
                describe(after),
                before.repository
            ),
        ),
        (Some(before), Some(after)) if keeps_fewer(before, after) => (
            ProtectionReduced,
            "fewer backups are kept; later backups delete the others".to_owned(),
        ),
        (Some(_), Some(after)) => {
            (ProtectionChanged, format!("backups change: {}", describe(after)))
        }
    };
    Some((effect, message))
}

/// Where backups go, and when.
fn describe(backup: &BackupSpec) -> String {
    match &backup.schedule {
        Some(schedule) => format!("to {}, on the schedule `{schedule}`", backup.repository),
        None => format!("to {}, only on request", backup.repository),
    }
}

/// Whether the new rules of `keep` may delete a backup that the old ones kept. Without rules, all are kept.
fn keeps_fewer(before: &BackupSpec, after: &BackupSpec) -> bool {
    let is_lowered = |(rule, count)| after.keep.get(rule).is_none_or(|new_count| new_count < count);
    !after.keep.is_empty() && (before.keep.is_empty() || before.keep.iter().any(is_lowered))
}

fn standby_change(
    before: Option<StandbyCopySpec>,
    after: Option<StandbyCopySpec>,
) -> Option<SettingChange> {
    if before == after {
        return None;
    }
    let Some(StandbyCopySpec { copies, every }) = after else {
        return Some((ProtectionReduced, "standby copies are turned off".to_owned()));
    };
    let has_fewer = before.is_some_and(|before| copies < before.copies);
    let noun = if copies == 1 { "copy" } else { "copies" };
    let message = format!("gets {copies} standby {noun}, updated every {every}");
    Some((if has_fewer { ProtectionReduced } else { ProtectionChanged }, message))
}

fn disposable_change(before: bool, after: bool) -> Option<SettingChange> {
    let (effect, message) = match (before, after) {
        (false, true) => {
            (ProtectionReduced, "becomes disposable, so its services may start without it")
        }
        (true, false) => (ProtectionChanged, "is no longer disposable"),
        (false, false) | (true, true) => return None,
    };
    Some((effect, message.to_owned()))
}
