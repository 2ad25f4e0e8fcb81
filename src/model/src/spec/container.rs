//! The spec of a container: the part of a service that cannot be changed in a running container.

use std::collections::BTreeMap;

use super::{
    health::HealthSpec,
    limits::ResourceLimits,
    mount::{FileMount, Mount, MountKind},
    network_mode::{NetworkAttachment, NetworkMode},
    port::PortSpec,
    security::Security,
    volumes_from::VolumesSource,
};
use crate::{Millis, ServiceName};

/// Everything that a runtime needs to create a container of a service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ContainerSpec {
    /// The image's reference, from the Compose file or from the build.
    pub image: String,
    /// The platform, such as `linux/arm64/v8`.
    pub platform: Option<String>,
    /// Replaces the image's command.
    pub command: CommandLine,
    /// Replaces the image's entrypoint.
    pub entrypoint: CommandLine,
    /// Environment variables. A `None` value removes a variable of the image.
    pub environment: BTreeMap<String, Option<String>>,
    /// `working_dir`.
    pub working_dir: Option<String>,
    /// `user`: `name`, `uid` or `uid:gid`.
    pub user: Option<String>,
    /// Supplementary groups.
    pub group_add: Vec<String>,
    /// `hostname`.
    pub hostname: Option<String>,
    /// `domainname`.
    pub domain_name: Option<String>,
    /// Labels on the container.
    pub labels: BTreeMap<String, String>,
    /// OCI annotations.
    pub annotations: BTreeMap<String, String>,
    /// Whether its standard input stays open.
    pub stdin_open: bool,
    /// Whether it has a terminal.
    pub tty: bool,
    /// Whether an init process runs as PID 1.
    pub init: Option<bool>,
    /// The name of the OCI runtime in the container runtime.
    pub oci_runtime: Option<String>,
    /// The signal that stops it.
    pub stop_signal: Option<String>,
    /// The grace period before it is killed. The default is 10 s.
    pub stop_grace: Option<Millis>,
    /// Its health check.
    pub health: Option<HealthSpec>,
    /// Its network mode.
    pub network: NetworkMode,
    /// Published ports.
    pub ports: Vec<PortSpec>,
    /// Exposed ports that are not published: `8080` or `8080-8090/udp`.
    pub expose: Vec<String>,
    /// DNS servers.
    pub dns: Vec<String>,
    /// DNS options.
    pub dns_options: Vec<String>,
    /// DNS search domains.
    pub dns_search: Vec<String>,
    /// Entries for `/etc/hosts`: a name, and an address or `host-gateway`.
    pub extra_hosts: Vec<(String, String)>,
    /// Legacy links: service and alias.
    pub links: Vec<(ServiceName, String)>,
    /// Links to containers outside the project: container and alias.
    pub external_links: Vec<(String, String)>,
    /// `mac_address` of the service, a deprecated key of Compose.
    pub mac_address: Option<String>,
    /// The mounts of `volumes`.
    pub mounts: Vec<Mount>,
    /// `tmpfs`: path and options.
    pub tmpfs: Vec<(String, String)>,
    /// `volumes_from`: `service:NAME[:ro]` or `container:NAME[:ro]`.
    pub volumes_from: Vec<String>,
    /// The configs that are mounted as files.
    pub configs: Vec<FileMount>,
    /// The secrets that are mounted as files.
    pub secrets: Vec<FileMount>,
    /// Its capabilities, privileges and namespaces.
    pub security: Security,
    /// Its resource limits, reservations and devices.
    pub resources: ResourceLimits,
    /// Its log driver.
    pub logging: Option<LoggingSpec>,
    /// Driver-specific storage options.
    pub storage_options: BTreeMap<String, String>,
    /// Commands that run in it after each start.
    pub post_start: Vec<HookSpec>,
    /// Commands that run in it before each stop.
    pub pre_stop: Vec<HookSpec>,
}

/// A command line that can replace that of the image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CommandLine {
    /// The one of the image.
    #[default]
    Image,
    /// These words. Without any, the container has no command of the image either.
    Words(Vec<String>),
}

impl ContainerSpec {
    /// The project's networks that it joins, by their keys in the Compose file.
    #[doc(hidden)]
    pub fn attachments(&self) -> impl Iterator<Item = (&String, &NetworkAttachment)> {
        let attachments = if let NetworkMode::Networks(attachments) = &self.network {
            Some(attachments)
        } else {
            None
        };
        attachments.into_iter().flatten()
    }

    /// Whether it uses the mesh, which spans all nodes. `project_uses_mesh`: whether its project does.
    #[must_use]
    pub fn uses_overlay(&self, project_uses_mesh: bool) -> bool {
        project_uses_mesh && matches!(self.network, NetworkMode::Networks(_))
    }

    /// The services and containers whose mounts it gets through `volumes_from`.
    #[doc(hidden)]
    pub fn volumes_sources(&self) -> impl Iterator<Item = VolumesSource<'_>> {
        self.volumes_from.iter().map(|entry| VolumesSource::parse(entry))
    }

    /// Whether two containers of this spec would use the same files, devices or addresses. Volumes that only the image
    /// declares are not known here.
    #[must_use]
    pub fn shares_resources(&self) -> bool {
        let has_shared_mount = self.mounts.iter().any(|mount| match mount.kind {
            MountKind::Volume { .. } | MountKind::Bind(_) => !mount.read_only,
            MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
        });
        let has_fixed_address = match &self.network {
            NetworkMode::Networks(networks) => networks.values().any(|network| {
                network.ipv4.or(network.ipv6).is_some()
                    || network.mac_address.is_some()
                    || !network.link_local.is_empty()
            }),
            NetworkMode::Host | NetworkMode::Service(_) | NetworkMode::Container(_) => true,
            NetworkMode::None | NetworkMode::Bridge | NetworkMode::Named(_) => false,
        };
        let has_devices =
            !self.resources.devices.is_empty() || !self.resources.device_requests.is_empty();
        has_shared_mount
            || !self.volumes_from.is_empty()
            || has_devices
            || has_fixed_address
            || self.mac_address.is_some()
    }

    /// The fixed host ports that only one container on a node can have. A port that all nodes publish is not among
    /// them, as it is routed to any number of containers.
    pub fn host_ports(&self, project_uses_mesh: bool) -> impl Iterator<Item = (&PortSpec, u16)> {
        let uses_mesh = self.uses_overlay(project_uses_mesh);
        let exclusive = self.ports.iter().filter(move |port| port.host_mode || !uses_mesh);
        exclusive
            .filter_map(|port| Some((port, port.range().filter(|(first, last)| first == last)?.0)))
    }
}

/// The log driver of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggingSpec {
    /// The driver's name. `None`: the runtime's default.
    pub driver: Option<String>,
    /// Options for the driver.
    pub options: BTreeMap<String, String>,
}

/// A lifecycle hook: a command that runs in a container after its start or before its stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookSpec {
    /// The command and its arguments.
    pub command: Vec<String>,
    /// The user that the command runs as.
    pub user: Option<String>,
    /// Whether the command has all privileges.
    pub privileged: bool,
    /// The working directory.
    pub working_dir: Option<String>,
    /// Environment variables, added to those of the container.
    pub environment: BTreeMap<String, Option<String>>,
}
