//! Finds the servers of a container's NFS and CIFS volumes.

use fizz_model::spec::{ContainerSpec, FileServer, MountKind, ProjectSpec, VolumeSpec};
use fizz_runtime::VolumeInfo;

/// The named volumes that a container mounts.
pub(crate) fn mounted_volumes<'a>(
    spec: &'a ContainerSpec,
    project: &'a ProjectSpec,
) -> impl Iterator<Item = &'a VolumeSpec> {
    spec.mounts.iter().filter_map(|mount| {
        let MountKind::Volume { name, .. } = &mount.kind else { return None };
        project.volumes.get(name.as_ref()?)
    })
}

/// The server of a volume, if it has one. The options of an external volume are among the runtime's `existing` ones.
pub(crate) fn server_of(volume: &VolumeSpec, existing: &[VolumeInfo]) -> Option<FileServer> {
    if !volume.external {
        return FileServer::of_volume(volume.driver.as_deref(), &volume.driver_options);
    }
    let info = existing.iter().find(|info| info.name == volume.name)?;
    FileServer::of_volume(Some(&info.driver), &info.options)
}
