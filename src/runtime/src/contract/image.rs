//! Images: the requests to registries and builders, and their results.

use std::{collections::BTreeMap, fmt};

use fizz_model::{ImageId, WallTime};

/// A registry's credentials, as `docker login` keeps them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The registry's host.
    pub registry: String,
    /// The user.
    pub username: String,
    /// The password.
    pub password: String,
    /// An identity token, in place of the user and the password.
    pub identity_token: String,
}

impl fmt::Debug for Credentials {
    /// Never shows the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({}@{})", self.username, self.registry)
    }
}

/// A progress report of a pull, a push or a build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The layer, if the report is about one.
    pub layer: Option<String>,
    /// The current status, such as `Downloading`, or a line of the build's output.
    pub status: String,
    /// The number of transferred bytes, if known.
    pub current_bytes: Option<u64>,
    /// The total number of bytes, if known.
    pub total_bytes: Option<u64>,
}

/// An image of the node.
#[derive(Clone, Debug, PartialEq)]
pub struct ImageInfo {
    /// The image's id.
    pub id: ImageId,
    /// Its names with their tags.
    pub references: Vec<String>,
    /// Its names by digest: `docker.io/library/redis@sha256:...`.
    pub digests: Vec<String>,
    /// The repositories that it was pulled from or pushed to, without ports. Only Docker 29.2 and newer reports them.
    pub repositories: Vec<String>,
    /// When it was last tagged, by a pull, a build or a tag command, if the runtime reports that.
    pub tagged: Option<WallTime>,
    /// Its size in bytes.
    pub size_bytes: u64,
    /// When it was created.
    pub created: WallTime,
    /// Its platform: `linux/amd64`.
    pub platform: String,
    /// The image's health check, for services that set none.
    pub health: Option<fizz_model::spec::HealthSpec>,
    /// The signal that asks its containers to stop.
    pub stop_signal: Option<String>,
    /// Its entrypoint and command, for listings.
    pub command: Vec<String>,
}

/// The request to build an image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BuildRequest {
    /// The image's names; the first is that of the service's `image`.
    pub tags: Vec<String>,
    /// The Dockerfile's path in the context.
    pub dockerfile: Option<String>,
    /// Build arguments; one without a value keeps the Dockerfile's default.
    pub args: BTreeMap<String, Option<String>>,
    /// The labels, by name.
    pub labels: BTreeMap<String, String>,
    /// The stage to build, if not the last one.
    pub target: Option<String>,
    /// Images whose layers may be reused.
    pub cache_from: Vec<String>,
    /// Whether to build without cached layers.
    pub no_cache: bool,
    /// Whether to pull base images even if the node has them.
    pub pull: bool,
    /// The platform to build for.
    pub platform: Option<String>,
    /// The network mode during the build.
    pub network: Option<String>,
    /// The size of `/dev/shm` in bytes.
    pub shm_bytes: Option<u64>,
    /// Lines for `/etc/hosts`: name and address.
    pub extra_hosts: Vec<(String, String)>,
    /// Resource limits by name: soft and hard.
    pub ulimits: BTreeMap<String, (i64, i64)>,
    /// Whether to build with all privileges. The classic builder refuses that.
    pub privileged: bool,
    /// Whether to build with BuildKit, if the engine has it.
    pub buildkit: bool,
}

impl From<Progress> for fizz_wire::Progress {
    fn from(step: Progress) -> Self {
        let Progress { layer, status, current_bytes, total_bytes } = step;
        let layer_state = layer.as_ref().map(|_| fizz_wire::LayerState::of_status(&status));
        Self { layer, layer_state, status, current_bytes, total_bytes, image: None, error: None }
    }
}
