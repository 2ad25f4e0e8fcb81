//! Which deployed services a command acts on. As in Docker Compose, these are the active services of the Compose files,
//! or all services if no file is read.

use fizz_client::project::Outline;
use fizz_compose::init;
use fizz_wire::Deployment;

use crate::{error::CliError, invocation::Invocation};

/// The project of a command, and what its Compose files declare.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) project: String,
    /// `None` if the project is selected by its name alone.
    pub(crate) outline: Option<Outline>,
}

/// How the Compose files regard a deployed service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The command acts on it.
    Active,
    /// Its profiles are inactive.
    Inactive,
    /// The files do not have it.
    Orphan,
}

/// What happens if the Compose files can't be read, and `COMPOSE_PROJECT_NAME` names the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnInvalidFile {
    /// The command acts on the whole project, as Docker Compose does.
    UseName,
    /// The command fails.
    Fail,
}

impl Selection {
    /// The whole project, regardless of its files.
    pub(crate) fn whole(project: String) -> Self {
        Self { project, outline: None }
    }

    /// Reads the Compose files, unless `-p` without `-f` names the project. Services that are `named` count as active.
    pub(crate) fn read(
        invocation: &Invocation,
        named: &[String],
        on_invalid: OnInvalidFile,
    ) -> Result<Self, CliError> {
        let globals = &invocation.globals;
        if globals.file.is_empty()
            && let Some(project) = globals.project_name.clone()
        {
            if !globals.profile.is_empty() && named.is_empty() {
                invocation.output.warn(&format!(
                    "--profile has no effect, because -p without -f selects all services of project {project}"
                ));
            }
            return Ok(Self::whole(project));
        }
        match Outline::load(&globals.project_options(), !named.is_empty()) {
            Ok(outline) => Ok(Self { project: outline.name.clone(), outline: Some(outline) }),
            Err(CliError::NoComposeFile(_)) => invocation.project_name().map(Self::whole),
            Err(error) if on_invalid == OnInvalidFile::Fail || !globals.file.is_empty() => {
                Err(error)
            }
            Err(error) => invocation.project_name().map(Self::whole).map_err(|_| error),
        }
    }

    pub(crate) fn standing(&self, service: &str) -> Standing {
        match &self.outline {
            Some(outline) if outline.services.contains_key(service) => Standing::Active,
            Some(outline) if outline.inactive.iter().any(|name| name == service) => {
                Standing::Inactive
            }
            Some(_) => Standing::Orphan,
            None => Standing::Active,
        }
    }
}

/// The services of a deployed project without its init containers, which follow their services.
pub(crate) fn main_services(deployment: &Deployment) -> Vec<&str> {
    let names = || deployment.services.iter().map(|service| service.name.as_str());
    names()
        .filter(|name| {
            !init::service_of(name).is_some_and(|owner| names().any(|other| other == owner))
        })
        .collect()
}
