//! A Compose model that was parsed before its deployment, with everything that depends on the model alone. For a
//! thousand services, parsing takes longer than the event loop may block. So the caller parses the model before it
//! sends the request, and drops it after the answer.

use std::{collections::BTreeMap, sync::Arc};

use fizz_compose::{diff::DefinitionHasher, init};
use fizz_model::{
    ClusterImage, ImageId, ServiceKey, ServiceName, Slot, TemplateHash,
    spec::{ExtendedProject, ProjectExtension, ProjectSpec},
};
use serde_json::Value;

use super::{definition, parsed_project::ParsedProject};
use crate::Refusal;

/// A model that was parsed before its deployment.
#[derive(Clone, Debug)]
pub struct ParsedCompose {
    /// The specs that the model decodes to.
    pub project: Arc<ProjectSpec>,
    /// The keys of the model that have no field in the specs.
    extension: Arc<ProjectExtension>,
    /// The model without its services.
    pub(crate) model_without_services: Value,
    pub(crate) definitions: BTreeMap<ServiceName, Definition>,
    /// The project parsed twice: with the runtime's local networks, and in the mesh. `None` if images are
    /// built or never pulled, because the result then depends on the nodes' local images, too.
    parsed_projects: Option<[ParsedProject; 2]>,
}

/// A service's definition in the model.
#[derive(Clone, Debug)]
pub(crate) struct Definition {
    /// The definition as JSON.
    pub(crate) text: Arc<str>,
    /// Has hashed the definition, and can continue with the contents of configs and secrets.
    pub(crate) hasher: DefinitionHasher,
    /// The hash that decides whether its containers are replaced, if the service mounts no configs and no secrets.
    pub(crate) template_hash: TemplateHash,
    /// Why its containers cannot be named, if so.
    pub(crate) name_error: Option<String>,
}

impl ParsedCompose {
    /// Parses a canonical model and adds jobs for its init containers. The error lists all problems of the model.
    pub fn parse(model: &Value) -> Result<Self, Refusal> {
        let model_without_services = definition::without_services(model);
        let with_jobs = init::with_jobs(model);
        let model = with_jobs.as_ref().unwrap_or(model);
        let project = definition::decode_project(model)?;
        let definitions = model.get("services").and_then(Value::as_object);
        let definitions = definitions.into_iter().flatten().filter_map(|(name, value)| {
            let service = name.parse::<ServiceName>().ok()?;
            Some((service.clone(), Definition::of(service, value, &project)))
        });
        let definitions = definitions.collect();
        let has_local_images = project.services.values().any(|service| service.needs_local_image());
        let parsed_projects = (!has_local_images).then(|| {
            [false, true].map(|uses_mesh| {
                ParsedProject::from_spec(project.clone(), &BTreeMap::new(), uses_mesh)
            })
        });
        let ExtendedProject { base: project, extension } = project;
        Ok(Self { project, extension, model_without_services, definitions, parsed_projects })
    }

    /// The specs with their extension.
    #[must_use]
    #[doc(hidden)]
    pub fn extended_project(&self) -> ExtendedProject {
        ExtendedProject { base: Arc::clone(&self.project), extension: Arc::clone(&self.extension) }
    }

    /// The parsed project. `images` are the images that its services are pinned to.
    pub(crate) fn parsed_project(
        &self,
        images: &BTreeMap<&ServiceName, &ImageId>,
        uses_mesh: bool,
    ) -> ParsedProject {
        let has_cluster_images = images.values().any(|image| ClusterImage::has_id_prefix(image));
        if !has_cluster_images && let Some(projects) = &self.parsed_projects {
            projects[usize::from(uses_mesh)].clone()
        } else {
            ParsedProject::from_spec(self.extended_project(), images, uses_mesh)
        }
    }
}

impl Definition {
    fn of(service: ServiceName, value: &Value, project: &ProjectSpec) -> Self {
        let spec = project.services.get(&service);
        let key = ServiceKey { project: project.name.clone(), service };
        let name = spec.map(|spec| definition::container_name(&key, Slot(u32::MAX), spec));
        let hasher = DefinitionHasher::of(value);
        Self {
            text: value.to_string().into(),
            template_hash: hasher.template_hash(std::iter::empty()),
            hasher,
            name_error: name.and_then(Result::err).map(|error| error.to_string()),
        }
    }
}
