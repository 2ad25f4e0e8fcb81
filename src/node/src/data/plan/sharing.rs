//! Checks `x-fizz.sharing` before a deployment: combinations that cannot work, and changes to volumes that have data.

use std::collections::BTreeSet;

use fizz_cluster::state::DataKind;
use fizz_model::spec::{DeployMode, ProjectSpec, ServiceSpec, VolumeSharing, VolumeSpec};

use crate::{
    DataChange, DataEffect, FieldError,
    data::{
        bindings::BINDINGS,
        content::needed_directories,
        loss::describe_data,
        members::group_volume::{ambiguous_name_errors, derived_volume_errors},
        users::data_of,
    },
    store::Store,
};

/// The errors in how a project shares its volumes. `exists`: whether a node has just listed a volume of a name.
pub(crate) fn sharing_errors(
    store: &Store,
    project: &ProjectSpec,
    exists: impl Fn(&str) -> bool,
) -> Vec<FieldError> {
    let mut errors = vec![];
    for (key, volume) in &project.volumes {
        let message = if volume.x_fizz.sharing.is_some()
            && let Err(error) = store.state.supports(BINDINGS)
        {
            Some(error.to_string())
        } else {
            combination_error(project, volume).or_else(|| {
                change_error(store, project, volume, !volume.external && exists(&volume.name))
            })
        };
        if let Some(message) = message {
            errors.push(FieldError::new(&["volumes", key, "x-fizz", "sharing"], message));
        }
    }
    errors.extend(derived_volume_errors(&store.state, project));
    errors.extend(ambiguous_name_errors(store, project));
    errors
}

fn users<'a>(project: &'a ProjectSpec, name: &str) -> Vec<&'a ServiceSpec> {
    let services = project.services.values().map(AsRef::as_ref);
    services.filter(|spec| data_of(spec, project).any(|data| data.name == name)).collect()
}

fn combination_error(project: &ProjectSpec, volume: &VolumeSpec) -> Option<String> {
    match volume.x_fizz.sharing? {
        VolumeSharing::PerReplica => per_replica_error(project, volume),
        VolumeSharing::PerNode => None,
        VolumeSharing::Shared => {
            let users = users(project, &volume.name);
            let global = users.iter().find(|spec| spec.deploy.mode.is_global())?;
            Some(format!(
                "`shared` keeps all replicas on one node, but service `{}` runs on every node; use `per_node`",
                global.name
            ))
        }
    }
}

fn per_replica_error(project: &ProjectSpec, volume: &VolumeSpec) -> Option<String> {
    if volume.external {
        return Some(
            "`per_replica` creates a volume for each replica, so it can't be external; remove `external`".to_owned(),
        );
    }
    if let Some(other) =
        project.volumes.values().find(|other| volume.replica_of(&other.name).is_some())
    {
        return Some(format!(
            "a replica's volume would be named `{}`, as another volume is; rename one of them",
            other.name
        ));
    }
    let users = users(project, &volume.name);
    if let Some(service) = users.iter().find_map(|spec| spec.init_container_of()) {
        return Some(format!(
            "the `pre_start` steps of service `{service}` run once, so they would prepare the volume of only one \
             replica; move them to the service's entrypoint"
        ));
    }
    let service = match users[..] {
        [] => return None,
        [service] => service,
        [first, second, ..] => {
            return Some(format!(
                "services `{}` and `{}` both mount it, but a `per_replica` volume belongs to one replica of one \
                 service; give each its own volume, or use `shared`",
                first.name, second.name
            ));
        }
    };
    if !matches!(service.deploy.mode, DeployMode::Replicated(_)) || service.x_fizz.cron.is_some() {
        return Some(format!(
            "service `{}` is global or a job, so its replicas have no lasting numbers; use `per_node`",
            service.name
        ));
    }
    let mut others = data_of(service, project).filter_map(|data| project.volume_named(&data.name));
    let standby = others.find(|other| other.x_fizz.standby.is_some())?;
    Some(format!(
        "service `{}` could not fail over to the standby copies of `{}` without this volume; remove `sharing` or \
         `standby`",
        service.name, standby.name
    ))
}

/// An error if the services would get other data than they have, because the setting changes.
fn change_error(
    store: &Store,
    project: &ProjectSpec,
    volume: &VolumeSpec,
    exists: bool,
) -> Option<String> {
    let name = &volume.name;
    let used = needed_directories(store, name);
    let nodes: BTreeSet<String> = used.map(|(key, _)| store.state.node_name(key.node)).collect();
    let deployed = deployed_volume(store, project, name);
    let was_per_replica = deployed.map(VolumeSpec::is_per_replica);
    let has_data = !nodes.is_empty() || (exists && store.state.data_named(name).next().is_none());
    if was_per_replica
        .map_or(has_data && volume.is_per_replica(), |was| was != volume.is_per_replica())
    {
        let one = format!("`{name}`");
        let several = format!("`{name}-1`, `{name}-2` and so on");
        let (now, then) = if volume.is_per_replica() { (one, several) } else { (several, one) };
        return Some(format!(
            "the data is in {now}, and with this change the replicas would start empty in {then}. To keep that data \
             and start with new volumes, rename the volume in the Compose file. To delete it, run `fizz -p {} down -v`",
            project.name
        ));
    }
    (volume.x_fizz.sharing == Some(VolumeSharing::Shared) && nodes.len() > 1).then(|| {
        format!(
            "`shared` needs one volume, but several nodes have data in `{name}`: {}. Run `fizz -p {1} down`, and choose \
             one with `fizz -p {1} volume adopt {name} --node NODE`; the others keep their data",
            Vec::from_iter(nodes).join(", "),
            project.name
        )
    })
}

/// The volume of this name that deployed services of a project mount.
fn deployed_volume<'a>(
    store: &'a Store,
    project: &ProjectSpec,
    name: &str,
) -> Option<&'a VolumeSpec> {
    let deployed = &store.projects.get(&project.name)?.spec;
    let volume = deployed.volumes.values().find(|volume| volume.name == name)?;
    let is_plain = volume.x_fizz.sharing.is_none()
        && project.volume_named(name).is_none_or(|planned| planned.x_fizz.sharing.is_none());
    (!is_plain && !users(deployed, name).is_empty()).then_some(volume)
}

/// The lines of a plan for used volumes whose setting changes.
pub(super) fn sharing_changes(store: &Store, project: &ProjectSpec) -> Vec<DataChange> {
    project.volumes.values().filter_map(|volume| sharing_change(store, project, volume)).collect()
}

fn sharing_change(store: &Store, project: &ProjectSpec, volume: &VolumeSpec) -> Option<DataChange> {
    let (_, record) =
        store.state.data_named(&volume.name).find(|(_, record)| record.is_needed())?;
    let was_bound = store.state.bindings().iter().any(|(key, _)| key.data.name == volume.name);
    let before = match deployed_volume(store, project, &volume.name) {
        Some(deployed) => deployed.x_fizz.sharing,
        // The project is down. Only a volume without the setting has bindings.
        None if was_bound => None,
        None => return None,
    };
    let (effect, message) = match volume.x_fizz.sharing {
        after if after == before => return None,
        Some(VolumeSharing::PerReplica) => return None,
        Some(VolumeSharing::PerNode) => (
            DataEffect::ProtectionReduced,
            "becomes `per_node`, so a replica may start on any node, with that node's data or empty",
        ),
        Some(VolumeSharing::Shared) => (
            DataEffect::Sharing,
            "becomes `shared`, so all replicas run on its node and write to it",
        ),
        None => (
            DataEffect::Sharing,
            "loses `x-fizz.sharing`, so each replica stays with the data that it has",
        ),
    };
    Some(DataChange {
        effect,
        subject: describe_data(&volume.name, &DataKind::Volume),
        message: message.to_owned(),
        last_backup: record.backup.last_success,
    })
}
