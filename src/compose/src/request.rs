//! The request to load a project, with its options.

use std::{collections::BTreeMap, path::PathBuf};

use super::interpolate::Environment;

/// A request to load a project.
#[derive(Clone, Debug, Default)]
pub struct LoadRequest {
    /// The Compose files (`-f`), in the order in which they are merged; `-` is standard input. If empty, the loader
    /// searches for them.
    pub files: Vec<String>,
    /// The `.env` files (`--env-file`). If empty, `.env` in the project's directory.
    pub env_files: Vec<String>,
    /// The profiles (`--profile`).
    pub profiles: Vec<String>,
    /// The project's name (`-p`).
    pub project_name: Option<String>,
    /// The project's directory (`--project-directory`).
    pub project_directory: Option<String>,
    /// The names of the selected services. If empty, all services with an active profile.
    pub services: Vec<String>,
    /// The numbers of replicas that replace those of the files (`--scale`). Only checks use them; the model keeps the
    /// numbers of the files.
    pub scale: BTreeMap<String, u32>,
    /// The absolute path of the working directory.
    pub working_dir: PathBuf,
    /// The environment variables.
    pub environment: Environment,
    /// Which steps of loading to carry out.
    pub options: LoadOptions,
}

/// Which steps of loading to carry out. The default is all of them.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// Interpolate variables, and look up the values of those that `environment` only names. Without this step,
    /// services are neither selected nor checked against each other.
    pub interpolate: bool,
    /// Add implied settings, such as the default network.
    pub normalise: bool,
    /// Check that references between services and resources are valid.
    pub check_consistency: bool,
    /// Make paths absolute.
    pub resolve_paths: bool,
    /// Read the files under `env_file`.
    pub resolve_environment: bool,
    /// Keep resources that no service uses.
    pub all_resources: bool,
    /// Keep services without an active profile.
    pub all_services: bool,
}

impl Default for LoadOptions {
    fn default() -> Self {
        Self {
            interpolate: true,
            normalise: true,
            check_consistency: true,
            resolve_paths: true,
            resolve_environment: true,
            all_resources: false,
            all_services: false,
        }
    }
}

impl LoadOptions {
    /// Whether the result is a canonical model, which can be checked and decoded.
    #[must_use]
    pub fn produces_canonical_model(&self) -> bool {
        self.interpolate && self.normalise && self.check_consistency && self.resolve_paths
    }
}
