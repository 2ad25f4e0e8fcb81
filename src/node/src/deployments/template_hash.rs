//! What identifies a service's template: its pinned image, and the hash of its definition together with the contents of its
//! configs and the versions of its secrets.

use std::collections::BTreeMap;

use fizz_cluster::state::{SealedSecret, SecretPath};
use fizz_model::{
    ImageId, ServiceKey, ServiceName, TemplateHash,
    spec::{ExtendedProject, ProjectSpec, ServiceSpec},
};

use crate::{DeployRequest, projects::parsed_compose::Definition, store::Store};

/// The model to deploy.
pub(super) struct Model<'a> {
    pub(super) project: &'a ExtendedProject,
    /// The definition of each service in the model.
    pub(super) definitions: &'a BTreeMap<ServiceName, Definition>,
    /// For each pre-rollout job, the services that wait for it.
    pub(super) dependents_by_job: BTreeMap<&'a ServiceName, Vec<&'a ServiceSpec>>,
}

/// The digest or id of the image that a service is pinned to: the requested image, or the previous one if the
/// image's name has not changed.
pub(super) fn pinned_image(
    store: &Store,
    key: &ServiceKey,
    spec: &ServiceSpec,
    request: &DeployRequest,
) -> Option<ImageId> {
    let current = store.state.services().get(key);
    let current_image = current.and_then(|service| service.template.image.clone());
    if request.no_recreate && current.is_some() {
        return current_image;
    }
    let is_same_name = store
        .projects
        .spec_of(key)
        .is_some_and(|service| service.container.image == spec.container.image);
    let current_image = if is_same_name { current_image } else { None };
    request.images.get(&key.service).cloned().or(current_image)
}

/// The services that wait for a job, with the images that they are to be pinned to.
pub(super) fn images_of_dependents(
    store: &Store,
    model: &Model<'_>,
    job: &ServiceSpec,
    request: &DeployRequest,
) -> Vec<(ServiceKey, ImageId)> {
    let mut images = vec![];
    for service in model.dependents_by_job.get(&job.name).into_iter().flatten() {
        let key = ServiceKey { project: model.project.name.clone(), service: service.name.clone() };
        images.extend(pinned_image(store, &key, service, request).map(|image| (key, image)));
    }
    images
}

/// A hash of a service's definition, configs and secrets. It is the template hash, unless `--force-recreate` changes
/// that. For a pre-rollout job it includes the hashes of the services that wait for it, so that the job runs again for
/// each of their versions.
pub(super) fn base_hash(
    store: &Store,
    model: &Model<'_>,
    spec: &ServiceSpec,
    definition: &Definition,
    request: &DeployRequest,
) -> TemplateHash {
    let project = model.project;
    let dependents = model.dependents_by_job.get(&spec.name).into_iter().flatten();
    let dependents =
        dependents.filter_map(|service| Some((*service, model.definitions.get(&service.name)?)));
    let mut dependent_hashes = vec![];
    for (service, definition) in dependents {
        dependent_hashes
            .push(template_hash(store, project, service, definition, request, &[]).to_string());
        // A job must also run again for a new build of a service, and an init container for any new image.
        if service.has_build || spec.init_container_of().is_some() {
            let key = ServiceKey { project: project.name.clone(), service: service.name.clone() };
            dependent_hashes
                .extend(pinned_image(store, &key, service, request).map(|image| image.to_string()));
        }
    }
    template_hash(store, project, spec, definition, request, &dependent_hashes)
}

/// The template hash of a service, from its own definition and the hashes of its dependents.
fn template_hash(
    store: &Store,
    project: &ProjectSpec,
    spec: &ServiceSpec,
    definition: &Definition,
    request: &DeployRequest,
    dependent_hashes: &[String],
) -> TemplateHash {
    let configs = spec.container.configs.iter();
    let configs =
        configs.filter_map(|mount| project.configs.get(&mount.source)?.content.as_deref());
    let secrets = spec.container.secrets.iter().filter_map(|mount| {
        let pinned = project.secrets.get(&mount.source).and_then(|secret| secret.version);
        let version = pinned.or_else(|| {
            let path = SecretPath::Project(project.name.clone(), mount.source.clone());
            let sealed = request.secrets.get(&mount.source);
            let sealed = sealed.or_else(|| store.state.secrets().get(&path).map(AsRef::as_ref));
            sealed.map(SealedSecret::version)
        });
        version.map(|version| version.0.to_be_bytes())
    });
    let secrets: Vec<[u8; 16]> = secrets.collect();
    let secrets = secrets.iter().map(<[u8; 16]>::as_slice);
    let dependents = dependent_hashes.iter().map(|hash| hash.as_bytes());
    let mut contents = configs.chain(secrets).chain(dependents).peekable();
    if contents.peek().is_none() {
        return definition.template_hash;
    }
    definition.hasher.template_hash(contents)
}
