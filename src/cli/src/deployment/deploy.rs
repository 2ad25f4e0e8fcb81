//! Deploys a project with the client library: shows the plan and the progress of images, and asks for confirmation.

use std::{
    io::{self, IsTerminal},
    path::Path,
};

use clap::Args;
use fizz_client::{
    DeployOptions, PlannedDeployment, Project, error::problem_lines, images::pull::ImageOptions,
};
use fizz_compose::problem::Problems;
use fizz_wire::{Deploy, Deployed, Plan, PlanError, PlannedAction, ProblemKind};

use super::{data_plan, plan, plan_reasons};
use crate::{
    error::CliError,
    images::{
        image_progress::{self, Quiet},
        pull::PullWhen,
    },
    invocation::Invocation,
    output::progress_display::ProgressDisplay,
    projects::{history, other_folder::refuse_other_folder, replica_counts::parse_scale},
};

/// Options of `up` and `create`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct DeployFlags {
    /// Build images before starting containers
    #[arg(long)]
    pub(crate) build: bool,
    /// Don't build images, even if the pull policy says to
    #[arg(long, conflicts_with = "build")]
    pub(crate) no_build: bool,
    /// Pull image before running
    #[arg(long, value_name = "POLICY")]
    pub(crate) pull: Option<PullWhen>,
    /// Pull without printing progress information
    #[arg(long)]
    pub(crate) quiet_pull: bool,
    /// Suppress the build output
    #[arg(long)]
    pub(crate) quiet_build: bool,
    /// Recreate containers even if their configuration and image haven't changed
    #[arg(long)]
    pub(crate) force_recreate: bool,
    /// If containers already exist, don't recreate them
    #[arg(long, conflicts_with = "force_recreate")]
    pub(crate) no_recreate: bool,
    /// Remove containers for services not defined in the Compose file
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// Scale SERVICE to NUM instances
    #[arg(long, value_name = "SERVICE=NUM")]
    pub(crate) scale: Vec<String>,
    /// Assume "yes" as answer to all prompts
    #[arg(short, long)]
    pub(crate) yes: bool,
}

impl DeployFlags {
    /// Loads the project to deploy.
    pub(crate) fn load_project(
        &self,
        invocation: &Invocation,
        services: &[String],
    ) -> Result<Project, CliError> {
        invocation.load_scaled_project(services, parse_scale(&self.scale)?)
    }

    /// Which progress of images is hidden.
    fn quiet(&self) -> Quiet {
        Quiet { transfers: self.quiet_pull, builds: self.quiet_build }
    }

    /// The options for a deployment of these services.
    pub(crate) fn options(
        &self,
        project: &Project,
        services: &[String],
    ) -> Result<DeployOptions, CliError> {
        let scale = parse_scale(&self.scale)?;
        for name in scale.keys() {
            project.service(name)?;
        }
        Ok(DeployOptions {
            services: services.to_vec(),
            force_recreate: self.force_recreate,
            no_recreate: self.no_recreate,
            remove_orphans: self.remove_orphans,
            scale,
            images: ImageOptions {
                pull: self.pull.map(Into::into),
                build: self.build,
                no_build: self.no_build,
            },
            ..DeployOptions::default()
        })
    }
}

/// Shows the plan, asks for confirmation if it removes services, and deploys. `None` in a dry run, which only shows the
/// plan.
pub(crate) async fn deploy(
    invocation: &Invocation,
    project: &Project,
    options: &DeployOptions,
    flags: &DeployFlags,
    display: &ProgressDisplay,
) -> Result<Option<Deployed>, CliError> {
    let Some(planned) = confirmed_plan(invocation, project, options, flags).await? else {
        return Ok(None);
    };
    let plan = planned.plan.clone();
    let on_event = image_progress::show(display, invocation.output, flags.quiet());
    let result = fizz_client::deploy(&invocation.client_with_answer(), planned, &on_event).await;
    display.finish();
    report(invocation, &plan, result).await.map(Some)
}

/// Does all of [`deploy`] that changes no container. Returns the complete request and its plan.
pub(crate) async fn prepare(
    invocation: &Invocation,
    project: &Project,
    options: &DeployOptions,
    flags: &DeployFlags,
    display: &ProgressDisplay,
) -> Result<Option<(Deploy, Plan)>, CliError> {
    let Some(planned) = confirmed_plan(invocation, project, options, flags).await? else {
        return Ok(None);
    };
    let plan = planned.plan.clone();
    let on_event = image_progress::show(display, invocation.output, flags.quiet());
    let request = fizz_client::deploy::prepare(&invocation.client, planned, &on_event).await?;
    display.finish();
    Ok(Some((request, plan)))
}

/// Plans a deployment, prints the plan with its warnings, and asks for confirmation. `None` in a dry run.
async fn confirmed_plan<'a>(
    invocation: &Invocation,
    project: &'a Project,
    options: &DeployOptions,
    flags: &DeployFlags,
) -> Result<Option<PlannedDeployment<'a>>, CliError> {
    if project.is_unnamed {
        refuse_other_folder(invocation, &project.name, &project.folder).await?;
    }
    let planned = fizz_client::plan(&invocation.client, project, options).await?;
    let plan = &planned.plan;
    note_other_folder(invocation, &planned.request, plan).await?;
    note_ignored(invocation, planned.ignored_keys())?;
    note_ignored(invocation, &project.locate_warnings(&plan.warnings))?;
    check_plan(invocation, project, plan)?;
    Ok(confirm_plan(invocation, plan, planned.services_to_build(), flags)?.then_some(planned))
}

/// Returns the result of a deployment, and prints how it differs from the plan.
pub(crate) async fn report(
    invocation: &Invocation,
    plan: &Plan,
    result: Result<Deployed, CliError>,
) -> Result<Deployed, CliError> {
    let deployed = explain_conflict(invocation, &plan.project, plan, result).await?;
    for text in &differences(plan, &deployed.plan) {
        invocation.output.note(text);
    }
    Ok(deployed)
}

/// Fails if the plan has errors. A dry run prints the plan first, and also fails if a service cannot be placed: `up`
/// would deploy that service, wait for it, and fail.
fn check_plan(invocation: &Invocation, project: &Project, plan: &Plan) -> Result<(), CliError> {
    if !invocation.is_dry_run() {
        return project.check_errors(&plan.errors);
    }
    let errors: Vec<PlanError> = plan.errors.iter().chain(&plan.unplaced).cloned().collect();
    if !errors.is_empty() {
        invocation.output.line(&plan::text(plan, invocation.output.colour))?;
    }
    project.check_errors(&errors)
}

/// Warns if the project was deployed from another folder. Two folders of the same name may share a project by mistake.
async fn note_other_folder(
    invocation: &Invocation,
    request: &Deploy,
    plan: &Plan,
) -> Result<(), CliError> {
    if plan.version == 0 {
        return Ok(());
    }
    let deployment = invocation.client.deployment(&plan.project).await?;
    let warning = deployment.and_then(|deployment| {
        other_folder_warning(&deployment.working_dir, &deployment.files, request, plan)
    });
    if let Some(warning) = warning {
        invocation.output.warn(&warning);
    }
    Ok(())
}

/// The warning for a project that is deployed from `folder` and `files`, if the request comes from elsewhere. `files`
/// still has the files of an earlier folder while its services remain as orphans.
fn other_folder_warning(
    folder: &str,
    files: &[String],
    request: &Deploy,
    plan: &Plan,
) -> Option<String> {
    let mut services: Vec<&str> = plan.orphans.iter().map(String::as_str).collect();
    services.extend(plan::removed_services(plan));
    let services = services.join(", ");
    let origin = if !folder.is_empty() && folder != request.working_dir {
        if services.is_empty() {
            format!("was deployed from {folder}, and this directory replaces it")
        } else {
            format!("was deployed from {folder}, and {services} came from there")
        }
    } else if services.is_empty() {
        return None;
    } else {
        let file = files.iter().find(|file| is_from_other_folder(file, request))?;
        format!("was also deployed from {file}, and {services} may have come from there")
    };
    Some(format!(
        "project {} {origin}; if that is a different project, give this one another name with -p or `name:` in \
         its Compose file",
        plan.project
    ))
}

fn is_from_other_folder(file: &String, request: &Deploy) -> bool {
    let path = Path::new(file.as_str());
    path.is_absolute() && !path.starts_with(&request.working_dir) && !request.files.contains(file)
}

/// Prints which keys of a project are ignored.
fn note_ignored(invocation: &Invocation, ignored: &Problems) -> Result<(), CliError> {
    if ignored.has_errors() {
        return Err(CliError::Compose(Box::new(ignored.clone())));
    }
    let lines = problem_lines(ignored);
    if !lines.is_empty() {
        invocation.output.note(&lines);
    }
    Ok(())
}

/// Returns the result of a deployment. If it failed because the project had changed since the plan (`VersionConflict`),
/// prints those changes.
pub(crate) async fn explain_conflict(
    invocation: &Invocation,
    project: &str,
    plan: &Plan,
    result: Result<Deployed, CliError>,
) -> Result<Deployed, CliError> {
    if result.as_ref().is_err_and(|error| error.is_kind(&ProblemKind::VersionConflict)) {
        note_conflict(invocation, project, plan.version).await;
    }
    result
}

/// Prints the changes of a project since a version.
async fn note_conflict(invocation: &Invocation, project: &str, version: u64) {
    let output = &invocation.output;
    // The error for the conflict is printed in any case.
    let lines = history::changes_since(invocation, project, version).await.unwrap_or_default();
    if !lines.is_empty() {
        output.note(&format!("Project {project} has changed since:\n{}", lines.join("\n")));
    }
}

/// Prints the plan, and returns whether to deploy it. The user must confirm the removal of services.
fn confirm_plan(
    invocation: &Invocation,
    plan: &Plan,
    to_build: &[String],
    flags: &DeployFlags,
) -> Result<bool, CliError> {
    let output = &invocation.output;
    if invocation.is_dry_run() {
        output.line(&plan::text_with_builds(plan, to_build, output.colour))?;
        return Ok(false);
    }
    plan::note(output, plan, to_build);
    data_plan::confirm(invocation, &plan.data, flags.yes)?;
    let removed = plan::removed_services(plan);
    if removed.is_empty() || flags.yes || !io::stdin().is_terminal() {
        return Ok(true);
    }
    let question = format!("Remove {}, including all containers?", removed.join(", "));
    if output.confirm(&question)? {
        Ok(true)
    } else {
        Err(CliError::Failed("nothing was changed".into()))
    }
}

fn differences(planned: &Plan, deployed: &Plan) -> Vec<String> {
    let different = deployed.services.iter().filter(|plan| {
        let known = planned.services.iter().find(|known| known.service == plan.service);
        known.map(|known| &known.action) != Some(&plan.action) && plan.action != PlannedAction::Keep
    });
    let warnings = deployed.services.iter().filter_map(|plan| {
        let mut known = planned.services.iter().filter(|known| known.rolled_back.is_some());
        if known.any(|known| known.service == plan.service) {
            return None;
        }
        let warning = plan_reasons::rollback_warning(plan)?;
        Some(format!("  ! service {}: {warning}", plan.service))
    });
    different
        .map(|plan| {
            if plan.action == PlannedAction::Replace {
                format!("  ~ service {}: replaced, its image changed", plan.service)
            } else {
                format!("  ~ service {}: {}", plan.service, plan.action)
            }
        })
        .chain(warnings)
        .collect()
}

#[cfg(test)]
mod tests {
    use fizz_wire::ServicePlan;

    use super::*;

    #[test]
    fn only_actions_that_differ_from_the_plan_are_printed() {
        let service = |name: &str, action: &str| ServicePlan {
            service: name.into(),
            action: action.into(),
            ..ServicePlan::default()
        };
        let planned = Plan {
            services: vec![service("a", "keep"), service("b", "create"), service("c", "replace")],
            ..Plan::default()
        };
        let deployed = Plan {
            services: vec![service("a", "replace"), service("b", "create"), service("c", "keep")],
            ..Plan::default()
        };
        assert_eq!(
            differences(&planned, &deployed),
            ["  ~ service a: replaced, its image changed"]
        );
    }

    #[test]
    fn a_project_from_another_folder_gets_a_warning() {
        let files = ["/b/shop/compose.yaml".to_owned(), "/a/shop/compose.yaml".to_owned()];
        let request = Deploy {
            working_dir: "/b/shop".into(),
            files: files[..1].to_vec(),
            ..Deploy::default()
        };
        let plan = Plan { project: "shop".into(), ..Plan::default() };
        let with_orphan = Plan { orphans: vec!["db".into()], ..plan.clone() };
        for (folder, files, plan, expected) in [
            ("/a/shop", &files[1..], &plan, Some("was deployed from /a/shop, and this directory")),
            ("/a/shop", &files[1..], &with_orphan, Some("from /a/shop, and db came from there")),
            ("/b/shop", &files[..], &with_orphan, Some("from /a/shop/compose.yaml, and db may")),
            ("/b/shop", &files[..], &plan, None),
            ("/b/shop", &files[..1], &with_orphan, None),
            ("", &files[..0], &plan, None),
        ] {
            let warning = other_folder_warning(folder, files, &request, plan);
            assert_eq!(warning.is_some(), expected.is_some(), "{warning:?}");
            let warning = warning.unwrap_or_default();
            assert!(warning.contains(expected.unwrap_or_default()), "{warning}");
        }
    }
}
