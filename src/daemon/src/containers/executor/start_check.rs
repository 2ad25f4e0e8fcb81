//! Checks that this node could start a service whose data is still on another node, before the service stops for a move
//! and while this node keeps a standby copy.
//!
//! The check pulls the images, looks for what the service needs of the machine, and has the runtime create a *trial
//! container*: one without the service's data and networks, which never starts.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use fizz_model::{
    NodeId,
    spec::{ContainerSpec, MountKind, NamespaceMode, NetworkMode},
};
use fizz_node::{Failure, Launch};
use tokio::{sync::mpsc, time::timeout};

use super::{
    Executor, ExecutorState,
    failure::{permanent_failure, runtime_failure},
    request,
};
use crate::members::StartCheck;

/// How long the pulls of a check may take.
const PULL_TIMEOUT: Duration = Duration::from_secs(30 * 60);

impl Executor {
    /// Answers checks until the daemon stops.
    pub(crate) async fn serve_start_checks(self, mut checks: mpsc::Receiver<StartCheck>) {
        while let Some(mut check) = checks.recv().await {
            let inner = Arc::clone(&self.0);
            self.0.tasks.spawn("start check", async move {
                let result = inner.check_start(&mut check).await;
                drop(check.reply.send(result.map_err(|failure| failure.reason.to_string())));
            });
        }
    }
}

impl ExecutorState {
    async fn check_start(self: &Arc<Self>, check: &mut StartCheck) -> Result<(), Failure> {
        let view = self.node.view();
        let record = view.state.services().get(&check.service);
        if record.is_none_or(|record| !record.wants_containers()) {
            return Ok(());
        }
        let launch = view.trial_launch(&check.service);
        let launch = launch.ok_or_else(|| permanent_failure("its definition is not known yet"))?;
        let pulled = tokio::select! {
            pulled = timeout(PULL_TIMEOUT, self.ensure_images(&launch)) => pulled,
            () = check.reply.closed() => return Ok(()),
        };
        let image = pulled
            .map_err(|_| permanent_failure("pulling its image timed out after 30 minutes"))??;
        self.probe_nfs_and_cifs_servers(&launch).await?;
        self.check_external_resources(&launch, &check.data).await?;

        let _guard = self.container_locks.lock(launch.container).await;
        // A daemon that was killed may have left one.
        self.remove_trial_container(&launch).await?;
        let mut trial = launch;
        trial.base.spec = Arc::new(trial_spec(&trial.spec));
        Arc::make_mut(&mut trial.extension).engine_networks.clear();
        let created = self.create_trial_container(&trial, image.name).await;
        created.and(self.remove_trial_container(&trial).await)
    }

    /// Checks that the paths, devices, volumes and networks exist that Fizz does not create. `data` arrives later.
    async fn check_external_resources(
        &self,
        launch: &Launch,
        data: &[String],
    ) -> Result<(), Failure> {
        let runtime = &self.runtime;
        let no_labels = BTreeMap::new();
        let devices = launch.spec.resources.devices.iter().filter(|device| !device.is_cdi());
        let mut paths: Vec<&String> = devices.map(|device| &device.source).collect();
        for mount in &launch.spec.mounts {
            if let MountKind::Bind(bind) = &mount.kind {
                paths.extend((!bind.create_host_path).then_some(&bind.source));
            } else if let MountKind::Volume { name: Some(key), .. } = &mount.kind {
                let volume = request::find_volume(launch, key)?;
                if volume.external && !data.contains(&volume.name) {
                    runtime.ensure_volume(volume, &no_labels).await.map_err(runtime_failure)?;
                }
            }
        }
        paths.retain(|path| !data.iter().any(|moved| Path::new(path).starts_with(moved)));
        for path in paths {
            let found = tokio::fs::metadata(path).await;
            found.map_err(|error| permanent_failure(format!("can't use `{path}`: {error}")))?;
        }
        for (key, _) in launch.spec.attachments() {
            let network = request::find_network(launch, key)?;
            let is_in_engine =
                self.mesh.is_none() || launch.extension.engine_networks.contains(key);
            if network.external && is_in_engine {
                runtime.ensure_network(network, &no_labels).await.map_err(runtime_failure)?;
            }
        }
        Ok(())
    }

    async fn create_trial_container(&self, launch: &Launch, image: String) -> Result<(), Failure> {
        let files = self.write_files(launch).await?;
        let mut request = request::container_request(self.trial_owner(), launch, files)?;
        let options = &mut request.spec.security.options;
        self.files.write_seccomp_profile(launch.container, options).await?;
        request.spec.image = image;
        let _devices_guard = self.assign_devices(launch, &mut request).await?;
        self.runtime.create(&request).await.map(drop).map_err(runtime_failure)
    }

    async fn remove_trial_container(&self, launch: &Launch) -> Result<(), Failure> {
        let runtime = &self.runtime;
        for trial in runtime.list_containers(self.trial_owner()).await.map_err(runtime_failure)? {
            runtime.remove(&trial.runtime_id, true).await.map_err(runtime_failure)?;
        }
        self.files.remove(launch.container).await
    }

    /// The node in the label of trial containers. It is not this node, which would take them for its own.
    fn trial_owner(&self) -> NodeId {
        NodeId(!self.me.0)
    }
}

/// A spec without what would create volumes, paths or networks, and without references to other containers.
fn trial_spec(spec: &ContainerSpec) -> ContainerSpec {
    let is_host = spec.network == NetworkMode::Host;
    let mut trial = ContainerSpec {
        network: if is_host { NetworkMode::Host } else { NetworkMode::None },
        ports: vec![],
        expose: vec![],
        dns: vec![],
        dns_options: vec![],
        dns_search: vec![],
        extra_hosts: vec![],
        links: vec![],
        external_links: vec![],
        mac_address: None,
        volumes_from: vec![],
        ..spec.clone()
    };
    trial.mounts.retain(|mount| match mount.kind {
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => true,
        MountKind::Volume { .. } | MountKind::Bind(_) => false,
    });
    for mode in [&mut trial.security.ipc, &mut trial.security.pid] {
        mode.take_if(|mode| {
            matches!(mode, NamespaceMode::Service(_) | NamespaceMode::Container(_))
        });
    }
    trial
}
