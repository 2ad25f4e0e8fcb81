//! What each command gets from the command line.

use fizz_client::{
    Change, Client, Project,
    error::problem_lines,
    project::{self, Checkout, MountRules},
};
use fizz_model::git::default_folder;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use super::{
    edition::Edition,
    error::CliError,
    globals::Globals,
    output::{Output, progress_row::Row},
    rehearsal::Rehearsal,
};

/// One run of `fizz`: its global options, its output and its client.
#[derive(Debug)]
pub(super) struct Invocation {
    /// The options of all commands.
    pub(super) globals: Globals,
    /// The output of the command.
    pub(super) output: Output,
    /// The client of the daemon that the command uses.
    pub(super) client: Client,
    /// What this binary contains.
    pub(super) edition: Edition,
    /// The repository that `-f` names, and the folder on the nodes for the data of its project.
    pub(super) remote: Option<(Checkout, PathBuf)>,
    /// The plan, if this is a dry run.
    pub(super) rehearsal: Option<Rehearsal>,
    /// Whether the user has said yes to the command's changes to data.
    pub(super) has_consent: AtomicBool,
}

impl Invocation {
    pub(super) fn is_dry_run(&self) -> bool {
        self.rehearsal.is_some()
    }

    /// The client for a request that may change data. It passes the user's answer on to the daemon.
    pub(super) fn client_with_answer(&self) -> Client {
        if self.has_consent.load(Relaxed) {
            self.client.with_consent()
        } else {
            self.client.clone()
        }
    }

    /// Sends a request that changes something. A dry run adds it to the plan, and gets `None`.
    pub(super) async fn perform<T>(&self, change: Change<'_, T>) -> Result<Option<T>, CliError> {
        let Some(rehearsal) = &self.rehearsal else {
            let response = if self.has_consent.load(Relaxed) {
                change.send_with_consent().await
            } else {
                change.await
            };
            return response.map(Some);
        };
        rehearsal.record(change.plan().await)?;
        Ok(None)
    }

    /// Prints what a dry run would do to some resources of a kind, such as `Image`.
    pub(super) fn show_planned<'a>(
        &self,
        kind: &'static str,
        names: impl IntoIterator<Item = &'a String>,
        done: &str,
    ) -> Result<(), CliError> {
        for name in names {
            self.output.line(&Row::planned(kind, name, done).text())?;
        }
        Ok(())
    }

    /// If `-f` is the URL of a Git repository, exports it and selects the project there.
    pub(super) async fn fetch_remote_project(&mut self) -> Result<(), CliError> {
        let mut options = self.globals.project_options();
        let Some(checkout) = Checkout::of(&mut options).await? else { return Ok(()) };
        self.globals.file = options.files;
        let name = self.project_name()?;
        // A project keeps the folder of its data.
        let folder = match self.client.deployment(&name).await {
            Ok(Some(deployment)) if deployment.working_dir.starts_with('/') => {
                deployment.working_dir
            }
            // A command that needs the daemon reports that it is missing.
            Ok(_) | Err(CliError::Daemon { .. }) => default_folder(&name),
            Err(error) => return Err(error),
        };
        self.output
            .note(&format!("Using commit {:.7}: {}", checkout.commit.id, checkout.commit.subject));
        self.remote = Some((checkout, folder.into()));
        Ok(())
    }

    /// The name of the project to which the command applies.
    pub(super) fn project_name(&self) -> Result<String, CliError> {
        project::name(&self.globals.project_options())
    }

    /// Loads the project's files, and prints their warnings. `services` activate their own profiles.
    pub(super) fn load_project(&self, services: &[String]) -> Result<Project, CliError> {
        self.load_scaled_project(services, BTreeMap::new())
    }

    /// The same with other numbers of replicas, by service.
    pub(super) fn load_scaled_project(
        &self,
        services: &[String],
        scale: BTreeMap<String, u32>,
    ) -> Result<Project, CliError> {
        let project = self.load_quietly(services, scale)?;
        self.show_warnings(&project);
        Ok(project)
    }

    /// Loads the project's files without printing their warnings.
    pub(super) fn load_quietly(
        &self,
        services: &[String],
        scale: BTreeMap<String, u32>,
    ) -> Result<Project, CliError> {
        let mut project = Project::load(&self.globals.project_options(), services, scale)?;
        if let Some((checkout, folder)) = &self.remote {
            // The default rules create no file sets.
            project.detach(&checkout.export, folder, &MountRules::default())?;
        }
        Ok(project)
    }

    pub(super) fn show_warnings(&self, project: &Project) {
        let warnings = problem_lines(&project.warnings);
        if !warnings.is_empty() {
            self.output.note(&warnings);
        }
    }

    /// Removes one thing after another, and prints its name. If the daemon refuses one, the others are still removed.
    pub(super) async fn remove_each<T>(
        &self,
        names: &[String],
        remove: impl AsyncFn(&str) -> Result<Option<T>, CliError>,
    ) -> Result<(), CliError> {
        let mut failure = None;
        for name in names {
            match remove(name).await {
                Ok(Some(_)) => self.output.line(name)?,
                Ok(None) => {}
                Err(error @ CliError::Refused(_)) => {
                    if let Some(previous) = failure.replace(error) {
                        self.output.error(&previous);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        failure.map_or(Ok(()), Err)
    }
}
