//! Whether the values of a key stay inside their project: they give no access to the cluster's machines or to other
//! projects. This part of the table of Compose keys decides what an access token without `--trusted` may deploy.
//!
//! The rules follow from what the runtimes do with a key (`runtime::docker::create`, `runtime::containerd::spec`), not
//! from its name. They are allowlists, so that unknown values are refused.

use fizz_model::ProjectName;

use super::allowed::AllowedValues;
use crate::tree::{Map, Node, Value};

/// The end of each message: the alternative to another value.
const TRUSTED: &str = "or ask for an access token that was created with `--trusted`";

/// Whether the values of a key stay inside their project. Keys below it have their own rules, which apply, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confinement {
    /// All values do.
    Confined,
    /// Only these values do. The text is the effect of other values.
    ConfinedIf(AllowedValues, &'static str),
    /// No value does. The text says what it gives access to. This covers all keys below.
    Escapes(&'static str),
    /// `fizz up` resolves the key, and no canonical model has it.
    ResolvedByClient,
}

impl Confinement {
    /// The error message for a value that reaches beyond its project. `siblings` is the mapping that has the key.
    pub(crate) fn error_message(
        self,
        node: &Node,
        siblings: &Map,
        project: &ProjectName,
    ) -> Option<String> {
        if is_unset(node) {
            return None;
        }
        match self {
            Self::Confined => None,
            Self::ConfinedIf(allowed, reason) => (!allowed.permits(node, siblings, project))
                .then(|| format!("reaches outside the project: {reason}; use {allowed}, {TRUSTED}")),
            Self::Escapes(reason) => Some(format!("reaches outside the project: {reason}; remove it, {TRUSTED}")),
            Self::ResolvedByClient => Some(
                "is resolved by `fizz up`, so a canonical model can't contain it; send the output of `fizz config \
                 --format json`"
                    .to_owned(),
            ),
        }
    }
}

/// Whether a value means the same as a missing key, for every key. `false` does not, as some keys take it for a name.
fn is_unset(node: &Node) -> bool {
    match &node.value {
        Value::Null => true,
        Value::Scalar(scalar) => scalar.text.is_empty(),
        Value::List(items) => items.is_empty(),
        Value::Map(map) => map.is_empty(),
    }
}

/// The allowed value of a boolean key.
const OFF: AllowedValues = AllowedValues::OneOf(&["false"]);

// The rules, named after their subjects.

pub(super) const CONFINED: Confinement = Confinement::Confined;
pub(super) const CLIENT_SIDE: Confinement = Confinement::ResolvedByClient;

pub(super) const ANNOTATIONS: Confinement = Confinement::Escapes(
    "annotations can make the container runtime set up devices or run programs on the node",
);
pub(super) const BACKUP: Confinement = Confinement::Escapes(
    "the node writes as root to the directory or server in `to`, and removes snapshots there",
);
pub(super) const BUILD: Confinement = Confinement::Escapes(
    "a build can read and replace any image on the node, so build and push the image elsewhere and set `image`",
);
pub(super) const CAPABILITIES: Confinement =
    Confinement::ConfinedIf(AllowedValues::Capabilities, "it grants privileges on the node");
pub(super) const CGROUP: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["private"]),
    "the container can see all cgroups on the node",
);
pub(super) const CGROUP_PARENT: Confinement =
    Confinement::Escapes("it places the container among the node's other cgroups");
pub(super) const CONTAINER_NAME: Confinement = Confinement::ConfinedIf(
    AllowedValues::ContainerName,
    "the name may belong to another project's container",
);
pub(super) const CREDENTIAL_SPEC: Confinement =
    Confinement::Escapes("it uses an account on the node");
pub(super) const DEVICES: Confinement =
    Confinement::Escapes("it gives the container access to the node's devices");
pub(super) const DEVICE_LIMITS: Confinement =
    Confinement::Escapes("it refers to devices by their paths on the node");
pub(super) const DNS: Confinement = Confinement::ConfinedIf(
    AllowedValues::PublicAddresses,
    "the node would query servers that the container itself cannot reach",
);
pub(super) const ENDPOINT_OPTIONS: Confinement =
    Confinement::Escapes("network drivers run on the node and apply these options there");
pub(super) const ENGINE_NETWORKS: Confinement =
    Confinement::Escapes("it joins networks that do not belong to the project");
pub(super) const EXPORT: Confinement = Confinement::Escapes("it lets other clusters connect");
pub(super) const EXTERNAL: Confinement =
    Confinement::ConfinedIf(OFF, "it does not belong to the project");
pub(super) const EXTERNAL_DRIVER: Confinement =
    Confinement::Escapes("drivers get values from outside the project");
pub(super) const EXTERNAL_LINKS: Confinement =
    Confinement::Escapes("it links to containers of other projects");
pub(super) const IMAGE: Confinement =
    Confinement::ConfinedIf(AllowedValues::ImageName, "it may resolve to another project's image");
pub(super) const IMPORT: Confinement =
    Confinement::Escapes("it connects to services of other projects and clusters");
pub(super) const IPC: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOfOrService(&["none", "private", "shareable"]),
    "the container shares memory with processes outside the project",
);
pub(super) const IPAM_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["default"]),
    "the network uses addresses from the node's own networks",
);
pub(super) const IPAM_OPTIONS: Confinement =
    Confinement::Escapes("they configure drivers that use addresses from the node's own networks");
pub(super) const ISOLATION: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["default"]),
    "it overrides how the node isolates the container",
);
pub(super) const LABELS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Labels,
    "Fizz or the container runtime may mistake it for part of another project",
);
pub(super) const LOG_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["json-file", "k8s-file", "local", "none"]),
    "the node sends the logs elsewhere under its own identity",
);
pub(super) const LOG_OPTIONS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Options(&[
        "compress",
        "env",
        "env-regex",
        "labels",
        "labels-regex",
        "max-buffer-size",
        "max-file",
        "max-size",
        "mode",
    ]),
    "the node writes the logs to its own files, or sends them elsewhere",
);
pub(super) const MOUNT_SOURCE: Confinement = Confinement::ConfinedIf(
    AllowedValues::MountSource,
    "it may resolve to another project's image",
);
pub(super) const MOUNT_TYPE: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["image", "tmpfs", "volume"]),
    "the container can access the node's files, devices or sockets",
);
pub(super) const NETWORK_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["bridge", "default", "overlay"]),
    "the containers join the node's own networks",
);
pub(super) const NETWORK_MODE: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOfOrService(&["none"]),
    "the container joins a network that does not belong to the project",
);
pub(super) const NETWORK_OPTIONS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Options(&[
        "com.docker.network.bridge.enable_icc",
        "com.docker.network.driver.mtu",
        "mtu",
    ]),
    "the network uses the node's interfaces and addresses",
);
pub(super) const OCI_RUNTIME: Confinement =
    Confinement::Escapes("it selects a program on the node to start the container");
pub(super) const OOM: Confinement =
    Confinement::ConfinedIf(OFF, "other processes are killed instead when memory runs out");
pub(super) const OOM_SCORE: Confinement = Confinement::ConfinedIf(
    AllowedValues::NotNegative,
    "other processes are killed first when memory runs out",
);
pub(super) const PID: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOfOrService(&["private"]),
    "the container can see processes outside the project, and their memory",
);
pub(super) const PORT: Confinement = Confinement::ConfinedIf(
    AllowedValues::Port,
    "the container receives connections meant for the node's own services",
);
pub(super) const PORT_ADDRESS: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["0.0.0.0", "127.0.0.1", "::", "::1"]),
    "the container receives connections to an address that others may use",
);
pub(super) const PRIVILEGED: Confinement =
    Confinement::ConfinedIf(OFF, "a privileged process has root access to the node");
pub(super) const PROJECT: Confinement =
    Confinement::ConfinedIf(AllowedValues::Project, "the model belongs to another project");
pub(super) const PROVIDER: Confinement = Confinement::Escapes("it runs outside a container");
pub(super) const REALTIME: Confinement =
    Confinement::Escapes("real-time processes take priority over all others on the node");
pub(super) const RESOURCE_NAME: Confinement =
    Confinement::ConfinedIf(AllowedValues::ResourceName, "it may belong to another project");
pub(super) const SECURITY_OPTIONS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Items(&[
        "no-new-privileges",
        "no-new-privileges:true",
        "no-new-privileges=true",
    ]),
    "it weakens the node's protection from the container",
);
pub(super) const SOCKET: Confinement =
    Confinement::ConfinedIf(OFF, "the container runtime's socket gives root access to the node");
pub(super) const STORAGE_OPTIONS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Options(&["size"]),
    "it can make the node mount anything it can reach",
);
pub(super) const SUBNETS: Confinement = Confinement::Escapes(
    "the node routes the subnet to this network, even if it needs those addresses elsewhere",
);
pub(super) const SYSCTLS: Confinement =
    Confinement::ConfinedIf(AllowedValues::Sysctls, "the parameter applies to the whole node");
pub(super) const TMPFS: Confinement = Confinement::ConfinedIf(
    AllowedValues::TmpfsOptions(&[
        "exec",
        "gid",
        "mode",
        "nodev",
        "noexec",
        "nosuid",
        "nr_inodes",
        "ro",
        "rw",
        "size",
        "uid",
    ]),
    "the container can mount more than just memory",
);
pub(super) const ULIMITS: Confinement = Confinement::ConfinedIf(
    AllowedValues::OptionsExcept(&["nice", "rtprio"]),
    "the container's processes can take priority over all others on the node",
);
pub(super) const USER_NAMESPACE: Confinement =
    Confinement::Escapes("the container's users would map to the node's users");
pub(super) const UTS: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["private"]),
    "the container can change the node's hostname",
);
pub(super) const VOLUMES_FROM: Confinement = Confinement::ConfinedIf(
    AllowedValues::Services,
    "the container gets the mounts of another project's container",
);
pub(super) const VOLUME_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["local"]),
    "it can make the node mount anything it can reach",
);
