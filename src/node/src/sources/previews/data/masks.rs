//! The containers that mask a copy. Each is like one of its service, but has the copy in place of the data, and nothing else
//! through which it could reach the origin: no network, no namespace of another container, and no other writable mount.

use std::{collections::BTreeMap, sync::Arc};

use fizz_compose::{host_paths::is_below, lexical, preview::OOM_SCORE};
use fizz_model::{
    ContainerId, Millis, NodeId, ProjectName, ServiceKey, is_path,
    spec::{
        BindMount, CommandLine, ContainerSpec, Mask, MaskJob, Mount, MountKind, NetworkMode,
        ProjectSpec, VolumeSpec,
    },
};

use crate::{Launch, NodeView};

/// The variable by which a script can tell that it runs on a copy.
const MARKER_VARIABLE: &str = "FIZZ_MASK";

/// One run of a service's `x-fizz.mask`.
#[derive(Clone, Debug)]
pub struct MaskRun {
    /// Its container.
    pub launch: Launch,
    /// How long it may run.
    pub timeout: Millis,
}

impl MaskRun {
    /// The id of the container of a node's masks, which run one at a time.
    #[must_use]
    pub fn container(node: NodeId) -> ContainerId {
        ContainerId(!node.0)
    }
}

impl NodeView {
    /// The masks of the origin's services that write to some copied data. `copies` has the name or path of each copy, by that
    /// of its data. The error is text for users.
    pub fn mask_runs(
        &self,
        origin: &ProjectName,
        copies: &BTreeMap<String, String>,
    ) -> Result<Vec<MaskRun>, String> {
        let unknown = || format!("this node can't read the definition of `{origin}`");
        let project = self.extended_project(origin).ok_or_else(unknown)?;
        let mut runs = vec![];
        for (name, service) in &project.services {
            let Some(Mask::Job(job)) = &project.extension.of(name).mask else { continue };
            let mut mounts = Mounts { project: &project, copies, volumes: BTreeMap::new() };
            let on_copies = service.container.mounts.iter().map(|it| (it, mounts.on_copy(it)));
            let on_copies: Vec<_> = on_copies.collect();
            if on_copies.iter().all(|(mount, copy)| mount.read_only || copy.is_none()) {
                continue;
            }
            let kept = on_copies.into_iter().filter_map(|(mount, copy)| {
                copy.or_else(|| is_harmless(mount).then(|| mount.clone()))
            });
            let spec = isolated(&service.container, job, kept.collect());
            let key = ServiceKey { project: origin.clone(), service: name.clone() };
            let mut launch = self.trial_launch(&key).ok_or_else(unknown)?;
            let container = MaskRun::container(self.me);
            launch.base.container = container;
            launch.base.name =
                format!("fizz-mask-{}", container.short()).parse().map_err(|_| unknown())?;
            launch.base.no_start = false;
            launch.base.spec = Arc::new(spec);
            let volumes = mounts.volumes;
            launch.base.project = Arc::new(ProjectSpec { volumes, ..ProjectSpec::clone(&project) });
            launch.extension = Arc::default();
            runs.push(MaskRun { launch, timeout: job.timeout });
        }
        Ok(runs)
    }
}

/// Leads the mounts of one service to the copies.
struct Mounts<'a> {
    project: &'a ProjectSpec,
    copies: &'a BTreeMap<String, String>,
    /// The only volumes that the container can mount, by their keys.
    volumes: BTreeMap<String, VolumeSpec>,
}

impl Mounts<'_> {
    /// The same mount on the copy of its data. `None` if that is not copied.
    fn on_copy(&mut self, mount: &Mount) -> Option<Mount> {
        let kind = match &mount.kind {
            MountKind::Bind(bind) => self.bind(&bind.source, bind.selinux)?,
            MountKind::Volume { name: Some(key), subpath, .. } => {
                let volume = self.project.volumes.get(key)?;
                if let Some(path) = volume.bind_source() {
                    self.bind(&format!("{path}/{}", subpath.as_deref().unwrap_or_default()), None)?
                } else {
                    let (_, copy) = self.copies.iter().find(|(name, _)| volume.has_name(name))?;
                    let spec = VolumeSpec { name: copy.clone(), ..VolumeSpec::default() };
                    self.volumes.insert(key.clone(), spec);
                    mount.kind.clone()
                }
            }
            MountKind::Volume { name: None, .. }
            | MountKind::Tmpfs { .. }
            | MountKind::Image { .. } => {
                return None;
            }
        };
        Some(Mount { kind, ..mount.clone() })
    }

    fn bind(&self, path: &str, selinux: Option<char>) -> Option<MountKind> {
        let path = lexical::clean(path);
        let (name, copy) =
            self.copies.iter().find(|(name, _)| is_path(name) && is_below(&path, name))?;
        Some(MountKind::Bind(BindMount {
            source: format!("{copy}{}", path.strip_prefix(name.as_str())?),
            create_host_path: false,
            propagation: None,
            selinux,
            recursive: None,
        }))
    }
}

/// Whether a mount that is not of copied data can stay: it is new for each container, or is a path that is only read.
fn is_harmless(mount: &Mount) -> bool {
    match mount.kind {
        MountKind::Volume { name: None, .. }
        | MountKind::Tmpfs { .. }
        | MountKind::Image { .. } => true,
        MountKind::Bind(_) => mount.read_only,
        MountKind::Volume { name: Some(_), .. } => false,
    }
}

/// The fields that are not named here have their defaults, so a new one is not inherited by accident.
fn isolated(service: &ContainerSpec, job: &MaskJob, mounts: Vec<Mount>) -> ContainerSpec {
    let mut spec = ContainerSpec {
        image: service.image.clone(),
        platform: service.platform.clone(),
        entrypoint: CommandLine::Words(job.command.clone()),
        command: CommandLine::Words(vec![]),
        environment: service.environment.clone(),
        working_dir: service.working_dir.clone(),
        user: job.user.clone().or_else(|| service.user.clone()),
        group_add: service.group_add.clone(),
        init: service.init,
        oci_runtime: service.oci_runtime.clone(),
        network: NetworkMode::None,
        mounts,
        tmpfs: service.tmpfs.clone(),
        configs: service.configs.clone(),
        secrets: service.secrets.clone(),
        ..ContainerSpec::default()
    };
    spec.environment.insert(MARKER_VARIABLE.to_owned(), Some("1".to_owned()));
    spec.security.cap_drop.clone_from(&service.security.cap_drop);
    spec.security.cap_add.clone_from(&service.security.cap_add);
    spec.security.options.clone_from(&service.security.options);
    spec.security.userns.clone_from(&service.security.userns);
    spec.resources.nano_cpus = service.resources.nano_cpus;
    spec.resources.memory_bytes = service.resources.memory_bytes;
    spec.resources.shm_bytes = service.resources.shm_bytes;
    spec.resources.ulimits.clone_from(&service.resources.ulimits);
    spec.resources.oom_score_adj = Some(OOM_SCORE);
    spec
}
