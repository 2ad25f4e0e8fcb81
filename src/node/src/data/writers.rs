//! What services write to, and whether they are going to. Unlike the records of data, this includes volumes on a network
//! file system, which two writers damage just as well.

use fizz_cluster::state::{ContainerRecord, DataKind, DesiredState};
use fizz_model::{
    ServiceKey, TemplateHash,
    spec::{MountKind, ProjectSpec, ServiceSpec, is_node_local_volume},
};
use fizz_reconcile as reconcile;

use super::{loss::describe_data, users::data_of};
use crate::store::Store;

/// A volume or path that a service mounts.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    pub(crate) name: String,
    kind: DataKind,
    pub(crate) is_written: bool,
    is_disposable: bool,
    /// Whether the name means the same files on all nodes.
    pub(crate) is_on_network: bool,
}

impl Access {
    /// Whether the service writes to it, and it is not scratch data.
    pub(crate) fn changes_data(&self) -> bool {
        self.is_written && !self.is_disposable
    }

    /// The data as text for users: `volume shop_data`.
    pub(crate) fn describe(&self) -> String {
        describe_data(&self.name, &self.kind)
    }
}

/// The volumes and paths that a service mounts.
pub(crate) fn accesses(store: &Store, spec: &ServiceSpec, project: &ProjectSpec) -> Vec<Access> {
    let recordable = data_of(spec, project).map(|data| Access {
        is_on_network: store.host.advertised_inventory.is_shared(&data.name),
        name: data.name,
        kind: data.kind,
        is_written: data.is_written,
        is_disposable: data.is_disposable,
    });
    let with_driver = spec.container.mounts.iter().filter_map(|mount| {
        let MountKind::Volume { name: Some(key), .. } = &mount.kind else { return None };
        let volume = project.volumes.get(key)?;
        let options = &volume.driver_options;
        let is_on_network = !is_node_local_volume(volume.driver.as_deref(), options);
        let is_device = !options.is_empty()
            && volume.bind_source().is_none()
            && options.get("type").is_none_or(|kind| kind != "tmpfs");
        (is_on_network || is_device).then(|| Access {
            name: volume.name.clone(),
            kind: DataKind::Volume,
            is_written: !mount.read_only,
            is_disposable: volume.x_fizz.disposable || spec.x_fizz.is_disposable(&mount.target),
            is_on_network,
        })
    });
    recordable.chain(with_driver).collect()
}

/// What a deployed service mounts. `None` if this node cannot read its definition.
pub(crate) fn accesses_of_service(store: &Store, key: &ServiceKey) -> Option<Vec<Access>> {
    match store.state.services().get(key) {
        Some(record) => accesses_of_template(store, key, record.template.hash),
        None => Some(vec![]),
    }
}

/// What a container mounts, by the version of its service that it was created from. `None` if this node cannot read that.
pub(crate) fn accesses_of_container(
    store: &Store,
    container: &ContainerRecord,
) -> Option<Vec<Access>> {
    accesses_of_template(store, &container.service, container.template_hash)
}

fn accesses_of_template(
    store: &Store,
    key: &ServiceKey,
    hash: TemplateHash,
) -> Option<Vec<Access>> {
    let (project, spec) =
        store.projects.get(&key.project)?.specs_of_template(&key.service, hash)?;
    Some(accesses(store, spec, project))
}

/// What another service mounts. If that is not known, it may write to all of one's `own` data.
pub(crate) fn or_all_of(others: Option<Vec<Access>>, own: &[Access]) -> Vec<Access> {
    others.unwrap_or_else(|| {
        own.iter().map(|own| Access { is_written: true, ..own.clone() }).collect()
    })
}

/// The data that both write to, without scratch data.
pub(crate) fn written_by_both<'a>(
    own: &'a [Access],
    others: &'a [Access],
) -> impl Iterator<Item = &'a Access> {
    let matters = |access: &&Access| access.changes_data();
    own.iter()
        .filter(matters)
        .filter(move |own| others.iter().filter(matters).any(|other| other.name == own.name))
}

/// Whether a service runs, or will run without a further request. It does in the pause before a restart, too.
pub(crate) fn should_run(store: &Store, key: &ServiceKey) -> bool {
    let Some((record, spec)) = store.state.services().get(key).zip(store.projects.spec_of(key))
    else {
        return false;
    };
    if record.desired_state != DesiredState::Run || record.replicas == 0 {
        return false;
    }
    let containers = store.containers.of_service(key);
    let mut replicas = containers.filter(|container| container.one_off.is_none()).peekable();
    if spec.x_fizz.cron.is_some() {
        return true;
    }
    if replicas.peek().is_none() {
        return record.completed_job_slots.is_empty();
    }
    replicas.any(|container| {
        reconcile::runs_or_will_run(container, record, spec)
            && !reconcile::is_finished(container, record, spec)
    })
}

/// Why a service does not start beside another one, as text for users.
pub(crate) fn second_writer_reason(service: &str, other: &str, data: &Access) -> String {
    format!(
        "{service} can't start until {other} has stopped, because both write to {} and they are not in one Compose \
         file; if one of them was renamed, run `fizz up --remove-orphans`",
        data.describe()
    )
}
