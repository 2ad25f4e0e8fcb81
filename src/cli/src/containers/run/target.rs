//! Finds the project of a one-off container, and whether anything must be deployed from its Compose files first.

use std::collections::{BTreeMap, BTreeSet};

use fizz_client::{Project, project};
use fizz_wire::{Deployment, Service, ServiceIntent};

use super::args::RunArgs;
use crate::{error::CliError, invocation::Invocation, projects::deployments};

/// Where the definitions for a one-off container are.
pub(super) enum Target {
    /// The deployed project of this name has all of them.
    Deployed(String),
    /// The `missing` services are only in the Compose files.
    Files { project: Box<Project>, missing: Vec<String> },
}

impl Target {
    pub(super) async fn find(invocation: &Invocation, args: &RunArgs) -> Result<Self, CliError> {
        let Invocation { globals, client, .. } = invocation;
        // As for other commands, `-p` without `-f` means the deployed project, whatever files the directory has.
        if globals.file.is_empty()
            && let Some(name) = &globals.project_name
            && client.deployment(name).await?.is_some_and(|it| has_all_needed(&it, args))
        {
            return Ok(Self::Deployed(name.clone()));
        }
        match invocation.load_quietly(std::slice::from_ref(&args.service), BTreeMap::new()) {
            Ok(project) => Self::with_files(invocation, project, args).await,
            Err(error @ CliError::NoComposeFile(_)) => {
                let name = invocation.project_name()?;
                if globals.project_name.is_none() && client.deployment(&name).await?.is_none() {
                    return Err(error);
                }
                let service = std::slice::from_ref(&args.service);
                deployments::get_with_services(client, &name, service).await?;
                Ok(Self::Deployed(name))
            }
            Err(error @ CliError::Compose(_)) if !globals.strict => {
                Self::despite_errors(invocation, args).await.ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    async fn with_files(
        invocation: &Invocation,
        project: Project,
        args: &RunArgs,
    ) -> Result<Self, CliError> {
        // With `--no-deps`, its init containers do not run either.
        let needed = if args.no_deps {
            vec![project.service(&args.service)?]
        } else {
            project.with_dependencies(std::slice::from_ref(&args.service))?
        };
        let deployment = invocation.client.deployment(&project.name).await?;
        let is_deployed =
            |name: &str| deployment.as_ref().is_some_and(|it| deployed_service(it, name).is_some());
        let names = needed.iter().map(|service| service.name.to_string());
        let missing: Vec<String> = names.filter(|name| !is_deployed(name)).collect();
        if missing.is_empty() {
            return Ok(Self::Deployed(project.name));
        }
        invocation.show_warnings(&project);
        Ok(Self::Files { project: Box::new(project), missing })
    }

    /// The deployed project, if it makes files unnecessary that can't be loaded, as when only the cluster has their variables.
    async fn despite_errors(invocation: &Invocation, args: &RunArgs) -> Option<Self> {
        let name = project::name_despite_errors(&invocation.globals.project_options())?;
        let deployment = invocation.client.deployment(&name).await.ok()??;
        if !has_all_needed(&deployment, args) {
            return None;
        }
        invocation.output.note(&format!(
            "Running the deployed service {}. The Compose files can't be loaded here; `fizz config` shows why.",
            args.service
        ));
        Some(Self::Deployed(name))
    }

    pub(super) fn project_name(&self) -> &str {
        match self {
            Self::Deployed(name) => name,
            Self::Files { project, .. } => &project.name,
        }
    }

    /// Whether the container gets the definition of a service that was deployed before the command.
    pub(super) fn is_deployed(&self, service: &str) -> bool {
        match self {
            Self::Deployed(_) => true,
            Self::Files { missing, .. } => missing.iter().all(|name| name != service),
        }
    }
}

fn deployed_service<'a>(deployment: &'a Deployment, name: &str) -> Option<&'a Service> {
    let mut services = deployment.services.iter();
    services.find(|service| service.name == name && service.intent != ServiceIntent::Remove)
}

/// Whether the service is deployed, with all that its deployed definition requires.
fn has_all_needed(deployment: &Deployment, args: &RunArgs) -> bool {
    let mut pending = vec![args.service.as_str()];
    let mut seen = BTreeSet::new();
    while let Some(name) = pending.pop() {
        let Some(service) = deployed_service(deployment, name) else { return false };
        if args.no_deps || !seen.insert(name) {
            continue;
        }
        let dependencies = service.definition["depends_on"].as_object().into_iter().flatten();
        let required = dependencies.filter(|(_, dependency)| dependency["required"] != false);
        pending.extend(required.map(|(name, _)| name.as_str()));
    }
    true
}
