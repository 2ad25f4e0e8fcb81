//! *Local resources* are things that only some nodes have, so that services which need them must run there: local
//! volumes, host paths of bind mounts with data, and images that are in no registry.

use std::collections::BTreeSet;

use fizz_compose::{
    host_paths::{may_have_data, paths_overlap},
    lexical,
};
use fizz_model::{
    ImageId, LocalResource,
    spec::{MountKind, ProjectSpec, ServiceSpec},
};

/// The number of digits of an image's id that a node advertises.
const IMAGE_DIGITS: usize = 16;

/// Whether a local resource is an image.
#[must_use]
pub fn is_image(resource: &str) -> bool {
    matches!(LocalResource::parse(resource), LocalResource::Image(_))
}

/// The string for a locally built image. `None` for an image from a registry, which any node can pull.
#[must_use]
pub fn local_image_key(id: &ImageId) -> Option<String> {
    let digits = id.0.strip_prefix("sha256:").unwrap_or(&id.0);
    let is_id = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| LocalResource::Image(digits.get(..IMAGE_DIGITS).unwrap_or(digits)).to_string())
}

/// The resource as text for users: `volume shop_data`.
pub(super) fn describe(resource: &str) -> String {
    match LocalResource::parse(resource) {
        LocalResource::Volume(name) | LocalResource::PluginVolume(name) => format!("volume {name}"),
        LocalResource::Path(path) => format!("data {path}"),
        LocalResource::Image(_) => "built image".to_owned(),
        LocalResource::Device(_)
        | LocalResource::EngineNetwork(_)
        | LocalResource::Generic(_)
        | LocalResource::TakenName(_)
        | LocalResource::TakenPort(_)
        | LocalResource::ReadPath(..)
        | LocalResource::FullDisk => resource.to_owned(),
    }
}

/// The paths with a service's data: the paths that it writes to, and the paths that it reads and another service of the
/// project writes to. A global service has none, because it has its own data on each node.
#[must_use]
pub fn paths(spec: &ServiceSpec, project: &ProjectSpec) -> Vec<String> {
    if data_mounts(spec, project).next().is_none() {
        return vec![];
    }
    paths_among(&written_paths(project), spec, project)
}

/// The same, for a caller that already has the project's [`written_paths`].
pub(super) fn paths_among(
    written_paths: &BTreeSet<String>,
    spec: &ServiceSpec,
    project: &ProjectSpec,
) -> Vec<String> {
    if spec.deploy.mode.is_global() {
        return vec![];
    }
    let mounted_paths: Vec<String> = data_mounts(spec, project).map(|(path, _)| path).collect();
    written_paths
        .iter()
        .filter(|path| mounted_paths.iter().any(|mounted_path| paths_overlap(mounted_path, path)))
        .cloned()
        .collect()
}

/// The paths that the services of a project write to, except global services.
pub(super) fn written_paths(project: &ProjectSpec) -> BTreeSet<String> {
    let writers = project.services.values().filter(|service| !service.deploy.mode.is_global());
    let written_mounts = writers
        .flat_map(|service| data_mounts(service, project))
        .filter(|(_, is_written)| *is_written);
    written_mounts.map(|(path, _)| path).collect()
}

/// The host paths that a service mounts and that may have data, and whether it writes to them. Paths are normalized, as
/// Compose files may spell one path in several ways, such as `/srv//db/`.
pub fn data_mounts<'a>(
    spec: &'a ServiceSpec,
    project: &'a ProjectSpec,
) -> impl Iterator<Item = (String, bool)> {
    let paths = spec.container.mounts.iter().filter_map(|mount| {
        let path = match &mount.kind {
            MountKind::Bind(bind) => bind.source.as_str(),
            MountKind::Volume { name, .. } => project.volumes.get(name.as_ref()?)?.bind_source()?,
            MountKind::Tmpfs { .. } | MountKind::Image { .. } => return None,
        };
        Some((lexical::clean(path), !mount.read_only))
    });
    paths.filter(|(path, _)| may_have_data(path))
}

/// The volumes of a service that a plugin may keep on one node, as nodes advertise them. Only a node that has such a volume
/// knows its driver's scope, and the file does not name the driver of an external one.
pub(super) fn plugin_volumes(spec: &ServiceSpec, project: &ProjectSpec) -> Vec<String> {
    let mut volumes = BTreeSet::new();
    for mount in &spec.container.mounts {
        if let MountKind::Volume { name: Some(key), .. } = &mount.kind
            && let Some(volume) = project.volumes.get(key)
            && (volume.external || volume.has_plugin())
            && !volume.x_fizz.disposable
            && !spec.x_fizz.is_disposable(&mount.target)
        {
            volumes.insert(LocalResource::PluginVolume(&volume.name).to_string());
        }
    }
    volumes.into_iter().collect()
}
