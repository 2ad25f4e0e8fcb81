//! A cache of a deployed Compose project's decoded service definitions. Each definition is decoded once, even if other
//! fields of the service's record change often. Those of a large deployment are decoded over several steps of the event
//! loop.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{ClusterState, DeploymentRecord, Template};
use fizz_model::{
    ProjectName, ServiceName,
    spec::{ExtendedProject, ExtendedService, ProjectSpec},
};

use super::definition;
use crate::Refusal;

/// The maximum number of definitions from other nodes that one step of the event loop decodes.
pub(crate) const DEFINITIONS_MAX: usize = 64;

/// Parsing a project takes as long as decoding one definition for this many of its services.
const SERVICES_PARSED_PER_DEFINITION: usize = 16;

/// The decoded definitions of a deployment.
#[derive(Debug)]
pub(crate) struct DefinitionCache {
    /// The deployment's stored model, which has no services.
    model: Arc<str>,
    /// The spec of the project without its services.
    project_without_services: ExtendedProject,
    services: BTreeMap<ServiceName, Vec<Definition>>,
}

/// A service's definition.
#[derive(Debug)]
struct Definition {
    text: Arc<str>,
    /// The decoded definition; `None` if it cannot be read.
    spec: Option<ExtendedService>,
}

impl DefinitionCache {
    /// Decodes a deployment's model without its services. The definitions of the previous cache are kept if they are
    /// still valid.
    pub(crate) fn new(
        deployment: &DeploymentRecord,
        previous: Option<Self>,
    ) -> Result<Self, Refusal> {
        let model = &deployment.model;
        if let Some(previous) = previous {
            if previous.model == *model {
                return Ok(previous);
            }
            let project_without_services = definition::decode_without_services(model, None)?;
            // A definition cannot be read if the model no longer declares a network or volume that it refers to.
            let services =
                if declares_all_of(&project_without_services, &previous.project_without_services) {
                    previous.services
                } else {
                    BTreeMap::new()
                };
            return Ok(Self { model: model.clone(), project_without_services, services });
        }
        let project_without_services = definition::decode_without_services(model, None)?;
        Ok(Self { model: model.clone(), project_without_services, services: BTreeMap::new() })
    }

    /// Adds the specs of the deployed services that `is_in_request` selects. They were decoded for the request already.
    pub(super) fn add_specs(
        &mut self,
        state: &ClusterState,
        name: &ProjectName,
        project: &ExtendedProject,
        is_in_request: impl Fn(&ServiceName) -> bool,
    ) {
        for (key, record) in state.services_of(name).filter(|(key, _)| is_in_request(&key.service))
        {
            if let Some(spec) = project.service(&key.service) {
                self.add(&key.service, &record.template.definition, Some(spec));
            }
        }
    }

    /// Adds a decoded definition.
    fn add(&mut self, service: &ServiceName, definition: &Arc<str>, spec: Option<ExtendedService>) {
        let definitions = self.services.entry(service.clone()).or_default();
        match definitions.iter_mut().find(|entry| entry.text == *definition) {
            Some(entry) => entry.spec = entry.spec.take().or(spec),
            None => definitions.push(Definition { text: definition.clone(), spec }),
        }
    }

    /// Decodes at most `budget` missing definitions, and subtracts their number from it. Returns whether all are
    /// decoded, and the rest of the budget is enough to parse the project.
    ///
    /// It is an error if a current definition cannot be read; a previous one may be unreadable.
    pub(super) fn decode_missing(
        &mut self,
        state: &ClusterState,
        name: &ProjectName,
        budget: &mut usize,
    ) -> Result<bool, Refusal> {
        let current =
            state.services_of(name).map(|(key, service)| (&key.service, &service.template));
        let missing = self.missing(current, true, *budget);
        *budget -= missing.len();
        if !missing.is_empty() {
            self.decode(&missing)?;
        }
        let previous = state.services_of(name);
        let previous = previous
            .filter_map(|(key, service)| Some((&key.service, service.previous.as_deref()?)));
        let missing = self.missing(previous, false, *budget);
        *budget -= missing.len();
        if !missing.is_empty() && self.decode(&missing).is_err() {
            for definition in missing {
                if self.decode(std::slice::from_ref(&definition)).is_err() {
                    self.add(&definition.0, &definition.1, None);
                }
            }
        }
        let parse_cost = self.services.len() / SERVICES_PARSED_PER_DEFINITION;
        Ok(parse_cost.clamp(1, DEFINITIONS_MAX) <= *budget)
    }

    /// The definitions of these templates that are not decoded yet, at most `count_max`. With `with_unreadable`, those
    /// that could not be read before are included.
    fn missing<'a>(
        &self,
        templates: impl Iterator<Item = (&'a ServiceName, &'a Template)>,
        with_unreadable: bool,
        count_max: usize,
    ) -> Vec<(ServiceName, Arc<str>)> {
        let missing = templates.filter(|(name, template)| {
            let definition = self.find(name, &template.definition);
            definition.is_none_or(|definition| with_unreadable && definition.spec.is_none())
        });
        missing
            .take(count_max)
            .map(|(name, template)| (name.clone(), template.definition.clone()))
            .collect()
    }

    fn decode(&mut self, definitions: &[(ServiceName, Arc<str>)]) -> Result<(), Refusal> {
        let services = definitions.iter().map(|(name, definition)| (name.clone(), &**definition));
        let project = definition::decode_deployment(&self.model, services)?;
        for (name, definition) in definitions {
            self.add(name, definition, project.service(name));
        }
        Ok(())
    }

    /// Drops the definitions that no service of the deployment has any more.
    pub(super) fn drop_unused(&mut self, state: &ClusterState, name: &ProjectName) {
        let mut unused = std::mem::take(&mut self.services);
        for (key, record) in state.services_of(name) {
            let Some(mut definitions) = unused.remove(&key.service) else { continue };
            if definitions.len() > 1 {
                let previous = record.previous.as_ref().map(|template| &template.definition);
                definitions.retain(|entry| {
                    entry.text == record.template.definition || Some(&entry.text) == previous
                });
            }
            self.services.insert(key.service.clone(), definitions);
        }
    }

    /// The deployment's stored model, which has no services.
    pub(crate) fn model(&self) -> &str {
        &self.model
    }

    /// The spec of the project without its services.
    pub(super) fn project_without_services(&self) -> &ExtendedProject {
        &self.project_without_services
    }

    /// The spec of a service from a template, if its definition can be read.
    pub(crate) fn spec(
        &self,
        service: &ServiceName,
        template: &Template,
    ) -> Option<&ExtendedService> {
        self.find(service, &template.definition)?.spec.as_ref()
    }

    fn find(&self, service: &ServiceName, definition: &Arc<str>) -> Option<&Definition> {
        self.services.get(service)?.iter().find(|entry| entry.text == *definition)
    }
}

/// Whether a project declares all networks, volumes, configs and secrets of another.
fn declares_all_of(project: &ProjectSpec, other: &ProjectSpec) -> bool {
    other.networks.keys().all(|network| project.networks.contains_key(network))
        && other.volumes.keys().all(|volume| project.volumes.contains_key(volume))
        && other.configs.keys().all(|config| project.configs.contains_key(config))
        && other.secrets.keys().all(|secret| project.secrets.contains_key(secret))
}
