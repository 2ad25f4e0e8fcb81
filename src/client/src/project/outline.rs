//! The services and volumes of a project's Compose files, for commands that act on a project without deploying it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use fizz_compose::{json, placeholders};
use fizz_model::spec::replica_of_volume;
use serde_json::Value;

use super::{LocalFiles, ProjectOptions, load_request, read};
use crate::error::Error;

/// What a project's Compose files declare. Unlike a [`Project`](super::Project), it does not need the files of configs
/// and secrets.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Outline {
    /// The project's name.
    pub name: String,
    /// The project's folder, if the project has no other name than that folder's.
    pub naming_folder: Option<PathBuf>,
    /// The active services, each with the names of the volumes that it mounts and that are not external.
    pub services: BTreeMap<String, BTreeSet<String>>,
    /// The services whose profiles are inactive.
    pub inactive: Vec<String>,
    /// The names of the volumes with `sharing: per_replica`.
    pub per_replica: BTreeSet<String>,
}

impl Outline {
    /// Reads the Compose files. With `all_profiles`, every service is active.
    pub fn load(options: &ProjectOptions, all_profiles: bool) -> Result<Self, Error> {
        let mut request = load_request(options)?;
        request.options.all_services = all_profiles;
        let loaded = read(&request, &LocalFiles::default(), options.strict)?;
        let mut model = json::from_tree(&loaded.model);
        placeholders::enable(&mut model);
        let services = model["services"].as_object().into_iter().flatten();
        let services = services.map(|(name, service)| (name.clone(), own_volumes(&model, service)));
        let volumes = model["volumes"].as_object().into_iter().flat_map(|volumes| volumes.values());
        let per_replica = volumes.filter(|volume| volume["x-fizz"]["sharing"] == "per_replica");
        Ok(Self {
            per_replica: per_replica
                .filter_map(|volume| volume["name"].as_str())
                .map(str::to_owned)
                .collect(),
            name: loaded.name,
            naming_folder: loaded.is_unnamed.then_some(loaded.folder),
            services: services.collect(),
            inactive: loaded.inactive_services,
        })
    }

    /// Whether a volume in a runtime is the declared one, or that of one of its replicas.
    #[must_use]
    pub fn is_volume(&self, declared: &str, name: &str) -> bool {
        if self.per_replica.contains(declared) {
            replica_of_volume(declared, name).is_some()
        } else {
            declared == name
        }
    }
}

fn own_volumes(model: &Value, service: &Value) -> BTreeSet<String> {
    let mounts = service["volumes"].as_array().into_iter().flatten();
    let names = mounts.filter(|mount| mount["type"] == "volume").filter_map(|mount| {
        let volume = &model["volumes"][mount["source"].as_str()?];
        if volume["external"] == true { None } else { volume["name"].as_str() }
    });
    names.map(str::to_owned).collect()
}
