//! Deploys a project: builds the request, shows the plan, asks for confirmation, and prepares the images.
//!
//! The *plan* is the daemon's list of what a deployment would change, from a dry run. Its `overlay` says whether the
//! project's networks span the nodes. To *pin* an image is to replace its name by a digest or an id, so that all nodes
//! run the same image.

use std::{
    io::{self, IsTerminal},
    path::Path,
};

use clap::Args;
use fizz_compose::problem::Problems;
use fizz_model::spec::ServiceSpec;
use fizz_wire::{Deploy, Deployed, Plan, PlanError, PlannedAction, ProblemKind};

use super::{data_plan, pins, plan, plan_reasons, watch::ProjectWatcher};
use crate::{
    client::Route,
    error::{CliError, problem_lines},
    images::{
        credentials,
        image_catalog::ImageCatalog,
        pull::{self, ImageFlags, ImageSources, PullWhen},
    },
    invocation::Invocation,
    projects::{deployments, history, project::Project, replica_counts::parse_scale},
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
    /// Show the plan and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// The options of `up` that `create` does not have.
#[derive(Clone, Debug, Default)]
pub(crate) struct UpOptions {
    /// Do not deploy dependencies.
    pub(crate) no_deps: bool,
    /// Recreate dependencies even if nothing changed.
    pub(crate) always_recreate_deps: bool,
    /// Create the containers, but start none.
    pub(crate) no_start: bool,
    /// How long replaced containers may take to stop.
    pub(crate) timeout_ms: Option<u64>,
    /// Replace anonymous volumes by new ones.
    pub(crate) renew_anon_volumes: bool,
}

/// Loads the project to deploy.
pub(crate) fn load_project(
    invocation: &Invocation,
    services: &[String],
    flags: &DeployFlags,
) -> Result<Project, CliError> {
    let scale = parse_scale(&flags.scale)?;
    Project::load_scaled(&invocation.globals, services, scale, &invocation.output)
}

/// The request for a deployment, without credentials and images, which are added later.
pub(crate) fn deploy_request(
    project: &Project,
    services: &[String],
    flags: &DeployFlags,
    options: &UpOptions,
) -> Result<Deploy, CliError> {
    let scale = parse_scale(&flags.scale)?;
    for name in scale.keys() {
        project.service(name)?;
    }
    Ok(Deploy {
        model: project.model.clone(),
        secrets: project.secrets.clone(),
        working_dir: project.folder.display().to_string(),
        files: project.files.iter().map(|path| path.display().to_string()).collect(),
        services: services.to_vec(),
        no_deps: options.no_deps,
        force_recreate: flags.force_recreate,
        always_recreate_deps: options.always_recreate_deps,
        no_recreate: flags.no_recreate,
        remove_orphans: flags.remove_orphans,
        no_start: options.no_start,
        scale,
        timeout_ms: options.timeout_ms,
        renew_anon_volumes: options.renew_anon_volumes,
        ..Deploy::default()
    })
}

/// The services that a deployment changes.
pub(crate) fn affected_services<'a>(
    project: &'a Project,
    services: &[String],
    no_deps: bool,
) -> Result<Vec<&'a ServiceSpec>, CliError> {
    if no_deps { project.services(services) } else { project.with_dependencies(services) }
}

/// Shows the plan, asks for confirmation if it removes services, prepares the images, and deploys. `None` in a dry run,
/// which only shows the plan.
pub(crate) async fn deploy(
    invocation: &Invocation,
    project: &Project,
    request: Deploy,
    flags: &DeployFlags,
    watch: &mut ProjectWatcher<'_>,
) -> Result<Option<Deployed>, CliError> {
    match prepare(invocation, project, request, flags, watch).await? {
        Some((request, plan)) => submit(invocation, &request, &plan).await.map(Some),
        None => Ok(None),
    }
}

/// Does all of [`deploy`] that changes no container. Returns the complete request and its plan.
pub(crate) async fn prepare(
    invocation: &Invocation,
    project: &Project,
    mut request: Deploy,
    flags: &DeployFlags,
    watch: &mut ProjectWatcher<'_>,
) -> Result<Option<(Deploy, Plan)>, CliError> {
    let affected = affected_services(project, &request.services, request.no_deps)?;
    request.credentials = pull::credentials_for(invocation, &affected).await?;
    credentials::warn_of_expiry(invocation, &request.credentials).await?;
    let local_images = pull::find_images(invocation, &affected).await?;
    request.images = pins::pin_images(&affected, &local_images);
    let catalog = ImageCatalog::read(invocation, &affected).await?;
    catalog.pin_for_plan(&affected, &local_images, &mut request.images);
    request.inactive = deployed_inactive(invocation, project).await?;
    let mut plan_result = plan_with_files(invocation, project, &mut request).await;
    // A daemon of an earlier version rejects `inactive`. Without it, the daemon treats these services as orphans.
    if !request.inactive.is_empty()
        && plan_result.as_ref().is_err_and(|error| error.is_kind(&ProblemKind::Body))
    {
        request.inactive.clear();
        if std::mem::take(&mut request.remove_orphans) {
            invocation.output.warn(
                "the daemon is too old to tell orphans from services with inactive profiles; orphans are kept",
            );
        }
        plan_result = plan_with_files(invocation, project, &mut request).await;
    }
    let mut plan = plan_result?;
    let has_build = |name: &str| project.service(name).is_ok_and(|service| service.has_build);
    plan_reasons::forget_images(&mut plan, |name| flags.build && has_build(name));
    note_other_folder(invocation, &request, &plan).await?;
    let ignored =
        if plan.overlay { &project.ignored_with_overlay } else { &project.ignored_without_overlay };
    note_ignored(invocation, ignored)?;
    note_ignored(invocation, &project.locate_warnings(&plan.warnings))?;
    check_plan(invocation, project, &plan, flags)?;
    if !confirm_plan(invocation, &plan, flags)? {
        return Ok(None);
    }
    let image_flags = ImageFlags {
        pull: flags.pull,
        build: flags.build,
        no_build: flags.no_build,
        quiet_pull: flags.quiet_pull,
    };
    let sources = ImageSources { credentials: &request.credentials, catalog: &catalog };
    request.images =
        pull::prepare(invocation, project, &affected, &image_flags, sources, &watch.display)
            .await?;
    request.if_version = Some(plan.version);
    Ok(Some((request, plan)))
}

/// Deploys a prepared request.
pub(crate) async fn submit(
    invocation: &Invocation,
    request: &Deploy,
    plan: &Plan,
) -> Result<Deployed, CliError> {
    let deployed = invocation.client.post(&Route::new(&["deployments"]), request).await;
    let deployed: Deployed = explain_conflict(invocation, &plan.project, plan, deployed).await?;
    note_differences(invocation, plan, &deployed.plan);
    Ok(deployed)
}

/// The deployed services whose profiles are now inactive.
async fn deployed_inactive(
    invocation: &Invocation,
    project: &Project,
) -> Result<Vec<String>, CliError> {
    if project.inactive.is_empty() {
        return Ok(Vec::new());
    }
    let route = Route::new(&["deployments", &project.name]);
    let deployment = deployments::get_optional(&invocation.client, &route).await?;
    let names = deployment
        .into_iter()
        .flat_map(|deployment| deployment.services)
        .map(|service| service.name);
    Ok(names.filter(|name| project.inactive.contains(name)).collect())
}

/// Fails if a plan has errors, so that nothing is created of a project that could not run.
pub(crate) fn check_errors(project: &Project, errors: &[PlanError]) -> Result<(), CliError> {
    let problems = project.locate_errors(errors);
    if problems.has_errors() { Err(CliError::Compose(Box::new(problems))) } else { Ok(()) }
}

/// Fails if the plan has errors. A dry run prints the plan first, and also fails if a service cannot be placed: `up`
/// would deploy that service, wait for it, and fail.
fn check_plan(
    invocation: &Invocation,
    project: &Project,
    plan: &Plan,
    flags: &DeployFlags,
) -> Result<(), CliError> {
    if !flags.dry_run {
        return check_errors(project, &plan.errors);
    }
    let errors: Vec<PlanError> = plan.errors.iter().chain(&plan.unplaced).cloned().collect();
    if !errors.is_empty() {
        invocation.output.line(&plan::text(plan, invocation.output.colour))?;
    }
    check_errors(project, &errors)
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
    let route = Route::new(&["deployments", &plan.project]);
    let deployment = deployments::get_optional(&invocation.client, &route).await?;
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
    let is_from_other_folder = |file: &&String| {
        let path = Path::new(file.as_str());
        path.is_absolute()
            && !path.starts_with(&request.working_dir)
            && !request.files.contains(file)
    };
    let origin = if !folder.is_empty() && folder != request.working_dir {
        match services.is_empty() {
            true => format!("was deployed from {folder}, and this directory replaces it"),
            false => format!("was deployed from {folder}, and {services} came from there"),
        }
    } else {
        let file = files.iter().find(is_from_other_folder).filter(|_| !services.is_empty())?;
        format!("was also deployed from {file}, and {services} may have come from there")
    };
    Some(format!(
        "project {} {origin}; if that is a different project, give this one another name with -p or `name:` in \
         its Compose file",
        plan.project
    ))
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

/// Plans a deployment. If the project's networks span several nodes, the content of its small files is added to the
/// request.
pub(crate) async fn plan_with_files(
    invocation: &Invocation,
    project: &Project,
    request: &mut Deploy,
) -> Result<Plan, CliError> {
    let plan = request_plan(invocation, request).await?;
    if !plan.overlay {
        return Ok(plan);
    }
    match project.project_files.attach_to(&project.model, &project.folder)? {
        Some(model) => {
            request.model = model;
            request_plan(invocation, request).await
        }
        None => Ok(plan),
    }
}

async fn request_plan(invocation: &Invocation, request: &Deploy) -> Result<Plan, CliError> {
    let request = Deploy { dry_run: true, ..request.clone() };
    let result = invocation.client.post(&Route::new(&["deployments"]), &request).await;
    result.map(|plan| plan::relative_to_client(&invocation.client, plan))
}

/// Prints the plan, and returns whether to deploy it. The user must confirm the removal of services.
fn confirm_plan(
    invocation: &Invocation,
    plan: &Plan,
    flags: &DeployFlags,
) -> Result<bool, CliError> {
    let output = &invocation.output;
    if flags.dry_run {
        output.line(&plan::text(plan, output.colour))?;
        return Ok(false);
    }
    plan::note(output, plan);
    data_plan::confirm(invocation, &plan.data, flags.yes)?;
    let removed = plan::removed_services(plan);
    if removed.is_empty() || flags.yes || !io::stdin().is_terminal() {
        return Ok(true);
    }
    let question = format!("Remove {}, including all containers?", removed.join(", "));
    match output.confirm(&question)? {
        true => Ok(true),
        false => Err(CliError::Failed("nothing was changed".into())),
    }
}

/// Prints how the result differs from the plan, as the images that were built or pulled since may be new.
fn note_differences(invocation: &Invocation, planned: &Plan, deployed: &Plan) {
    for text in differences(planned, deployed) {
        invocation.output.note(&text);
    }
}

fn differences(planned: &Plan, deployed: &Plan) -> Vec<String> {
    let action = |name: &str| {
        planned.services.iter().find(|plan| plan.service == name).map(|plan| &plan.action)
    };
    let different = deployed.services.iter().filter(|plan| {
        action(&plan.service) != Some(&plan.action) && plan.action != PlannedAction::Keep
    });
    let warnings = deployed.services.iter().filter_map(|plan| {
        let mut known = planned.services.iter().filter(|known| known.rolled_back.is_some());
        let is_new = !known.any(|known| known.service == plan.service);
        let warning = plan_reasons::rollback_warning(plan).filter(|_| is_new)?;
        Some(format!("  ! service {}: {warning}", plan.service))
    });
    different
        .map(|plan| match plan.action == PlannedAction::Replace {
            true => format!("  ~ service {}: replaced, its image changed", plan.service),
            false => format!("  ~ service {}: {}", plan.service, plan.action),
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
