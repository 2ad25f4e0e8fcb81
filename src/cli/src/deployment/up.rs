//! `fizz up` and `fizz create`: deploy a project, and wait until its containers run or exist.

use std::{collections::BTreeSet, time::Duration};

use clap::Args;
use fizz_client::{
    DeployOptions, Project,
    deploy::submit,
    wait::{
        readiness::{self, ServiceFilter, Snapshot},
        rollouts::RolloutWait,
    },
};
use fizz_wire::Deployed;

use super::{
    adopt::Adoption,
    backup_targets,
    deploy::{self, DeployFlags},
    engine_warnings,
    foreground::{self, Foreground},
    image_volumes, progress,
    watch::ProjectWatcher,
};
use crate::{
    error::CliError, invocation::Invocation, networking::ingress, output::format::now,
    projects::force::Force,
};

const FORCE_HELP: &str = "Don't wait for missing members of groups (x-fizz.group), and deploy even if most nodes are dead";

/// `fizz up`.
#[derive(Args, Debug)]
#[command(mut_arg("force", |arg| arg.help(FORCE_HELP)))]
pub(crate) struct UpArgs {
    /// Services; all by default
    pub(crate) services: Vec<String>,
    /// Detached mode: Run containers in the background
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Options that `create` has too.
    #[command(flatten)]
    pub(crate) flags: DeployFlags,
    /// Replace the project's Docker Compose containers on this node, keeping all their data. Implies --wait
    #[arg(long, conflicts_with_all = [
        "services", "no_deps", "no_start", "renew_anon_volumes", "abort_on_container_exit",
        "abort_on_container_failure", "exit_code_from",
    ])]
    pub(crate) adopt: bool,
    /// Don't start linked services
    #[arg(long)]
    pub(crate) no_deps: bool,
    #[command(flatten)]
    pub(crate) force: Force,
    /// Recreate dependent containers. Incompatible with --no-recreate
    #[arg(long, conflicts_with = "no_recreate")]
    pub(crate) always_recreate_deps: bool,
    /// Don't start the services after creating them
    #[arg(long)]
    pub(crate) no_start: bool,
    /// Use this timeout in seconds for container shutdown
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// Recreate anonymous volumes instead of retrieving data from the previous containers
    #[arg(short = 'V', long)]
    pub(crate) renew_anon_volumes: bool,
    /// Wait until services are running or healthy, and jobs have completed. Implies detached mode
    #[arg(long)]
    pub(crate) wait: bool,
    /// Maximum duration in seconds to wait for the project to be running|healthy
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait_timeout: Option<u64>,
    /// Stops all containers if any container was stopped. Incompatible with -d
    #[arg(long, conflicts_with_all = ["detach", "wait"])]
    pub(crate) abort_on_container_exit: bool,
    /// Stops all containers if any container exited with failure. Incompatible with -d
    #[arg(long, conflicts_with_all = ["detach", "wait", "abort_on_container_exit"])]
    pub(crate) abort_on_container_failure: bool,
    /// Return the exit code of the selected service container. Implies --abort-on-container-exit
    #[arg(long, value_name = "SERVICE", conflicts_with_all = ["detach", "wait"])]
    pub(crate) exit_code_from: Option<String>,
    /// Restrict attaching to the specified services
    #[arg(long, value_name = "SERVICE")]
    pub(crate) attach: Vec<String>,
    /// Also attach to the services that the named ones depend on
    #[arg(long, conflicts_with = "attach")]
    pub(crate) attach_dependencies: bool,
    /// There is no interactive menu
    #[arg(long, hide = true, require_equals = true, value_parser = ["false"])]
    pub(crate) menu: Option<String>,
    /// Do not attach (stream logs) to the specified services
    #[arg(long, value_name = "SERVICE")]
    pub(crate) no_attach: Vec<String>,
    /// Don't print prefix in logs
    #[arg(long)]
    pub(crate) no_log_prefix: bool,
    /// Produce monochrome output
    #[arg(long)]
    pub(crate) no_color: bool,
    /// Show timestamps
    #[arg(long)]
    pub(crate) timestamps: bool,
}

/// `fizz create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    /// Services; all by default
    pub(crate) services: Vec<String>,
    /// Options that `up` has too.
    #[command(flatten)]
    pub(crate) flags: DeployFlags,
}

/// `fizz create`.
pub(crate) async fn create(invocation: &Invocation, args: CreateArgs) -> Result<(), CliError> {
    let project = args.flags.load_project(invocation, &args.services)?;
    let options = DeployOptions { no_start: true, ..args.flags.options(&project, &args.services)? };
    let mut watch = ProjectWatcher::begin(invocation, &project.name).await?;
    let deployed =
        deploy::deploy(invocation, &project, &options, &args.flags, &watch.display).await?;
    let Some(deployed) = deployed else { return Ok(()) };
    let filter = services_to_wait_for(&project, &options)?;
    watch.filter.clone_from(&filter);
    watch
        .wait_until(deployed.event, None, |snapshot| readiness::created(snapshot, &filter))
        .await
        .map(|_| ())
}

/// `fizz up`.
pub(crate) async fn up(invocation: &Invocation, mut args: UpArgs) -> Result<(), CliError> {
    args.wait |= args.adopt;
    let project = args.flags.load_project(invocation, &args.services)?;
    for name in args.exit_code_from.iter().chain(&args.attach).chain(&args.no_attach) {
        project.service(name)?;
    }
    let options = up_options(&project, &args)?;
    let mut watch = ProjectWatcher::begin(invocation, &project.name).await?;
    let start_time = now();
    let before = invocation.client.deployment(&project.name).await?;
    let mut rollout_wait =
        RolloutWait::from(&before.map(|deployment| deployment.services).unwrap_or_default());
    rollout_wait.until_complete = args.wait;
    let deployed = if args.adopt {
        adopt(invocation, &project, &options, &args, &mut watch, &mut rollout_wait).await?
    } else {
        deploy::deploy(invocation, &project, &options, &args.flags, &watch.display).await?
    };
    let Some(deployed) = deployed else { return Ok(()) };
    args.force.apply(invocation, &project.name, &[]).await?;
    rollout_wait.expect_changes(&deployed.plan);
    let filter = services_to_wait_for(&project, &options)?;
    watch.filter.clone_from(&filter);
    let is_detached = args.detach || args.wait || args.no_start;
    if is_detached {
        // An adoption has waited already.
        if !args.adopt {
            watch.set_continues_after_interrupt();
            let snapshot =
                wait_until_up(&mut watch, &args, &deployed, &filter, &rollout_wait).await?;
            for text in &progress::canary_hints(&snapshot, &filter) {
                invocation.output.note(text);
            }
            progress::warn_of_pauses(invocation, &snapshot, &filter);
            progress::warn_of_restarts(invocation, &snapshot, &filter, &watch.existing);
        }
        engine_warnings::print(invocation, &deployed.plan).await;
        image_volumes::warn(invocation, &project, &deployed.plan).await;
        backup_targets::check(invocation, &project).await;
        return ingress::warn_of_port_conflicts(invocation, &deployed.plan).await;
    }
    let foreground = Foreground {
        invocation,
        project: &project.name,
        attached: attached(&project, &args),
        timeout_ms: args.timeout.map(|number| number.saturating_mul(1000)),
        abort: foreground::AbortPolicy::from_flags(
            args.abort_on_container_exit || args.exit_code_from.is_some(),
            args.abort_on_container_failure,
        ),
        exit_code_from: args.exit_code_from.clone(),
        style: crate::containers::follow::LineStyle {
            prefix: !args.no_log_prefix,
            timestamps: args.timestamps,
            colour: invocation.output.colour && !args.no_color,
            project: project.name.clone(),
        },
    };
    let run = foreground.run(&project, &mut watch, &deployed, start_time, &filter, &rollout_wait);
    backup_targets::check_during(invocation, &project, run).await
}

/// Deploys a project in place of its containers of Docker Compose, and waits until it is ready. `None` in a dry run.
async fn adopt(
    invocation: &Invocation,
    project: &Project,
    options: &DeployOptions,
    args: &UpArgs,
    watch: &mut ProjectWatcher<'_>,
    rollout_wait: &mut RolloutWait,
) -> Result<Option<Deployed>, CliError> {
    let adoption = Adoption::read(invocation, project).await?;
    let prepared =
        deploy::prepare(invocation, project, options, &args.flags, &watch.display).await?;
    adoption.print_plan()?;
    let Some((request, plan)) = prepared else { return Ok(None) };
    let replace = async {
        adoption.set_aside(&watch.display).await?;
        let result = submit(&invocation.client_with_answer(), &request).await;
        let deployed = deploy::report(invocation, &plan, result).await?;
        rollout_wait.expect_changes(&deployed.plan);
        wait_until_up(watch, args, &deployed, &ServiceFilter::new(), rollout_wait).await?;
        Ok(deployed)
    };
    let result = replace.await;
    adoption.conclude(result, watch).await.map(Some)
}

/// The options of the deployment.
fn up_options(project: &Project, args: &UpArgs) -> Result<DeployOptions, CliError> {
    let options = args.flags.options(project, &args.services)?;
    Ok(DeployOptions {
        // Only a new container can get new volumes.
        force_recreate: options.force_recreate || (args.renew_anon_volumes && !options.no_recreate),
        no_deps: args.no_deps,
        always_recreate_deps: args.always_recreate_deps,
        no_start: args.no_start,
        timeout_ms: args.timeout.map(|number| number.saturating_mul(1000)),
        renew_anon_volumes: args.renew_anon_volumes,
        adopt: args.adopt,
        force: args.force.is_set(),
        ..options
    })
}

/// The services for which the command waits.
fn services_to_wait_for(
    project: &Project,
    options: &DeployOptions,
) -> Result<ServiceFilter, CliError> {
    let affected = options.affected_services(project)?;
    Ok(affected.iter().map(|service| service.name.to_string()).collect())
}

/// Waits until the services are created, started or ready, as the options say.
async fn wait_until_up(
    watch: &mut ProjectWatcher<'_>,
    args: &UpArgs,
    deployed: &Deployed,
    filter: &ServiceFilter,
    rollout_wait: &RolloutWait,
) -> Result<Snapshot, CliError> {
    let timeout = if args.wait { args.wait_timeout.map(Duration::from_secs) } else { None };
    watch
        .wait_until(deployed.event, timeout, |snapshot| match (args.no_start, args.wait) {
            (true, _) => readiness::created(snapshot, filter),
            (false, true) if args.adopt => rollout_wait.check(snapshot, filter, readiness::adopted),
            (false, true) => rollout_wait.check(snapshot, filter, readiness::ready_and_stable),
            (false, false) => rollout_wait.check(snapshot, filter, readiness::started),
        })
        .await
}

/// The services whose output is shown.
fn attached(project: &Project, args: &UpArgs) -> BTreeSet<String> {
    let needed = project.with_dependencies(&args.services).unwrap_or_default();
    let services = project.spec.services.values();
    let attached = services.filter(|service| {
        let name = service.init_container_of().unwrap_or(service.name.as_str());
        let contains_name = |list: &[String]| list.iter().any(|text| text == name);
        let is_selected = match (args.attach.is_empty(), args.services.is_empty()) {
            (false, _) => contains_name(&args.attach),
            (true, false) => {
                let is_dependency =
                    args.attach_dependencies && needed.iter().any(|it| it.name == service.name);
                (contains_name(&args.services) || is_dependency) && service.attach
            }
            (true, true) => service.attach,
        };
        is_selected && !contains_name(&args.no_attach)
    });
    attached.map(|service| service.name.to_string()).collect()
}
