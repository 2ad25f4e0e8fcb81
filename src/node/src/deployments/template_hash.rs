//! The hash of a service's definition together with the contents of its configs and the versions of its secrets.

use fizz_cluster::state::{SealedSecret, SecretPath};
use fizz_model::{
    TemplateHash,
    spec::{ProjectSpec, ServiceSpec},
};

use crate::{DeployRequest, projects::parsed_compose::Definition, store::Store};

/// The template hash of a service, from its own definition and the hashes of its dependents.
pub(super) fn template_hash(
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
