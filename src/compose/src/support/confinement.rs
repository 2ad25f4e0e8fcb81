//! Whether the values of a key stay inside their project: they give no access to the cluster's machines or to other
//! projects. This part of the table of Compose keys decides what an access token (a *grant*) without `--trusted` may
//! deploy.
//!
//! The rules follow from what the runtimes do with a key (`runtime::docker::create`, `runtime::containerd::spec`), not
//! from its name. They are allowlists, so that unknown values are refused.

use fizz_model::ProjectName;

use super::allowed::AllowedValues;
use crate::tree::{Map, Node, Value};

/// The end of each message: the alternative to another value.
const TRUSTED: &str = "or ask for a grant with `--trusted`";

/// Whether the values of a key stay inside their project. Keys below it have their own rules, which apply, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confinement {
    /// All values do.
    Confined,
    /// Only these values do. The text is the effect of other values.
    ConfinedIf(AllowedValues, &'static str),
    /// No value does. The text says what it gives access to. This covers all keys below.
    Escapes(&'static str),
    /// `fizz up` resolves the key, and no canonical model (the project as `fizz config` prints it) has it.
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
                .then(|| format!("leaves the project: {reason}; use {allowed}, {TRUSTED}")),
            Self::Escapes(reason) => Some(format!("leaves the project: {reason}; remove it, {TRUSTED}")),
            Self::ResolvedByClient => Some(
                "is resolved by `fizz up`, and is no part of a canonical model; send what `fizz config --format json` \
                 prints"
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
    "container runtimes take orders from annotations, such as to set up devices or to run programs of the node",
);
pub(super) const BACKUP: Confinement = Confinement::Escapes(
    "the node writes as root to the directory or server that `to` names, and removes snapshots there",
);
pub(super) const BUILD: Confinement = Confinement::Escapes(
    "a build can read and replace all images of the node, so push one that was built elsewhere and name it in `image`",
);
pub(super) const CAPABILITIES: Confinement =
    Confinement::ConfinedIf(AllowedValues::Capabilities, "the container has rights over the node");
pub(super) const CGROUP: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["private"]),
    "the container sees all control groups of the node",
);
pub(super) const CGROUP_PARENT: Confinement =
    Confinement::Escapes("it puts the container among the node's other control groups");
pub(super) const CONTAINER_NAME: Confinement = Confinement::ConfinedIf(
    AllowedValues::ContainerName,
    "the container may take the name of another project's",
);
pub(super) const CREDENTIAL_SPEC: Confinement =
    Confinement::Escapes("it is an account of the node's");
pub(super) const DEVICES: Confinement =
    Confinement::Escapes("it gives the container devices of the node");
pub(super) const DEVICE_LIMITS: Confinement =
    Confinement::Escapes("it names devices by their paths on the node");
pub(super) const DNS: Confinement = Confinement::ConfinedIf(
    AllowedValues::PublicAddresses,
    "the node asks, for the container, servers that the container cannot reach",
);
pub(super) const ENDPOINT_OPTIONS: Confinement =
    Confinement::Escapes("drivers of networks work on the node, and do there what options say");
pub(super) const EXTERNAL: Confinement =
    Confinement::ConfinedIf(OFF, "it is not the project's own");
pub(super) const EXTERNAL_DRIVER: Confinement =
    Confinement::Escapes("drivers get values from outside the project");
pub(super) const EXTERNAL_LINKS: Confinement =
    Confinement::Escapes("it leads to containers of other projects");
pub(super) const IMAGE: Confinement = Confinement::ConfinedIf(
    AllowedValues::ImageName,
    "the node may find another project's image by it",
);
pub(super) const IPC: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOfOrService(&["none", "private", "shareable"]),
    "the container shares memory with processes of others",
);
pub(super) const IPAM_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["default"]),
    "the network takes addresses of the node's own networks",
);
pub(super) const IPAM_OPTIONS: Confinement =
    Confinement::Escapes("they are for drivers that take addresses from the node's own networks");
pub(super) const ISOLATION: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["default"]),
    "the container is isolated in another way than the node does it",
);
pub(super) const LABELS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Labels,
    "Fizz or the container runtime may take it for another project's",
);
pub(super) const LOG_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["json-file", "k8s-file", "local", "none"]),
    "the node sends the output elsewhere, in its own name",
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
    "the node writes the output to its own files, or sends it elsewhere",
);
pub(super) const MOUNT_SOURCE: Confinement = Confinement::ConfinedIf(
    AllowedValues::MountSource,
    "the node may find another project's image by it",
);
pub(super) const MOUNT_TYPE: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["image", "tmpfs", "volume"]),
    "the container gets files, devices or sockets of the node",
);
pub(super) const NETWORK_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["bridge", "default", "overlay"]),
    "the containers join the node's own networks",
);
pub(super) const NETWORK_MODE: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOfOrService(&["none"]),
    "the container joins a network that is not the project's own",
);
pub(super) const NETWORK_OPTIONS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Options(&[
        "com.docker.network.bridge.enable_icc",
        "com.docker.network.driver.mtu",
        "mtu",
    ]),
    "the network uses interfaces and addresses of the node",
);
pub(super) const OCI_RUNTIME: Confinement =
    Confinement::Escapes("it names a program of the node that starts the container");
pub(super) const OOM: Confinement =
    Confinement::ConfinedIf(OFF, "processes of others end instead where memory is short");
pub(super) const OOM_SCORE: Confinement = Confinement::ConfinedIf(
    AllowedValues::NotNegative,
    "processes of others end first where memory is short",
);
pub(super) const PID: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOfOrService(&["private"]),
    "the container sees processes of others, and what they have in memory",
);
pub(super) const PORT: Confinement = Confinement::ConfinedIf(
    AllowedValues::Port,
    "the container takes connections that are meant for the node's own services",
);
pub(super) const PORT_ADDRESS: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["0.0.0.0", "127.0.0.1", "::", "::1"]),
    "the container takes connections to an address that may be another's",
);
pub(super) const PRIVILEGED: Confinement =
    Confinement::ConfinedIf(OFF, "a privileged process can do on the node whatever root can");
pub(super) const PROJECT: Confinement =
    Confinement::ConfinedIf(AllowedValues::Project, "the model is another project's");
pub(super) const PROVIDER: Confinement = Confinement::Escapes("it is a program outside containers");
pub(super) const REALTIME: Confinement =
    Confinement::Escapes("real-time processes go before all others of the node");
pub(super) const RESOURCE_NAME: Confinement =
    Confinement::ConfinedIf(AllowedValues::ResourceName, "it may be another project's");
pub(super) const SECURITY_OPTIONS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Items(&[
        "no-new-privileges",
        "no-new-privileges:true",
        "no-new-privileges=true",
    ]),
    "the node is less protected from the container",
);
pub(super) const SOCKET: Confinement =
    Confinement::ConfinedIf(OFF, "whoever has the container runtime's socket is root on the node");
pub(super) const STORAGE_OPTIONS: Confinement = Confinement::ConfinedIf(
    AllowedValues::Options(&["size"]),
    "the node mounts whatever it can reach",
);
pub(super) const SUBNETS: Confinement = Confinement::Escapes(
    "the node routes a network's addresses to it, also those that it needs for something else",
);
pub(super) const SYSCTLS: Confinement =
    Confinement::ConfinedIf(AllowedValues::Sysctls, "the parameter holds for the whole node");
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
    "the container mounts more than memory",
);
pub(super) const ULIMITS: Confinement = Confinement::ConfinedIf(
    AllowedValues::OptionsExcept(&["nice", "rtprio"]),
    "processes of the container can go before all others of the node",
);
pub(super) const USER_NAMESPACE: Confinement =
    Confinement::Escapes("its users would be those of the node");
pub(super) const UTS: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["private"]),
    "the container can rename the node",
);
pub(super) const VOLUMES_FROM: Confinement = Confinement::ConfinedIf(
    AllowedValues::Services,
    "the container gets what another project's has",
);
pub(super) const VOLUME_DRIVER: Confinement = Confinement::ConfinedIf(
    AllowedValues::OneOf(&["local"]),
    "the node mounts whatever it can reach",
);
