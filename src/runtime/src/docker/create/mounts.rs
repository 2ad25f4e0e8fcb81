//! Converts the mounts of a container into the format of the engine.
//!
//! The engine has two formats for paths of the node. *Mounts* have options, and fail if the path is missing. *Binds*
//! create a missing path, and can relabel it for SELinux. The settings of a mount decide which of them is used.

use bollard::models::{
    HostConfig, Mount as EngineMount, MountBindOptions, MountBindOptionsPropagationEnum,
    MountImageOptions, MountTmpfsOptions, MountType, MountVolumeOptions,
};
use fizz_model::spec::{BindMount, Mount, MountKind, Propagation};

use super::super::{
    connect::{ApiVersion, Engine},
    flavour::Flavour,
};
use crate::{CreateContainer, MountedFile, RuntimeError};

/// The first API version in which mounts can create a missing path of the node.
const CREATE_PATH_API: ApiVersion = ApiVersion(1, 42);

pub(super) async fn set(
    host: &mut HostConfig,
    engine: &Engine,
    request: &CreateContainer,
) -> Result<(), RuntimeError> {
    let mut mounts = Vec::new();
    let mut binds = Vec::new();
    for mount in &request.spec.mounts {
        let engine_mount = match &mount.kind {
            MountKind::Volume { name, no_copy, subpath, labels } => {
                let options = MountVolumeOptions {
                    no_copy: no_copy.then_some(true),
                    labels: super::non_empty_map(labels.clone()),
                    subpath: subpath.clone(),
                    driver_config: None,
                };
                let engine_mount = volume_mount(engine, request, mount, name.as_deref(), options)?;
                if let Some(bind) = bind_without_copy(engine.flavour, &engine_mount, *no_copy) {
                    binds.push(bind);
                    continue;
                }
                engine_mount
            }
            MountKind::Bind(bind) => match path_mount(engine, mount, bind).await? {
                PathMount::Mount(engine_mount) => *engine_mount,
                PathMount::Bind(bind) => {
                    binds.push(bind);
                    continue;
                }
            },
            MountKind::Tmpfs { size_bytes, mode } => EngineMount {
                tmpfs_options: Some(MountTmpfsOptions {
                    size_bytes: size_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
                    mode: mode.map(i64::from),
                    options: None,
                }),
                ..base_mount(MountType::TMPFS, mount)
            },
            MountKind::Image { image, subpath } => image_mount(engine, mount, image, subpath)?,
        };
        mounts.push(engine_mount);
    }
    mounts.extend(request.files.iter().map(file_mount));
    host.mounts = Some(mounts);
    host.binds = Some(binds);
    host.tmpfs = Some(request.spec.tmpfs.iter().cloned().collect());
    host.volumes_from = Some(volumes_from(request)?);
    Ok(())
}

/// The bind for a volume with `nocopy`, which Podman ignores in mounts. `None` if a mount is sufficient.
fn bind_without_copy(flavour: Flavour, mount: &EngineMount, no_copy: bool) -> Option<String> {
    if flavour == Flavour::Docker || !no_copy {
        return None;
    }
    let source = mount.source.as_deref()?;
    let target = mount.target.as_deref()?;
    let access = if mount.read_only == Some(true) { "ro" } else { "rw" };
    Some(format!("{source}:{target}:{access},nocopy"))
}

fn base_mount(kind: MountType, mount: &Mount) -> EngineMount {
    EngineMount {
        typ: Some(kind),
        target: Some(mount.target.clone()),
        read_only: Some(mount.read_only),
        ..EngineMount::default()
    }
}

fn volume_mount(
    engine: &Engine,
    request: &CreateContainer,
    mount: &Mount,
    name: Option<&str>,
    options: MountVolumeOptions,
) -> Result<EngineMount, RuntimeError> {
    if options.subpath.is_some() {
        let feature = format!("`volume.subpath` of the mount at {}", mount.target);
        engine.require(&feature, ApiVersion(1, 45), "26.0")?;
    }
    let source = name.map(|key| {
        request
            .volumes
            .get(key)
            .cloned()
            .ok_or_else(|| RuntimeError::NotFound { kind: "project volume", name: key.to_owned() })
    });
    Ok(EngineMount {
        source: source.transpose()?,
        volume_options: Some(options),
        ..base_mount(MountType::VOLUME, mount)
    })
}

fn image_mount(
    engine: &Engine,
    mount: &Mount,
    image: &str,
    subpath: &Option<String>,
) -> Result<EngineMount, RuntimeError> {
    let feature = format!("the mount of image {image} at {}", mount.target);
    engine.require(&feature, ApiVersion(1, 48), "28.0")?;
    Ok(EngineMount {
        source: Some(image.to_owned()),
        image_options: Some(MountImageOptions { subpath: subpath.clone() }),
        ..base_mount(MountType::IMAGE, mount)
    })
}

fn file_mount(file: &MountedFile) -> EngineMount {
    EngineMount {
        typ: Some(MountType::BIND),
        source: Some(file.source.display().to_string()),
        target: Some(file.target.clone()),
        read_only: Some(true),
        ..EngineMount::default()
    }
}

/// The mount of a path of the node, in one of the engine's two formats.
enum PathMount {
    Mount(Box<EngineMount>),
    /// `SOURCE:TARGET:OPTIONS`
    Bind(String),
}

async fn path_mount(
    engine: &Engine,
    mount: &Mount,
    bind: &BindMount,
) -> Result<PathMount, RuntimeError> {
    let failed = |why: String| RuntimeError::Failed {
        operation: format!("mount {} at {}", bind.source, mount.target),
        why,
    };
    if !bind.source.starts_with('/') {
        return Err(failed("a host path must begin with `/`".to_owned()));
    }
    // Podman creates a missing path in both formats.
    let must_exist = engine.flavour == Flavour::Podman && !bind.create_host_path;
    if must_exist && !tokio::fs::try_exists(&bind.source).await.unwrap_or(false) {
        return Err(failed(missing_path_message(&bind.source)));
    }
    let create_path = bind.create_host_path;
    // Only mounts have options and support a colon in paths.
    let needs_mount =
        bind.recursive.is_some() || bind.source.contains(':') || mount.target.contains(':');
    let exists = || tokio::fs::try_exists(&bind.source);
    if let Some(label) = bind.selinux {
        if needs_mount {
            return Err(RuntimeError::Unsupported(format!(
                "Docker can't relabel ({label}) a mount with `recursive` or a path with a colon: {} at {}; remove one \
                 of them",
                bind.source, mount.target
            )));
        }
        // A bind would create a missing path, which is not allowed here.
        if !create_path && !exists().await.unwrap_or(false) {
            return Err(failed(missing_path_message(&bind.source)));
        }
        return Ok(PathMount::Bind(bind_text(mount, bind)));
    }
    if !create_path {
        return mount_with_options(engine, mount, bind, false).map(PathMount::Mount);
    }
    if !needs_mount {
        return Ok(PathMount::Bind(bind_text(mount, bind)));
    }
    let create_path = if engine.supports(CREATE_PATH_API) {
        true
    } else if exists().await.unwrap_or(false) {
        false
    } else {
        let feature = format!("creating the missing path {} for a mount with options", bind.source);
        engine.require(&feature, CREATE_PATH_API, "23.0")?;
        true
    };
    mount_with_options(engine, mount, bind, create_path).map(PathMount::Mount)
}

fn missing_path_message(source: &str) -> String {
    format!("{source} does not exist; create it on this node, or set `create_host_path: true`")
}

fn bind_text(mount: &Mount, bind: &BindMount) -> String {
    let mut options = vec![if mount.read_only { "ro" } else { "rw" }.to_owned()];
    options.extend(bind.propagation.map(|mode| propagation(mode).to_string()));
    options.extend(bind.selinux.map(String::from));
    format!("{}:{}:{}", bind.source, mount.target, options.join(","))
}

fn mount_with_options(
    engine: &Engine,
    mount: &Mount,
    bind: &BindMount,
    create_path: bool,
) -> Result<Box<EngineMount>, RuntimeError> {
    let mut options = MountBindOptions {
        propagation: bind.propagation.map(propagation),
        create_mountpoint: create_path.then_some(true),
        ..MountBindOptions::default()
    };
    let recursive = bind.recursive.as_deref();
    if let Some(mode @ ("writable" | "readonly")) = recursive {
        engine.require(&format!("`recursive: {mode}`"), ApiVersion(1, 44), "25.0")?;
    }
    match recursive {
        None | Some("enabled") => {}
        Some("disabled") => options.non_recursive = Some(true),
        Some("writable") => options.read_only_non_recursive = Some(true),
        Some("readonly") => options.read_only_force_recursive = Some(true),
        Some(other) => {
            return Err(RuntimeError::Unsupported(format!(
                "`recursive: {other}` of the mount at {} is not one of `enabled`, `disabled`, `writable`, `readonly`",
                mount.target
            )));
        }
    }
    Ok(Box::new(EngineMount {
        source: Some(bind.source.clone()),
        bind_options: Some(options),
        ..base_mount(MountType::BIND, mount)
    }))
}

fn propagation(propagation: Propagation) -> MountBindOptionsPropagationEnum {
    match propagation {
        Propagation::Private => MountBindOptionsPropagationEnum::PRIVATE,
        Propagation::RPrivate => MountBindOptionsPropagationEnum::RPRIVATE,
        Propagation::Shared => MountBindOptionsPropagationEnum::SHARED,
        Propagation::RShared => MountBindOptionsPropagationEnum::RSHARED,
        Propagation::Slave => MountBindOptionsPropagationEnum::SLAVE,
        Propagation::RSlave => MountBindOptionsPropagationEnum::RSLAVE,
    }
}

/// Converts `volumes_from`. Docker knows only containers, so each service becomes the id of its container.
fn volumes_from(request: &CreateContainer) -> Result<Vec<String>, RuntimeError> {
    let mut sources = Vec::new();
    for source in request.spec.volumes_sources() {
        let container = match source.service() {
            None => source.name.to_owned(),
            Some(service) => {
                let found =
                    request.service_containers.iter().find(|(name, _)| name.as_str() == service);
                let (_, id) = found.ok_or_else(|| RuntimeError::NotFound {
                    kind: "container of service",
                    name: service.to_owned(),
                })?;
                id.to_string()
            }
        };
        sources.push(match source.mode {
            Some(mode) => format!("{container}:{mode}"),
            None => container,
        });
    }
    Ok(sources)
}
