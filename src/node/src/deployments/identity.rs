//! Whether the cluster can give the replicas of a deployment their placeholders, their roles, their monitors and their
//! error pages.

use std::collections::BTreeSet;

use fizz_cluster::state::{EncodingVersion, FILE_SETS, Feature, IMAGE_UPDATES, PRIMARY_CHECKS};
use fizz_compose::secret_variables::{MALFORMED_REFERENCE, MEANT_AS_TEXT};
use fizz_compose::suggest::did_you_mean;
use fizz_model::{
    ServiceName,
    spec::{
        ExtendedProject, FileSetUse, NetworkMode, Placeholder, ProjectSpec, SecretReference,
        ServiceSpec,
    },
};

use super::mesh::mesh_unavailable_reason;
use crate::{FieldError, store::Store};

/// `x-fizz.placeholders`, and volumes with the slot in their names.
pub const PLACEHOLDERS: Feature = Feature {
    name: "Swarm's placeholders",
    encoding_version: EncodingVersion(12),
    first_release: "0.5",
};

/// `{{secret "KEY"}}` and `x-fizz.generate`. An older node would give containers the reference as their password.
pub const SECRET_VARIABLES: Feature = Feature {
    name: "secrets in variables and generated secrets",
    encoding_version: EncodingVersion(13),
    first_release: "0.5",
};

/// `x-fizz.engine_networks`.
pub const ENGINE_NETWORKS: Feature = Feature {
    name: "networks of the container engine",
    encoding_version: EncodingVersion(15),
    first_release: "0.6",
};

/// `x-fizz.monitor`. An older node could not read the definition of the service.
const MONITORS: Feature =
    Feature { name: "monitors", encoding_version: EncodingVersion(15), first_release: "0.6" };

/// `x-fizz.error_page`. An older node could not read the definition of the service.
const ERROR_PAGES: Feature =
    Feature { name: "error pages", encoding_version: EncodingVersion(16), first_release: "0.7" };

/// `x-fizz.mask`. An older node could not read the definition of the service.
const MASKS: Feature =
    Feature { name: "masks", encoding_version: EncodingVersion(16), first_release: "0.7" };

/// `x-fizz.monitor.measurements` and `x-fizz.primary.service_name`. An older node could not read the definition, either.
const MEASUREMENTS: Feature = Feature {
    name: "measurements of monitors",
    encoding_version: EncodingVersion(16),
    first_release: "0.7",
};
const PRIMARY_NAMES: Feature = Feature {
    name: "service names that lead to the primary",
    encoding_version: EncodingVersion(16),
    first_release: "0.7",
};

/// The reasons why a project cannot have its placeholders, primary checks, engine networks, file sets and image updates. `uses_mesh`: whether its networks will span
/// the nodes.
pub(super) fn identity_errors(
    store: &Store,
    project: &ExtendedProject,
    uses_mesh: bool,
) -> Vec<FieldError> {
    let too_old = store.state.supports(PLACEHOLDERS).err().map(|error| error.to_string());
    let mut errors = vec![];
    for (name, spec) in &project.services {
        let error =
            |key, message| FieldError::new(&["services", name.as_str(), "x-fizz", key], message);
        if spec.x_fizz.placeholders
            && let Some(message) = &too_old
        {
            errors.push(error("placeholders", message.clone()));
        }
        errors
            .extend(primary_error(store, spec, uses_mesh).map(|message| error("primary", message)));
        errors.extend(
            engine_network_error(store, project, spec).map(|it| error("engine_networks", it)),
        );
        errors.extend(reference_errors(store, project, spec));
        if FileSetUse::all(&spec.container, project).next().is_some()
            && let Err(unsupported) = store.state.supports(FILE_SETS)
        {
            errors.push(FieldError::new(
                &["services", name.as_str(), "volumes"],
                unsupported.to_string(),
            ));
        }
        if spec.x_fizz.auto_update.is_some()
            && let Err(unsupported) = store.state.supports(IMAGE_UPDATES)
        {
            errors.push(error("auto_update", unsupported.to_string()));
        }
    }
    for (key, volume) in &project.volumes {
        if volume.name.contains(Placeholder::SLOT)
            && let Some(message) = &too_old
        {
            errors.push(FieldError::new(&["volumes", key, "name"], message.clone()));
        }
    }
    errors
}

/// The reasons why services cannot have the keys of their extensions.
pub(super) fn extension_errors(store: &Store, project: &ExtendedProject) -> Vec<FieldError> {
    let mut errors = vec![];
    for (name, extension) in &project.extension.services {
        for (key, is_set, feature) in [
            ("error_page", extension.error_page.is_some(), ERROR_PAGES),
            ("mask", extension.mask.is_some(), MASKS),
            ("monitor", extension.monitor.is_some(), MONITORS),
            (
                "monitor",
                extension.monitor.as_ref().is_some_and(|it| it.has_measurements),
                MEASUREMENTS,
            ),
            ("primary", extension.is_name_of_primary, PRIMARY_NAMES),
        ] {
            if is_set && let Err(unsupported) = store.state.supports(feature) {
                let path = ["services", name.as_str(), "x-fizz", key];
                errors.push(FieldError::new(&path, unsupported.to_string()));
            }
        }
    }
    errors
}

/// The reason why a service cannot join its engine networks.
fn engine_network_error(
    store: &Store,
    project: &ExtendedProject,
    spec: &ServiceSpec,
) -> Option<String> {
    let mut networks = project.extension.of(&spec.name).engine_network_specs(project).peekable();
    networks.peek()?;
    if let Some(own) = networks.find(|network| !network.external) {
        return Some(format!(
            "`{}` is the project's own network; list only networks with `external: true`",
            own.name
        ));
    }
    store.state.supports(ENGINE_NETWORKS).err().map(|error| error.to_string())
}

/// Warns about the engine networks that a rollback takes from these services, although its version has them as networks.
pub(super) fn lost_network_warnings(
    store: &Store,
    target: &ExtendedProject,
    services: &BTreeSet<ServiceName>,
) -> Vec<FieldError> {
    let Some(deployed) = store.projects.get(&target.name) else { return vec![] };
    let mut warnings = vec![];
    for spec in target.services.values().filter(|spec| services.contains(&spec.name)) {
        let joined = &deployed.spec.extension.of(&spec.name).engine_networks;
        for (network, _) in target.extension.of(&spec.name).mesh_attachments(&spec.container) {
            if joined.contains(network) {
                let message = "is a network of the mesh in this version, so the containers leave Docker's network; to join \
                    it again, list it in `x-fizz.engine_networks` and run `fizz up`";
                let path = ["services", spec.name.as_str(), "networks", network];
                warnings.push(FieldError::new(&path, message.to_owned()));
            }
        }
    }
    warnings
}

/// References to secrets that no node could fill in.
fn reference_errors(store: &Store, project: &ProjectSpec, spec: &ServiceSpec) -> Vec<FieldError> {
    if !spec.x_fizz.placeholders {
        return vec![];
    }
    let variables = spec.container.environment.iter();
    let errors = variables.filter_map(|(name, value)| {
        let text = value.as_deref()?;
        let references = SecretReference::all_in(text);
        let problem = if SecretReference::has_malformed(text) {
            MALFORMED_REFERENCE.to_owned()
        } else if let Some(SecretReference { key, .. }) = references.iter().find(|it| !is_granted(spec, it.key)) {
            let suggestion = did_you_mean(key, project.secrets.keys().map(String::as_str));
            format!("the service has no secret `{key}`{suggestion}; declare it under the top-level `secrets`")
        } else {
            references.first()?;
            store.state.supports(SECRET_VARIABLES).err()?.to_string()
        };
        let message = format!("{problem}; {MEANT_AS_TEXT}");
        Some(FieldError::new(&["services", spec.name.as_str(), "environment", name], message))
    });
    errors.collect()
}

/// Whether a service lists a secret.
fn is_granted(spec: &ServiceSpec, key: &str) -> bool {
    spec.container.secrets.iter().any(|mount| mount.source == key)
}

fn primary_error(store: &Store, spec: &ServiceSpec, uses_mesh: bool) -> Option<String> {
    spec.x_fizz.primary.as_ref()?;
    if let Err(error) = store.state.supports(PRIMARY_CHECKS) {
        Some(error.to_string())
    } else if spec.deploy.mode.is_job() {
        Some("a job has no primary; remove this check".to_owned())
    } else if !matches!(spec.container.network, NetworkMode::Networks(_)) {
        Some(
            "only replicas on the project's networks can be routed to; remove `network_mode`"
                .to_owned(),
        )
    } else if uses_mesh {
        None
    } else {
        let reason = mesh_unavailable_reason(store).unwrap_or_else(|| {
            "the project is not in the mesh yet: run `fizz up` for all its services".to_owned()
        });
        let advice = if store.cluster.is_joined() { "" } else { "; run `fizz init`" };
        Some(format!("connections are routed to the primary in the mesh, but {reason}{advice}"))
    }
}
