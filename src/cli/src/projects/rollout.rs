//! `fizz rollout`, `fizz rollback` and `fizz watch`: rollouts in progress, and earlier versions of projects.

use clap::{Args, Subcommand};
use fizz_client::wait::{
    pending_reasons,
    readiness::{self, ServiceFilter},
    rollouts::{RolloutWait, replicas_text},
};
use fizz_wire::{
    Container, Deployed, Plan, PlannedAction, Revision, Rollback, RolloutAction, RolloutStage,
    RolloutVerb, Service, ServiceIntent,
};

use super::{
    deployments,
    force::{self, Force},
    target::Target,
};
use crate::{
    containers,
    deployment::{data_plan, deploy, plan, progress, watch::ProjectWatcher},
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing, table::columns},
};

/// `fizz rollout`.
#[derive(Debug, Subcommand)]
pub(crate) enum RolloutCommand {
    /// Show the progress of rollouts
    Status(StatusArgs),
    /// Pause a rollout
    Pause(ServicesArgs),
    /// Resume a paused rollout
    Resume(ServicesArgs),
    /// Promote the canaries and update the remaining replicas
    Promote(ServicesArgs),
    /// Abort a rollout and roll back to the previous version
    Abort(ServicesArgs),
    /// Let the waiting changes of groups continue without their missing members
    Force(ServicesArgs),
}

/// `fizz rollout status`.
#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    /// Services; all by default
    pub(crate) services: Vec<String>,
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz rollout pause`, `resume`, `promote`, `abort` and `force`.
#[derive(Args, Debug)]
pub(crate) struct ServicesArgs {
    /// Services; all by default
    pub(crate) services: Vec<String>,
}

/// `fizz rollback`.
#[derive(Args, Debug)]
pub(crate) struct RollbackArgs {
    /// A project, or a service of the current project (see -p); by default the current project
    #[arg(value_name = "PROJECT|SERVICE")]
    pub(crate) target: Option<String>,
    /// A version from `fizz history` [default: the latest one that differs from the current one]
    #[arg(value_parser = parse_version)]
    pub(crate) version: Option<Version>,
    /// Also return the data to its snapshot from the end of that version (x-fizz.update.snapshot)
    #[arg(long)]
    pub(crate) with_data: bool,
    /// Run the migrations and jobs of that version again, on the present data
    #[arg(long)]
    pub(crate) run_migrations: bool,
    /// Don't run the migrations of that version, which is the default
    #[arg(long, conflicts_with = "run_migrations")]
    pub(crate) skip_migrations: bool,
    /// Don't wait for the rollout to finish
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Do not ask for confirmation of changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) force: Force,
}

/// `fizz watch`.
#[derive(Args, Debug)]
pub(crate) struct WatchArgs {
    /// The project; by default the one in the current directory
    pub(crate) project: Option<String>,
}

/// A version of a project. Two versions may have the same number; then
/// the beginning of the content's hash distinguishes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    number: u64,
    content: Option<String>,
}

/// Parses a version like `3` or `3.1a2b`.
fn parse_version(text: &str) -> Result<Version, String> {
    let (number, content) = match text.split_once('.') {
        Some((number, content)) => (number, Some(content)),
        None => (text, None),
    };
    let invalid = || format!("invalid version `{text}`: use 3 or 3.1a2b, as in `fizz history`");
    let number = number.parse().map_err(|_| invalid())?;
    if content.is_some_and(|content| !is_hash(content)) {
        return Err(invalid());
    }
    Ok(Version { number, content: content.map(str::to_lowercase) })
}

fn is_hash(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// `fizz rollout`.
pub(crate) async fn rollout(
    invocation: &Invocation,
    command: RolloutCommand,
) -> Result<(), CliError> {
    match command {
        RolloutCommand::Status(args) => status(invocation, &args).await,
        RolloutCommand::Pause(args) => control(invocation, RolloutVerb::Pause, args).await,
        RolloutCommand::Resume(args) => control(invocation, RolloutVerb::Resume, args).await,
        RolloutCommand::Promote(args) => control(invocation, RolloutVerb::Promote, args).await,
        RolloutCommand::Abort(args) => control(invocation, RolloutVerb::Abort, args).await,
        RolloutCommand::Force(args) => force_groups(invocation, &args).await,
    }
}

async fn status(invocation: &Invocation, args: &StatusArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let services = read_services(invocation, &project, &args.services).await?;
    match args.listing.format {
        ListFormat::Json => invocation.output.json(&services),
        ListFormat::Table => {
            let containers = containers::list(&invocation.client, &project, true).await?;
            invocation.output.line(&status_table(&services, &containers))
        }
    }
}

/// Reads the named services of a project, or all.
async fn read_services(
    invocation: &Invocation,
    project: &str,
    names: &[String],
) -> Result<Vec<Service>, CliError> {
    let mut services =
        deployments::get_with_services(&invocation.client, project, names).await?.services;
    services.retain(|service| names.is_empty() || names.contains(&service.name));
    Ok(services)
}

fn status_table(services: &[Service], containers: &[Container]) -> String {
    let rows = services.iter().map(|service| {
        let failure = service.failed.as_ref().map(|change| change.why.clone());
        let reason =
            service.stuck.clone().or(failure).unwrap_or_else(|| {
                pending_reasons::container_reasons(service, containers).join(", ")
            });
        [
            service.name.clone(),
            stage(service).to_owned(),
            replicas_text(service),
            progress::nodes_text(service),
            reason,
        ]
    });
    columns(["SERVICE", "STAGE", "REPLICAS", "NODES", "WHY"], rows)
}

/// The stage of a service's rollout, or its desired state (`intent`) if that is stopped or removed.
fn stage(service: &Service) -> &str {
    if service.intent != ServiceIntent::Run {
        return service.intent.as_str();
    }
    let was_rolled_back = service.stage == RolloutStage::Done && service.failed.is_some();
    if was_rolled_back { "rolled back" } else { service.stage.as_str() }
}

/// Pauses, resumes, promotes or aborts rollouts.
async fn control(
    invocation: &Invocation,
    action: RolloutVerb,
    args: ServicesArgs,
) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let request = RolloutAction { action: action.clone(), services: args.services.clone() };
    if invocation.perform(invocation.client.act_on_rollouts(&project, &request)).await?.is_none() {
        return Ok(());
    }
    let services = read_services(invocation, &project, &args.services).await?;
    for service in services.iter().filter(|service| service.stage != RolloutStage::Done) {
        let (status, _) = progress::status(service);
        invocation.output.note(&format!("Service {}: {status}", service.name));
    }
    if action != RolloutVerb::Pause {
        invocation.output.note(&format!("Follow the progress with `fizz watch {project}`."));
    }
    Ok(())
}

/// `fizz rollout force`.
async fn force_groups(invocation: &Invocation, args: &ServicesArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    if !read_services(invocation, &project, &args.services).await?.iter().any(force::is_in_group) {
        return Err(CliError::Failed(
            "none of these services is in a group (x-fizz.group), so none waits for a missing member".into(),
        ));
    }
    force::force(invocation, &project, &args.services).await?;
    if !invocation.is_dry_run() {
        invocation.output.note(&format!("Follow the progress with `fizz watch {project}`."));
    }
    Ok(())
}

/// `fizz rollback`.
pub(crate) async fn rollback(invocation: &Invocation, args: RollbackArgs) -> Result<(), CliError> {
    let target = Target::find(invocation, args.target.as_deref()).await?;
    let project = target.project.as_str();
    let client = &invocation.client;
    let mut request = Rollback::default();
    request.service.clone_from(&target.service);
    request.version = args.version.as_ref().map(|version| version.number);
    request.content = args.version.and_then(|version| version.content);
    request.with_data = args.with_data;
    request.run_migrations = args.run_migrations;
    request.skip_migrations = args.skip_migrations;
    let options = PlanOptions { detach: args.detach, yes: args.yes, force: args.force };
    let apply = async |version| {
        let mut request = request.clone();
        request.if_version = Some(version);
        invocation.client_with_answer().roll_back(project, &request).await
    };
    plan_and_apply(invocation, project, client.plan_rollback(project, &request), apply, options)
        .await?;
    if !invocation.is_dry_run() && !args.detach {
        let versions = client.revisions(project).await?;
        if let Some(Revision { name, warning: Some(warning), .. }) = versions.first() {
            let warning = warning.replace(char::is_control, " ");
            invocation.output.warn(&format!("version {name}: {warning}"));
        }
        if let Some(text) = versions.first().and_then(restored_version) {
            invocation.output.note(&text);
        }
    }
    Ok(())
}

/// What a version has restored, if it is a rollback.
fn restored_version(revision: &Revision) -> Option<String> {
    let commit = revision.commit.as_ref().map(|it| format!(", with commit {:.7}", it.id));
    let (name, target) = (&revision.name, revision.returns_to?);
    Some(format!("Version {name} has restored version {target}{}.", commit.unwrap_or_default()))
}

/// The options of commands that show a plan before they apply it.
#[derive(Clone, Copy)]
pub(crate) struct PlanOptions {
    /// Do not wait for the end of the rollout.
    pub(crate) detach: bool,
    /// Do not ask for confirmation of changes to data.
    pub(crate) yes: bool,
    /// Whether missing members of groups are waited for.
    pub(crate) force: Force,
}

/// Shows the plan of a request, applies it and waits until it is complete, as far as the options allow. `apply` gets
/// the project's version on which the plan is based.
pub(crate) async fn plan_and_apply(
    invocation: &Invocation,
    project: &str,
    plan: impl Future<Output = Result<Plan, CliError>>,
    apply: impl AsyncFnOnce(u64) -> Result<Deployed, CliError>,
    options: PlanOptions,
) -> Result<(), CliError> {
    let before = deployments::get(&invocation.client, project).await?.services;
    let plan = fizz_client::deploy::relative_to_client(&invocation.client, plan.await?);
    let output = &invocation.output;
    for warning in &plan.warnings {
        output.warn(&format!("{}: {}", warning.path.join("."), warning.message));
    }
    if invocation.is_dry_run() {
        return output.line(&plan::text(&plan, output.colour));
    }
    plan::note(output, &plan, &[]);
    data_plan::confirm(invocation, &plan.data, options.yes)?;
    let watch = ProjectWatcher::begin(invocation, project).await?;
    let result = apply(plan.version).await;
    let deployed = deploy::explain_conflict(invocation, project, &plan, result).await?;
    options.force.apply(invocation, project, &[]).await?;
    if options.detach {
        output.note(&format!("Follow the progress with `fizz watch {project}`."));
        return Ok(());
    }
    wait_for_plan(watch, RolloutWait::from(&before), &deployed.plan, deployed.event).await
}

/// Waits until all changes of a plan are complete. `event` is the id of the last event before them.
pub(crate) async fn wait_for_plan(
    mut watch: ProjectWatcher<'_>,
    mut rollout_wait: RolloutWait,
    plan: &Plan,
    event: u64,
) -> Result<(), CliError> {
    rollout_wait.expect_changes(plan);
    rollout_wait.until_complete = true;
    // A service that the plan keeps may have an older problem. Without any change, the empty filter selects all services.
    let changed = plan.services.iter().filter(|plan| plan.action != PlannedAction::Keep);
    let filter: ServiceFilter = changed.map(|plan| plan.service.clone()).collect();
    watch.filter.clone_from(&filter);
    watch.set_continues_after_interrupt();
    watch
        .wait_until(event, None, |snapshot| {
            rollout_wait.check(snapshot, &filter, readiness::ready_and_stable)
        })
        .await
        .map(|_| ())
}

/// `fizz watch`.
pub(crate) async fn watch(invocation: &Invocation, args: WatchArgs) -> Result<(), CliError> {
    let project = match args.project {
        Some(project) => project,
        None => invocation.project_name()?,
    };
    let before = deployments::get(&invocation.client, &project).await?.services;
    let mut rollout_wait = RolloutWait::from(&before);
    rollout_wait.until_complete = true;
    let mut watch = ProjectWatcher::begin(invocation, &project).await?;
    watch.set_continues_after_interrupt();
    let filter = ServiceFilter::new();
    let snapshot = watch
        .wait_from_now_until(|snapshot| {
            rollout_wait.check(snapshot, &filter, readiness::ready_and_stable)
        })
        .await?;
    for hint in progress::canary_hints(&snapshot, &filter) {
        invocation.output.note(&hint);
    }
    invocation.output.note(&format!("Project {project} has no changes in progress."));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{containers::tests::container, deployment::tests::service};
    use serde_json::json;

    #[test]
    fn a_version_has_a_number_and_optionally_the_beginning_of_its_hash() {
        let parsed = |number, content: Option<&str>| {
            Ok(Version { number, content: content.map(str::to_owned) })
        };
        assert_eq!(parse_version("3"), parsed(3, None));
        assert_eq!(parse_version("3.AB12"), parsed(3, Some("ab12")));
        for invalid in ["", "v3", "3.", "3.xyz", ".ab", "-1"] {
            assert!(parse_version(invalid).unwrap_err().contains("fizz history"), "{invalid}");
        }
    }

    #[test]
    fn the_status_has_the_stage_of_each_rollout_and_why_it_stopped() {
        let nodes = json!([
            {"node": "a", "name": "one", "containers": 2},
            {"node": "b", "name": "two", "containers": 1},
        ]);
        let failed_change = json!({"revision": "r2", "why": "shop-app-1: no"});
        let services = [
            service("app", json!({"stage": "done", "updated": 1, "failed": failed_change})),
            service("db", json!({"stage": "going", "intent": "stop"})),
            service(
                "web",
                json!({"stage": "paused", "replicas": 3, "updated": 1, "failing": 1,
                "previous": "r0", "nodes": nodes, "stuck": "its update is paused"}),
            ),
        ];
        let containers = [container("db", 1, "running", json!({"doing": "stopping"}))];
        let expected = "\
SERVICE   STAGE         REPLICAS                 NODES          WHY
app       rolled back   1/1 updated                             shop-app-1: no
db        stop          0/1 up                                  shop-db-1 (stopping)
web       paused        1/3 updated, 1 failing   one (2), two   its update is paused";
        assert_eq!(status_table(&services, &containers), expected);
    }
}
