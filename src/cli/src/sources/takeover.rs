//! Keeps a new source from losing what a checkout on this machine has beside Git: its `.env`, other files, and data.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IsTerminal},
    path::Path,
};

use fizz_client::{ProjectOptions, project::WorkingTree};
use fizz_model::{
    counted,
    git::{STORED_FILES_MAX, default_folder},
};
use fizz_wire::{Deployment, SetVariables, Source, SourceState};

use super::follow;
use crate::{
    containers::env_file, deployment::data_plan, error::CliError, invocation::Invocation,
    output::Output,
};

/// What `fizz env` could take over.
#[derive(Default)]
struct Offer {
    /// The names that the project has stored already.
    stored: BTreeSet<String>,
    values: BTreeMap<String, Option<String>>,
    /// What was found, in words.
    findings: Vec<String>,
    /// The commands that do the same.
    commands: Vec<String>,
}

/// Follows an attempt of a source. If that can't take over a running project, it offers to import what is missing.
pub(super) async fn follow_and_offer(
    invocation: &Invocation,
    project: &str,
) -> Result<(), CliError> {
    let Err(error) = follow::deployment(invocation, project).await else { return Ok(()) };
    if !matches!(error, CliError::Failed(_)) {
        return Err(error);
    }
    let source = invocation.client.source(project).await?;
    let offer = find_offer(invocation, &source).await?;
    if offer.values.is_empty() {
        return Err(error);
    }
    if !io::stdin().is_terminal() {
        return Err(CliError::Failed(format!(
            "{error}\n  hint: {}; to keep them, first run:\n    {}",
            offer.findings.join("; "),
            offer.commands.join("\n    ")
        )));
    }
    for finding in &offer.findings {
        invocation.output.note(finding);
    }
    if !invocation.output.confirm("Import them, and try again?")? {
        return Err(error);
    }
    let earlier = invocation.client.source(project).await?.started_ms;
    let request = SetVariables { variables: offer.values };
    invocation.perform(invocation.client.set_variables(project, &request)).await?;
    follow::attempt_after(invocation, project, earlier).await
}

/// Empty unless a user has deployed the running version from a directory on this machine.
async fn find_offer(invocation: &Invocation, source: &Source) -> Result<Offer, CliError> {
    let Invocation { client, output, .. } = invocation;
    let mut offer = Offer::default();
    let is_waiting = [SourceState::AwaitingApproval, SourceState::Failed].contains(&source.state);
    if !is_waiting || source.running.is_some() || source.settings.url.is_none() {
        return Ok(offer);
    }
    let deployment = client.deployment(&source.project).await?;
    let Some(deployment) = deployment.filter(|it| Path::new(&it.working_dir).is_dir()) else {
        return Ok(offer);
    };
    let stored = client.variables(&source.project).await?;
    offer.stored = stored.into_iter().map(|it| it.name).collect();
    let folder = &deployment.working_dir;
    if let Err(error) = offer.add_variables(&deployment, output) {
        // The project can't be loaded either.
        output.warn(&format!("can't offer to import the variables and files in {folder}: {error}"));
    } else if let Err(error) = offer.add_files(invocation, source, &deployment).await {
        output.warn(&format!("can't look for untracked files in {folder}: {error}"));
    }
    Ok(offer)
}

impl Offer {
    fn add_variables(&mut self, deployment: &Deployment, output: &Output) -> Result<(), CliError> {
        let path = Path::new(&deployment.working_dir).join(".env");
        if !path.is_file() {
            return Ok(());
        }
        let assignments = env_file::read_all(std::slice::from_ref(&path), output)?;
        for (name, value) in assignments.iter().filter_map(|text| text.split_once('=')) {
            if !self.stored.contains(name) {
                self.values.insert(name.to_owned(), Some(value.to_owned()));
            }
        }
        if !self.values.is_empty() {
            let project = &deployment.name;
            let count = counted(self.values.len(), "variable");
            self.findings.push(format!("{} has {count} that {project} lacks", path.display()));
            self.commands.push(format!("fizz env import -p {project} {}", path.display()));
        }
        Ok(())
    }

    async fn add_files(
        &mut self,
        invocation: &Invocation,
        source: &Source,
        deployment: &Deployment,
    ) -> Result<(), CliError> {
        let project = &deployment.name;
        let options = ProjectOptions {
            // A `-` would read the terminal.
            files: deployment.files.iter().filter(|file| *file != "-").cloned().collect(),
            profiles: source.settings.profiles.clone(),
            project_name: Some(project.clone()),
            project_directory: Some(deployment.working_dir.clone()),
            ..ProjectOptions::default()
        };
        let mounts = deployment
            .services
            .iter()
            .filter_map(|it| it.definition["volumes"].as_array())
            .flatten();
        let node_paths =
            mounts.filter_map(|mount| mount["source"].as_str()).map(Path::new).collect();
        let mut files = WorkingTree::load(&options).await?.untracked_files(&node_paths)?;
        files.retain(|name, _| !self.stored.contains(name));
        if files.len() > STORED_FILES_MAX {
            let count = files.len();
            return Err(CliError::Failed(format!(
                "the project uses {count}, but can store only {STORED_FILES_MAX}; commit them, or mount them as data"
            )));
        }
        let mut names = vec![];
        for (name, path) in files {
            match WorkingTree::text_of(&path) {
                Ok(text) => {
                    self.commands.push(format!("fizz env set -p {project} '{name}' < '{}'", path.display()));
                    self.values.insert(name.clone(), Some(text));
                    names.push(name);
                }
                Err(why) => invocation.output.warn(&format!(
                    "can't import {}, which Git does not track: {why}; commit it, or make it a secret",
                    path.display()
                )),
            }
        }
        if !names.is_empty() {
            let count = counted(names.len(), "file");
            self.findings.push(format!(
                "{project} uses {count} that Git does not track: {}",
                names.join(", ")
            ));
        }
        Ok(())
    }
}

/// Warns before the first source of a project that Fizz does not run, if its checkout here has data, as after `down`. The
/// user must confirm that.
pub(super) async fn confirm_new_data(
    invocation: &Invocation,
    project: &str,
    yes: bool,
) -> Result<(), CliError> {
    let Invocation { client, output, globals, .. } = invocation;
    let is_elsewhere = !client.is_local() || globals.project_directory.is_some();
    if is_elsewhere || client.deployment(project).await?.is_some() {
        return Ok(());
    }
    let options = ProjectOptions { project_name: None, ..globals.project_options() };
    // Most sources are added outside of a checkout.
    let Ok(tree) = WorkingTree::load(&options).await else { return Ok(()) };
    let folder = default_folder(project);
    if tree.project.name != project || tree.project.folder == Path::new(&folder) {
        return Ok(());
    }
    let paths: Vec<String> =
        tree.data_paths().iter().map(|path| path.display().to_string()).collect();
    if paths.is_empty() {
        return Ok(());
    }
    output.warn(&format!(
        "{project} will keep its data in {folder}, and will not use {}; to keep that data, first run `fizz up` here, \
         with `--adopt` if Docker Compose runs the project",
        paths.join(", ")
    ));
    data_plan::ask(invocation, "Continue without that data?", yes)
}
