//! `fizz up --adopt`: replaces the containers of Docker Compose by those of a deployment.
//!
//! The old containers are set aside, dependents first, and keep their volumes. They are removed once the new ones are
//! ready, and restored if those fail. The daemon finds in the containers' names how far an adoption has come, so the
//! same command continues one that was interrupted.

use fizz_client::{
    Project,
    wait::readiness::{self, ServiceFilter},
};
use fizz_model::spec::DependencyCondition;
use fizz_wire::{
    Accepted, ComposeContainer, ProblemKind, RemoveDeployment, RestoreComposeContainer,
};

use super::watch::ProjectWatcher;
use crate::{
    error::{CliError, message},
    invocation::Invocation,
    output::{
        ProgressMode,
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
    },
};

/// The adoption of a project.
pub(crate) struct Adoption<'a> {
    invocation: &'a Invocation,
    project: &'a Project,
    /// The containers to replace, each after those that it depends on.
    containers: Vec<ComposeContainer>,
    /// Whether the containers can take the deployment's place. An earlier adoption may have removed some of them.
    can_roll_back: bool,
}

impl<'a> Adoption<'a> {
    /// Finds the containers to replace. Whether they may be replaced is checked with the deployment's plan.
    pub(crate) async fn read(
        invocation: &'a Invocation,
        project: &'a Project,
    ) -> Result<Self, CliError> {
        let client = &invocation.client;
        let listed = client.compose_containers(&project.name).await;
        let mut containers: Vec<ComposeContainer> = listed.map_err(|error| {
            if error.is_kind(&ProblemKind::NoRoute) {
                CliError::Usage("the daemon is too old for `--adopt`; upgrade it first".into())
            } else {
                error
            }
        })?;
        containers
            .retain(|container| !container.one_off && project.service(&container.service).is_ok());
        // A service has more dependencies, direct or not, than each of them.
        containers.sort_by_cached_key(|container| {
            let services = project.with_dependencies(std::slice::from_ref(&container.service));
            services.map_or(0, |services| services.len())
        });
        let is_deployed = client.deployment(&project.name).await?.is_some();
        let is_complete = project.spec.services.values().all(|service| {
            service.init_container_of().is_some()
                || containers.iter().any(|container| container.service == service.name.as_str())
        });
        let can_roll_back = !containers.is_empty() && (!is_deployed || is_complete);
        Ok(Self { invocation, project, containers, can_roll_back })
    }

    /// Prints which containers are replaced, below the deployment's plan.
    pub(crate) fn print_plan(&self) -> Result<(), CliError> {
        if self.containers.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = self.containers.iter().map(|old| old.name.as_str()).collect();
        let text = format!(
            "Replacing these Docker Compose containers and keeping their data: {}",
            names.join(", ")
        );
        let output = &self.invocation.output;
        if self.invocation.is_dry_run() {
            return output.line(&text);
        }
        if output.progress != ProgressMode::Quiet {
            output.note(&format!(
                "{text}\nIf this command is interrupted, run it again to continue."
            ));
        }
        Ok(())
    }

    /// Sets the containers aside, each before those that it depends on.
    pub(crate) async fn set_aside(&self, display: &ProgressDisplay) -> Result<(), CliError> {
        for container in self.containers.iter().rev() {
            display.show(&row(container, "Stopping", Severity::Working));
            self.invocation
                .client
                .set_aside_compose_container(&self.project.name, &container.id)
                .await?;
            display.show(&row(container, "Stopped", Severity::Done));
        }
        Ok(())
    }

    /// Removes the old containers if their replacement has succeeded, and restores them if it has failed.
    pub(crate) async fn conclude<T>(
        &self,
        replaced: Result<T, CliError>,
        watch: &mut ProjectWatcher<'_>,
    ) -> Result<T, CliError> {
        let error = match replaced {
            Ok(value) => match self.remove(&watch.display).await {
                Ok(()) => return Ok(value),
                Err(error) if error.is_kind(&ProblemKind::ComposeProject) => error,
                Err(error) => return Err(self.unfinished(error)),
            },
            Err(error) => error,
        };
        watch.display.finish();
        // An interrupt has no message.
        if !self.can_roll_back || message(&error).is_none() {
            return Err(self.unfinished(error));
        }
        // Its hints are about containers that are removed now.
        let message = error.to_string();
        let lines: Vec<&str> =
            message.lines().filter(|line| !line.starts_with("  hint: ")).collect();
        self.invocation.output.error(&CliError::Failed(lines.join("\n")));
        self.roll_back(watch).await.map_err(|error| self.unfinished(error))?;
        Err(CliError::Failed(format!(
            "project {} was not adopted; its Docker Compose containers were restored",
            self.project.name
        )))
    }

    async fn remove(&self, display: &ProgressDisplay) -> Result<(), CliError> {
        self.invocation.client.remove_compose_containers(&self.project.name).await?;
        for old in &self.containers {
            display.show(&row(old, "Removed", Severity::Done));
        }
        display.finish();
        Ok(())
    }

    /// Removes the deployment without its volumes, and then restores the old containers.
    async fn roll_back(&self, watch: &mut ProjectWatcher<'_>) -> Result<(), CliError> {
        // The old containers get their anonymous volumes back.
        let client = &self.invocation.client.with_consent();
        match client.remove_deployment(&self.project.name, &RemoveDeployment::default()).await {
            Ok(Accepted { event }) => {
                let all = ServiceFilter::new();
                watch
                    .wait_until(event, None, |snapshot| readiness::removed(snapshot, &all))
                    .await?;
            }
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error),
        }
        // One container that cannot start does not keep the others down.
        let mut result = Ok(());
        for container in &self.containers {
            watch.display.show(&row(container, "Restoring", Severity::Working));
            let request =
                RestoreComposeContainer { wait_for_health: self.must_be_healthy(container) };
            let restored =
                client.restore_compose_container(&self.project.name, &container.id, &request).await;
            watch.display.show(&match restored {
                Ok(()) => row(container, "Restored", Severity::Done),
                Err(_) => row(container, "Not restored", Severity::Failed),
            });
            result = result.and(restored);
        }
        watch.display.finish();
        result
    }

    /// Whether another service waits until a container is healthy.
    fn must_be_healthy(&self, container: &ComposeContainer) -> bool {
        let mut dependencies =
            self.project.spec.services.values().flat_map(|spec| &spec.depends_on);
        dependencies.any(|(name, dependency)| {
            name.as_str() == container.service
                && dependency.condition == DependencyCondition::Healthy
        })
    }

    /// Tells the user how to go on after an error that leaves containers set aside, and returns that error.
    fn unfinished(&self, error: CliError) -> CliError {
        if !self.containers.is_empty() {
            self.invocation.output.note(&format!(
                "The adoption of project {} is not finished. All data is kept.\n  To continue, run `fizz up --adopt` \
                 again.\n  To return to Docker Compose, run `fizz down`, and then `docker compose up -d --force-recreate`.",
                self.project.name
            ));
        }
        error
    }
}

fn row(container: &ComposeContainer, status: &str, severity: Severity) -> Row {
    let name = format!("{} (Compose)", container.name);
    Row { kind: "Container", name, status: status.to_owned(), severity }
}
