//! Reads deployed projects, and lists them: `ls`.

use clap::Args;
pub(crate) use fizz_client::deployments::{did_you_mean, get, init_containers_of};
use fizz_client::{Client, project::no_such_service};
use fizz_wire::{Deployment, ServiceIntent};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::rows::{Field, Rows, columns},
};

/// The fields that a Go template in `--format` can use.
const FIELDS: [Field<Deployment>; 3] = [
    Field("Name", "NAME", |deployment| deployment.name.clone().into()),
    Field("Status", "STATUS", |deployment| status(deployment).into()),
    Field("ConfigFiles", "CONFIG FILES", |deployment| deployment.files.join(",").into()),
];

/// `fizz ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Include stopped projects
    #[arg(short, long)]
    pub(crate) all: bool,
    /// Only display project names
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Filter projects: name=TEXT
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) filter: Vec<String>,
    #[command(flatten)]
    pub(crate) rows: Rows,
}

/// A deployed project. It is an error if it lacks one of these services.
pub(crate) async fn get_with_services(
    client: &Client,
    project: &str,
    services: &[String],
) -> Result<Deployment, CliError> {
    let deployment = get(client, project).await?;
    check_services(&deployment, services)?;
    Ok(deployment)
}

/// Checks that a deployed project has these services.
pub(crate) fn check_services(deployment: &Deployment, services: &[String]) -> Result<(), CliError> {
    let names = || deployment.services.iter().map(|service| service.name.as_str());
    match services.iter().find(|name| !names().any(|known| known == *name)) {
        Some(name) => Err(no_such_service(name, names())),
        None => Ok(()),
    }
}

/// `fizz ls`.
pub(crate) async fn ls(invocation: &Invocation, args: LsArgs) -> Result<(), CliError> {
    let mut deployments = invocation.client.deployments().await?;
    for filter in &args.filter {
        let Some(("name", text)) = filter.split_once('=') else {
            return Err(CliError::Usage(format!("invalid filter `{filter}`; use name=TEXT")));
        };
        deployments.retain(|deployment| deployment.name.contains(text));
    }
    deployments.retain(|deployment| args.all || is_active(deployment));
    let output = &invocation.output;
    if args.quiet {
        for deployment in &deployments {
            output.line(&deployment.name)?;
        }
        return Ok(());
    }
    args.rows.format.print(output, &FIELDS, &deployments, deployments_table)
}

/// Whether a service of the project runs or should run.
fn is_active(deployment: &Deployment) -> bool {
    deployment.removing
        || deployment
            .services
            .iter()
            .any(|service| service.intent == ServiceIntent::Run || service.running > 0)
}

/// The table of projects, in the format of `docker compose ls`.
#[must_use]
fn deployments_table(deployments: &[Deployment]) -> String {
    columns(&FIELDS, &["Name", "Status", "ConfigFiles"], deployments)
}

fn status(deployment: &Deployment) -> String {
    if deployment.removing {
        return "removing".into();
    }
    let running: u32 = deployment.services.iter().map(|service| service.running).sum();
    // A completed job is ready without running replicas.
    let expected: u32 = deployment
        .services
        .iter()
        .filter(|service| service.intent == ServiceIntent::Run)
        .map(|service| if service.ready { service.running } else { service.replicas })
        .sum();
    let stuck = deployment.services.iter().any(|service| service.stuck.is_some());
    match (running, expected) {
        (0, 0) => "stopped".into(),
        (running, _) if stuck => format!("running({running}), stuck"),
        (running, expected) if running >= expected => format!("running({running})"),
        (running, expected) => format!("running({running} of {expected})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn project(name: &str, intent: &str, running: u32) -> Deployment {
        serde_json::from_value(json!({
                "name": name, "version": 1, "working_dir": "/x", "files": ["/x/compose.yaml", "/x/b.yaml"],
                "updated_ms": 0, "removing": false, "services": [{
                    "project": name, "name": "web", "intent": intent, "image": "x",
                    "mode": "replicated", "replicas": 2, "running": running, "healthy": 0,
                    "ready": false, "revision": "r", "definition": {}}],
            }))
            .unwrap()
    }

    #[test]
    fn the_status_has_the_number_of_running_containers() {
        let deployments = [project("a", "run", 2), project("b", "run", 1), project("c", "stop", 0)];
        let expected = "\
NAME   STATUS            CONFIG FILES
a      running(2)        /x/compose.yaml,/x/b.yaml
b      running(1 of 2)   /x/compose.yaml,/x/b.yaml
c      stopped           /x/compose.yaml,/x/b.yaml";
        assert_eq!(deployments_table(&deployments), expected);
        assert!(is_active(&deployments[1]) && !is_active(&deployments[2]));
        let mut with_job = project("d", "run", 0);
        with_job.services[0].ready = true;
        with_job.services.extend(project("d", "run", 2).services);
        assert_eq!(status(&with_job), "running(2)", "the job has completed");
    }
}
