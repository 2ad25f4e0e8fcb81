//! The deployed services to which a command such as `stop` applies.

use std::cell::OnceCell;

use fizz_client::project::no_such_service;
use fizz_client::{
    deployments::main_services,
    project::{Selection, Standing},
};
use fizz_wire::{Container, Deployment, ServiceAction, ServiceIntent, ServiceVerb};

use super::{
    deployments,
    selection::{OnInvalidFile, read_selection},
};
use crate::{containers, error::CliError, invocation::Invocation};

/// Some services of a deployed project.
pub(super) struct Selected {
    pub(super) deployment: Deployment,
    /// Their names. Empty if they are all services of the project.
    pub(super) services: Vec<String>,
    /// What the Compose files select with the active profiles, once they have been read. `None` if they are invalid.
    selection: OnceCell<Option<Selection>>,
}

impl Selected {
    /// These services, or all if there are none.
    pub(super) fn new(deployment: Deployment, services: Vec<String>) -> Self {
        Self { deployment, services, selection: OnceCell::new() }
    }

    /// The named services, or else those that the Compose files select. `None`, after a warning, if the files have them
    /// and none is deployed.
    pub(super) async fn find(
        invocation: &Invocation,
        named: &[String],
    ) -> Result<Option<Self>, CliError> {
        if !named.is_empty() {
            return Self::find_named(invocation, named).await;
        }
        let selection = read_selection(invocation, named, OnInvalidFile::UseName)?;
        let project = &selection.project;
        let deployment = match invocation.client.deployment(project).await? {
            Some(deployment) => deployment,
            None if selection.outline.is_none() => {
                deployments::get(&invocation.client, project).await?
            }
            None => {
                invocation.output.warn(&format!("project {project} is not deployed"));
                return Ok(None);
            }
        };
        let (active, others): (Vec<&str>, Vec<&str>) = main_services(&deployment)
            .into_iter()
            .partition(|service| selection.standing(service) == Standing::Active);
        if active.is_empty() && !others.is_empty() {
            invocation.output.warn(&format!(
                "no active service of the Compose file is deployed; `-p {project}` without -f selects all services"
            ));
            return Ok(None);
        }
        let services = if others.is_empty() {
            vec![]
        } else {
            active.into_iter().map(str::to_owned).collect()
        };
        Ok(Some(Self { deployment, services, selection: Some(selection).into() }))
    }

    async fn find_named(
        invocation: &Invocation,
        named: &[String],
    ) -> Result<Option<Self>, CliError> {
        let project = invocation.project_name()?;
        let deployment = invocation.client.deployment(&project).await?;
        let deployed = || deployment.iter().flat_map(|it| &it.services).map(|it| it.name.as_str());
        let (services, missing): (Vec<String>, Vec<String>) =
            named.iter().cloned().partition(|name| deployed().any(|it| it == name));
        if !missing.is_empty() {
            let Some(outline) = read_selection(invocation, named, OnInvalidFile::UseName)?.outline
            else {
                let deployment =
                    deployments::get_with_services(&invocation.client, &project, named).await?;
                return Ok(Some(Self::new(deployment, named.to_vec())));
            };
            if let Some(name) = missing.iter().find(|name| !outline.services.contains_key(*name)) {
                return Err(no_such_service(
                    name,
                    outline.services.keys().map(String::as_str).chain(deployed()),
                ));
            }
            for name in &missing {
                invocation.output.warn(&format!("service {name} is not deployed"));
            }
        }
        if services.is_empty() {
            return Ok(None);
        }
        Ok(deployment.map(|deployment| Self::new(deployment, services)))
    }

    /// These services without those whose containers `fizz rm` has removed, with a warning for each. `None` if none is left.
    pub(super) fn without_removed(mut self, invocation: &Invocation) -> Option<Self> {
        let names = if self.services.is_empty() {
            main_services(&self.deployment).into_iter().map(str::to_owned).collect()
        } else {
            self.services.clone()
        };
        let (removed, kept): (Vec<String>, Vec<String>) = names.into_iter().partition(|name| {
            let mut services = self.deployment.services.iter();
            services.any(|it| it.name == *name && it.intent == ServiceIntent::Remove)
        });
        if removed.is_empty() {
            return Some(self);
        }
        for name in removed {
            invocation.output.warn(&format!(
                "service {name} has no container; create one with `fizz up -d {name}`"
            ));
        }
        self.services = kept;
        (!self.services.is_empty()).then_some(self)
    }

    /// The deployed services that these depend on, directly or not, without these themselves. An optional dependency counts
    /// only if its profile is active.
    pub(super) fn dependencies(&self, invocation: &Invocation) -> Vec<String> {
        let deployed = main_services(&self.deployment);
        let mut pending = self.services.clone();
        let mut found = vec![];
        while let Some(name) = pending.pop() {
            let services = self.deployment.services.iter().filter(|it| it.name == name);
            for (name, dependency) in
                services.filter_map(|it| it.definition["depends_on"].as_object()).flatten()
            {
                let is_new = deployed.contains(&name.as_str())
                    && !self.services.contains(name)
                    && !found.contains(name);
                if is_new && (dependency["required"] != false || self.is_active(invocation, name)) {
                    found.push(name.clone());
                    pending.push(name.clone());
                }
            }
        }
        found
    }

    fn is_active(&self, invocation: &Invocation, name: &str) -> bool {
        let selection = self
            .selection
            .get_or_init(|| read_selection(invocation, &[], OnInvalidFile::UseName).ok())
            .as_ref();
        selection.is_some_and(|selection| selection.standing(name) == Standing::Active)
    }

    /// The containers of these services, without those of `fizz run`.
    pub(super) async fn replicas(
        &self,
        invocation: &Invocation,
    ) -> Result<Vec<Container>, CliError> {
        let all = containers::list_of_deployment(
            &invocation.client,
            &self.deployment,
            &self.services,
            true,
        )
        .await?;
        Ok(all.into_iter().filter(|container| !container.one_off).collect())
    }

    /// An action on these services, without further options.
    pub(super) fn action(&self, action: ServiceVerb) -> ServiceAction {
        ServiceAction { action, services: self.services.clone(), ..ServiceAction::default() }
    }
}
