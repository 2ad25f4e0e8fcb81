//! Images: their data, requests to pull, push and build them, and the progress of these.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Problem, RegistryCredentials, text_enum::text_enum};

text_enum! {
    /// The state of an image's layer in a pull or push.
    pub enum LayerState {
        /// Its bytes are being downloaded or uploaded.
        Transferring = "transferring",
        /// It waits, or is being verified or extracted.
        Working = "working",
        /// It is complete.
        Done = "done",
    }
}

impl LayerState {
    /// The state of a layer, from the status text that all runtimes use.
    #[must_use]
    pub fn of_status(status: &str) -> Self {
        match status {
            "Downloading" | "Pushing" | "" => Self::Transferring,
            "Pull complete"
            | "Already exists"
            | "Download complete"
            | "Pushed"
            | "Layer already exists" => Self::Done,
            // `Extracting` has byte counts, too, but its layer is downloaded already.
            _ => Self::Working,
        }
    }
}

/// An image.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Image {
    /// Its id.
    pub id: String,
    /// Its names.
    pub references: Vec<String>,
    /// Its names by digest: `redis@sha256:...`.
    #[serde(default)]
    pub digests: Vec<String>,
    /// The repositories that it was pulled from or pushed to, without ports, if the runtime reports them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repositories: Vec<String>,
    /// When it was last pulled by this name, or tagged, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pulled_ms: Option<u64>,
    /// Its size, in bytes.
    pub size_bytes: u64,
    /// When it was created.
    pub created_ms: u64,
    /// Its platform, such as `linux/amd64`.
    pub platform: String,
    /// The names of the containers that run it; only those of the requested project, if there is one.
    #[serde(default)]
    pub containers: Vec<String>,
}

/// A request to pull an image.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Pull {
    /// The reference.
    pub image: String,
    /// The platform.
    #[serde(default)]
    pub platform: Option<String>,
    /// The credentials for registries.
    #[serde(default)]
    pub credentials: Vec<RegistryCredentials>,
}

/// A request to push an image to the registry in its name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Push {
    /// The reference.
    pub image: String,
    /// The credentials for registries.
    #[serde(default)]
    pub credentials: Vec<RegistryCredentials>,
}

/// A request to build an image. It is sent as JSON in the query parameter `request`, as the body is the build context.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Build {
    /// The image's tags.
    pub tags: Vec<String>,
    /// The Dockerfile's path in the context.
    #[serde(default)]
    pub dockerfile: Option<String>,
    /// The build arguments; null unsets one.
    #[serde(default)]
    pub args: BTreeMap<String, Option<String>>,
    /// The labels, by name.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The target stage.
    #[serde(default)]
    pub target: Option<String>,
    /// Images whose layers may be reused.
    #[serde(default)]
    pub cache_from: Vec<String>,
    /// Do not reuse layers.
    #[serde(default)]
    pub no_cache: bool,
    /// Always pull the base images.
    #[serde(default)]
    pub pull: bool,
    /// The platform.
    #[serde(default)]
    pub platform: Option<String>,
    /// The network during the build.
    #[serde(default)]
    pub network: Option<String>,
    /// The size of `/dev/shm`, in bytes.
    #[serde(default)]
    pub shm_bytes: Option<u64>,
    /// Lines for `/etc/hosts`: name and address.
    #[serde(default)]
    pub extra_hosts: Vec<(String, String)>,
    /// Resource limits by name: soft and hard.
    #[serde(default)]
    pub ulimits: BTreeMap<String, (i64, i64)>,
    /// Build with all privileges.
    #[serde(default)]
    pub privileged: bool,
    /// Build with BuildKit, if the engine has it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub buildkit: bool,
    /// Images of the cluster that the Dockerfile uses: their references, by the names that the engine gives them first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bases: BTreeMap<String, String>,
}

impl Build {
    /// The key of a pax header in the archive of a context. Its value is the number of the file's bytes that the build
    /// may copy, or `none`. It marks the Dockerfile and the `.dockerignore` that the archive has only for the engine.
    pub const CONTEXT_BYTES: &str = "FIZZ.context-bytes";
}

/// The secrets of a build. They are sent as JSON in the first file of the archive, which is no part of the context.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BuildSecrets {
    /// The project. The build shares no cached command with the builds of other projects.
    pub project: String,
    /// The values, by the `id` of `RUN --mount=type=secret`.
    pub values: BTreeMap<String, crate::SecretValue>,
}

impl BuildSecrets {
    /// The path of the file in the archive.
    pub const PATH: &str = ".fizz-build.secrets";
}

/// Progress of a pull, push or build. The stream has one JSON document per line; the last has `image` or `error`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// The layer, if the message is about one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layer: Option<String>,
    /// The layer's state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layer_state: Option<LayerState>,
    /// The runtime's description of the step, or a line of the build's output.
    #[serde(default)]
    pub status: String,
    /// The number of bytes processed so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_bytes: Option<u64>,
    /// The total number of bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_bytes: Option<u64>,
    /// In the last message: the image's id, or its `reference` if it was added to the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// In the last message: why the operation failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Problem>,
}
