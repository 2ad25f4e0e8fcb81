//! The target of commands that apply to either a project or a service.

use fizz_client::project::{self, no_such_service};
use fizz_compose::suggest;
use fizz_wire::Deployment;

use crate::{error::CliError, invocation::Invocation};

/// A project, or one service of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// The project.
    pub(crate) project: String,
    /// The service of the project, or `None` for the whole project.
    pub(crate) service: Option<String>,
}

impl Target {
    /// Finds the deployed project (a `Deployment` in the API) or the service with this name. Without a name, the target
    /// is the project of this folder.
    pub(crate) async fn find(
        invocation: &Invocation,
        name: Option<&str>,
    ) -> Result<Self, CliError> {
        let Some(name) = name else {
            return Ok(Self { project: invocation.project_name()?, service: None });
        };
        let deployments = invocation.client.deployments().await?;
        let current = project::name(&invocation.globals.project_options()).ok();
        let has_project_option = invocation.globals.project_name.is_some();
        select(&deployments, current.as_deref(), has_project_option, name)
    }
}

/// Selects the service of that name in the `current` project, or the project of that name. If both exist, this is an
/// error, unless the user has named the current project. So nobody rolls back a project instead of a service.
fn select(
    deployments: &[Deployment],
    current: Option<&str>,
    has_project_option: bool,
    name: &str,
) -> Result<Target, CliError> {
    let project = deployments.iter().find(|deployment| deployment.name == name);
    let current_project =
        deployments.iter().find(|deployment| Some(deployment.name.as_str()) == current);
    let project_with_service = current_project
        .filter(|deployment| deployment.services.iter().any(|service| service.name == name));
    let target = |project: &Deployment, service: Option<&str>| Target {
        project: project.name.clone(),
        service: service.map(str::to_owned),
    };
    let projects = || deployments.iter().map(|deployment| deployment.name.as_str());
    let services = current_project
        .into_iter()
        .flat_map(|deployment| &deployment.services)
        .map(|service| service.name.as_str());
    match (project_with_service, project) {
        (Some(current_project), None) => Ok(target(current_project, Some(name))),
        (Some(current_project), Some(_)) if has_project_option => {
            Ok(target(current_project, Some(name)))
        }
        (Some(current_project), Some(_)) => Err(CliError::Usage(format!(
            "`{name}` is both a project and a service of project {0}\n  hint: use `-p {0}` with `{name}` for the \
             service, or `-p {name}` alone for the project",
            current_project.name
        ))),
        (None, Some(_)) if has_project_option && current != Some(name) => {
            Err(no_such_service(name, services))
        }
        (None, Some(project)) => Ok(target(project, None)),
        (None, None) if current_project.is_some() => {
            if has_project_option {
                Err(no_such_service(name, services))
            } else {
                Err(no_such_service(name, services.chain(projects())))
            }
        }
        (None, None) => Err(CliError::Failed(format!(
            "there is no project \"{name}\", and none in this directory{}\n  hint: `fizz ls -a` lists the deployed \
             projects; select one with -p",
            suggest::did_you_mean(name, projects())
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn service(project: &str, name: &str) -> serde_json::Value {
        json!({"project": project, "name": name, "intent": "run", "image": "x", "mode": "replicated",
            "replicas": 1, "running": 1, "healthy": 1, "ready": true, "revision": "r", "definition": {}})
    }

    fn project(name: &str, services: &[&str]) -> Deployment {
        let services: Vec<_> = services.iter().map(|it| service(name, it)).collect();
        serde_json::from_value(json!({"name": name, "version": 1, "working_dir": "", "files": [],
            "updated_ms": 0, "removing": false, "services": services}))
        .unwrap()
    }

    #[test]
    fn a_name_selects_a_service_of_the_current_project_or_another_project() {
        let deployments = [project("shop", &["web", "db"]), project("blog", &["web"])];
        let target = |project: &str, service: Option<&str>| Target {
            project: project.into(),
            service: service.map(str::to_owned),
        };
        let select = |current, given, name| select(&deployments, current, given, name);
        assert_eq!(select(Some("shop"), false, "db").unwrap(), target("shop", Some("db")));
        assert_eq!(select(Some("shop"), false, "blog").unwrap(), target("blog", None));
        assert_eq!(select(Some("shop"), false, "shop").unwrap(), target("shop", None));
        assert_eq!(select(Some("elsewhere"), false, "blog").unwrap(), target("blog", None));
        assert_eq!(select(Some("blog"), true, "web").unwrap(), target("blog", Some("web")));
        assert!(select(Some("shop"), true, "blog").is_err(), "`-p shop` has no such service");
        let error = |current, given, name| select(current, given, name).unwrap_err().to_string();
        assert!(!error(None, false, "nobody").contains("did you mean"));
        assert!(error(None, false, "bolg").contains("did you mean `blog`?"));
        assert_eq!(error(Some("shop"), false, "wbe"), "no such service: wbe; did you mean `web`?");
        assert_eq!(
            error(Some("shop"), false, "bolg"),
            "no such service: bolg; did you mean `blog`?"
        );
        assert_eq!(error(Some("shop"), true, "bolg"), "no such service: bolg");
    }

    #[test]
    fn a_name_of_a_project_and_a_service_is_refused() {
        let deployments = [project("shop", &["web"]), project("web", &["web"])];
        for current in ["shop", "web"] {
            let error = select(&deployments, Some(current), false, "web").unwrap_err().to_string();
            assert!(
                error.contains(&format!("`-p {current}` with `web` for the service")),
                "{error}"
            );
        }
        assert_eq!(
            select(&deployments, Some("shop"), true, "web").unwrap().service,
            Some("web".into())
        );
    }
}
