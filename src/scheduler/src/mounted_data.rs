//! The places in which a container keeps data on its node: local volumes, and the host paths of bind mounts.

use fizz_cluster::state::DataKind;
use fizz_compose::{host_paths::may_have_data, lexical};
use fizz_model::spec::{
    ContainerSpec, Mount, MountKind, ProjectSpec, ServiceFizzSettings, is_node_local_volume,
};

/// A named volume or a host path that a container mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountedData {
    /// The volume's name in the runtime, or the normalized path.
    pub name: String,
    /// What it is.
    pub kind: DataKind,
    /// Whether the container may write to it.
    pub is_written: bool,
    /// Whether the Compose file marks it as scratch data: `x-fizz.disposable`.
    pub is_disposable: bool,
    /// Whether it has backups or standby copies.
    pub is_protected: bool,
}

impl MountedData {
    /// Whether the cluster keeps a record of it. A path that is only read belongs to whoever writes it, unless
    /// it has backups.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        !self.is_disposable && (self.is_written || self.is_protected || self.kind != DataKind::Path)
    }
}

/// The data that a container mounts. `settings` are those of its service. A volume that binds a path counts as that
/// path. Other volumes with `driver_opts` are left out, as the runtime refuses to start a container without their device.
pub fn mounted_data<'a>(
    container: &'a ContainerSpec,
    settings: &'a ServiceFizzSettings,
    project: &'a ProjectSpec,
) -> impl Iterator<Item = MountedData> {
    container.mounts.iter().filter_map(|mount| {
        let data = match &mount.kind {
            MountKind::Bind(bind) => MountedData {
                is_protected: settings.bind_backups.contains_key(&bind.source),
                ..path(mount, &bind.source)?
            },
            MountKind::Volume { name, .. } => volume(mount, name.as_ref()?, project)?,
            MountKind::Tmpfs { .. } | MountKind::Image { .. } => return None,
        };
        let is_disposable = data.is_disposable || settings.is_disposable(&mount.target);
        Some(MountedData { is_disposable: is_disposable && !data.is_protected, ..data })
    })
}

fn path(mount: &Mount, source: &str) -> Option<MountedData> {
    let name = lexical::clean(source);
    may_have_data(&name).then(|| data(mount, name, DataKind::Path))
}

fn volume(mount: &Mount, key: &str, project: &ProjectSpec) -> Option<MountedData> {
    let spec = project.volumes.get(key)?;
    let is_plain = spec.driver_options.is_empty()
        && is_node_local_volume(spec.driver.as_deref(), &spec.driver_options);
    let kind = if spec.external { DataKind::ExternalVolume } else { DataKind::Volume };
    let data = match spec.bind_source() {
        Some(source) => path(mount, source)?,
        None => is_plain.then(|| data(mount, spec.name.clone(), kind))?,
    };
    Some(MountedData {
        is_disposable: spec.x_fizz.disposable,
        is_protected: spec.x_fizz.backup.is_some() || spec.x_fizz.standby.is_some(),
        ..data
    })
}

fn data(mount: &Mount, name: String, kind: DataKind) -> MountedData {
    MountedData {
        name,
        kind,
        is_written: !mount.read_only,
        is_disposable: false,
        is_protected: false,
    }
}
