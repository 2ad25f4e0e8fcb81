//! Commands that change deployed services: `start`, `stop`, `restart`, `kill`, `rm`, `scale`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use clap::Args;
use fizz_client::wait::{
    lost_containers,
    readiness::{
        ConditionStatus, ServiceFilter, Snapshot, ready, ready_and_stable, started, stopped,
    },
};
use fizz_wire::{
    Container, ContainerState, DataChange, Service, ServiceAction, ServiceIntent, ServiceVerb,
};

use super::{
    deployments, edited_files,
    force::{Force, is_in_group},
    replica_counts::parse_scale,
    selected::Selected,
};
use crate::{
    containers::{self, operation},
    data::standby_waits::wait_for_last_copies,
    deployment::{data_plan, progress, watch::ProjectWatcher},
    error::CliError,
    invocation::Invocation,
};

/// `fizz start`.
#[derive(Args, Debug)]
pub(crate) struct StartArgs {
    /// Services to start [default: those of the Compose file whose profiles are active]
    pub(crate) services: Vec<String>,
    /// Wait until services are running or healthy, and jobs have completed
    #[arg(long)]
    pub(crate) wait: bool,
    /// Maximum time in seconds to wait for the project to be running or healthy
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait_timeout: Option<u64>,
}

/// `fizz stop`.
#[derive(Args, Debug)]
pub(crate) struct StopArgs {
    /// Services to stop [default: those of the Compose file whose profiles are active]
    pub(crate) services: Vec<String>,
    /// Specify a shutdown timeout in seconds
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// Stop only the replica with this number; `fizz start` starts it again
    #[arg(long, requires = "services", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) index: Option<u32>,
    #[command(flatten)]
    pub(crate) force: Force,
}

/// `fizz restart`.
#[derive(Args, Debug)]
pub(crate) struct RestartArgs {
    /// Services to restart [default: those of the Compose file whose profiles are active]
    pub(crate) services: Vec<String>,
    /// Specify a shutdown timeout in seconds
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// Don't restart dependent services
    #[arg(long)]
    pub(crate) no_deps: bool,
    /// Restart only the replica with this number, and no dependent services
    #[arg(long, requires = "services", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) index: Option<u32>,
    /// Restart as many replicas at a time as an update replaces, and wait until they are healthy
    #[arg(long, conflicts_with = "index")]
    pub(crate) rolling: bool,
    #[command(flatten)]
    pub(crate) force: Force,
}

/// `fizz kill`.
#[derive(Args, Debug)]
pub(crate) struct KillArgs {
    /// Services to kill [default: those of the Compose file whose profiles are active]
    pub(crate) services: Vec<String>,
    /// Signal to send to the containers
    #[arg(short, long, default_value = "SIGKILL")]
    pub(crate) signal: String,
    /// Also kill the containers of services that are inactive, or not defined in the Compose file
    #[arg(long)]
    pub(crate) remove_orphans: bool,
}

/// `fizz rm`.
#[derive(Args, Debug, Default)]
pub(crate) struct RmArgs {
    /// Services to remove [default: those of the Compose file whose profiles are active]
    pub(crate) services: Vec<String>,
    /// Don't ask to confirm removal
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Stop the containers, if required, before removing
    #[arg(short, long)]
    pub(crate) stop: bool,
    /// Remove any anonymous volumes attached to containers
    #[arg(short, long)]
    pub(crate) volumes: bool,
    /// Has no effect, as in Docker Compose
    #[arg(short, long, hide = true)]
    pub(crate) all: bool,
}

/// `fizz scale`.
#[derive(Args, Debug)]
pub(crate) struct ScaleArgs {
    /// Services and their number of replicas
    #[arg(required = true, value_name = "SERVICE=REPLICAS")]
    pub(crate) scale: Vec<String>,
    /// Don't start linked services
    #[arg(long)]
    pub(crate) no_deps: bool,
    /// Do not ask for confirmation of changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// Requests an action on services of a project. Returns an event id: later events in the daemon's stream show the
/// action's progress. A dry run has none.
pub(crate) async fn request_action(
    invocation: &Invocation,
    project: &str,
    action: &ServiceAction,
) -> Result<Option<u64>, CliError> {
    let accepted = invocation.perform(invocation.client.act_on_services(project, action)).await?;
    Ok(accepted.map(|accepted| accepted.event))
}

fn to_millis(seconds: Option<u64>) -> Option<u64> {
    seconds.map(|seconds| seconds.saturating_mul(1000))
}

/// Requests an action, and waits until `condition` is met.
async fn request_and_wait(
    invocation: &Invocation,
    selected: &Selected,
    action: &ServiceAction,
    timeout: Option<Duration>,
    condition: impl Fn(&Snapshot, &ServiceFilter) -> ConditionStatus + Sync,
) -> Result<(), CliError> {
    force_and_wait(invocation, selected, (action, Force::default()), timeout, condition).await
}

/// The same for a command that has `--force`.
async fn force_and_wait(
    invocation: &Invocation,
    Selected { deployment, .. }: &Selected,
    (action, force): (&ServiceAction, Force),
    timeout: Option<Duration>,
    condition: impl Fn(&Snapshot, &ServiceFilter) -> ConditionStatus + Sync,
) -> Result<(), CliError> {
    let mut watch = ProjectWatcher::begin(invocation, &deployment.name).await?;
    let Some(event) = request_action(invocation, &deployment.name, action).await? else {
        return Ok(());
    };
    force.apply(invocation, &deployment.name, &action.services).await?;
    let filter: ServiceFilter = action.services.iter().cloned().collect();
    watch.filter.clone_from(&filter);
    let snapshot =
        watch.wait_until(event, timeout, |snapshot| condition(snapshot, &filter)).await?;
    if action.action == ServiceVerb::Kill {
        for warning in lost_containers::missed_signals(&snapshot, &filter) {
            invocation.client.report_unreached(&warning);
        }
    }
    if let (ServiceVerb::Stop, Some(index)) = (&action.action, action.index) {
        for warning in lost_containers::postponed_stops(&snapshot, &filter, index) {
            invocation.client.report_unreached(&warning);
        }
    }
    if matches!(action.action, ServiceVerb::Start | ServiceVerb::Scale) {
        progress::warn_of_pauses(invocation, &snapshot, &filter);
    }
    if rereads_files(action) {
        edited_files::warn(invocation, deployment, &action.services).await;
    }
    Ok(())
}

/// Whether users expect containers to read their files again after an action. Many programs do on SIGHUP.
fn rereads_files(action: &ServiceAction) -> bool {
    let signal = action.signal.as_deref().unwrap_or_default().to_ascii_uppercase();
    matches!(action.action, ServiceVerb::Start | ServiceVerb::Restart)
        || matches!(signal.as_str(), "SIGHUP" | "HUP" | "1")
}

/// The error of a command that would start services of which none is deployed.
fn nothing_to_start() -> CliError {
    CliError::Failed(
        "there is no container to start\n  hint: create the containers with `fizz up -d`".into(),
    )
}

/// `fizz start`. It also starts the dependencies.
pub(crate) async fn start(invocation: &Invocation, args: StartArgs) -> Result<(), CliError> {
    let mut selected =
        Selected::find(invocation, &args.services).await?.ok_or_else(nothing_to_start)?;
    selected.services.extend(selected.dependencies(invocation));
    let action = selected.action(ServiceVerb::Start);
    if !args.wait {
        return request_and_wait(invocation, &selected, &action, None, started).await;
    }
    let timeout = args.wait_timeout.map(Duration::from_secs);
    request_and_wait(invocation, &selected, &action, timeout, ready_and_stable).await
}

/// `fizz stop`.
pub(crate) async fn stop(invocation: &Invocation, args: StopArgs) -> Result<(), CliError> {
    let Some(selected) = Selected::find(invocation, &args.services).await? else { return Ok(()) };
    let action = ServiceAction {
        timeout_ms: to_millis(args.timeout),
        index: args.index,
        ..selected.action(ServiceVerb::Stop)
    };
    force_and_wait(invocation, &selected, (&action, args.force), None, |snapshot, filter| {
        let containers = snapshot
            .containers
            .iter()
            .filter(|it| args.index.is_none_or(|index| index == it.slot))
            .cloned()
            .collect();
        stopped(&Snapshot { containers, ..Snapshot::default() }, filter)
    })
    .await?;
    if args.index.is_some() || invocation.is_dry_run() {
        return Ok(());
    }
    wait_for_last_copies(invocation, &selected.deployment.name, &action.services).await
}

/// `fizz restart`. It waits until each container that ran has restarted or was replaced.
pub(crate) async fn restart(invocation: &Invocation, args: RestartArgs) -> Result<(), CliError> {
    let selected = Selected::find(invocation, &args.services).await?;
    let Some(selected) = selected.and_then(|it| it.without_removed(invocation)) else {
        return Ok(());
    };
    let mut previous =
        containers::list(&invocation.client, &selected.deployment.name, false).await?;
    previous.retain(|container| args.index.is_none_or(|index| index == container.slot));
    let action = ServiceAction {
        timeout_ms: to_millis(args.timeout),
        // Without names, every dependent that the Compose files select restarts anyway, and no other one may.
        no_deps: args.no_deps || args.services.is_empty(),
        index: args.index,
        rolling: args.rolling,
        ..selected.action(ServiceVerb::Restart)
    };
    force_and_wait(invocation, &selected, (&action, args.force), None, |snapshot, filter| {
        if is_restarting(&previous, snapshot, filter) {
            ConditionStatus::Waiting
        } else {
            restarted(snapshot, filter, &args)
        }
    })
    .await
}

/// Whether one of the containers that ran before the request has not restarted yet.
fn is_restarting(previous: &[Container], snapshot: &Snapshot, filter: &ServiceFilter) -> bool {
    let old_containers =
        previous.iter().filter(|container| !container.one_off && containers::is_running(container));
    // Init containers do not restart with their service.
    let mut old_containers = old_containers.filter(|container| {
        if filter.is_empty() {
            containers::init_container_service(container).is_none()
        } else {
            filter.contains(&container.service)
        }
    });
    old_containers.any(|old| {
        snapshot
            .containers
            .iter()
            .any(|container| container.id == old.id && !has_restarted(old, container))
    })
}

/// Whether a restart is complete, once each container that ran has restarted. One that goes through the replicas in
/// turns ends when the last is healthy, so that the next command finds none missing.
fn restarted(snapshot: &Snapshot, filter: &ServiceFilter, args: &RestartArgs) -> ConditionStatus {
    let in_turns = snapshot.services(filter).filter(|it| args.rolling || is_in_group(it));
    let in_turns: ServiceFilter = in_turns.map(|service| service.name.clone()).collect();
    if let Some(index) = args.index {
        let chosen = snapshot.containers.iter().filter(|it| it.slot == index && !it.one_off);
        let running = chosen.filter(|it| containers::is_running(it)).map(|it| &it.service);
        let running: ServiceFilter = running.cloned().collect();
        let missing = filter - &running;
        // The state of the other replicas matters only if it may be why this one does not start.
        return if missing.is_empty() {
            ConditionStatus::Done
        } else {
            match ready(snapshot, &missing) {
                ConditionStatus::Done => started_once(snapshot, &missing, index),
                status @ (ConditionStatus::Waiting | ConditionStatus::Failed { .. }) => status,
            }
        };
    }
    if args.force.is_set() && !in_turns.is_empty() {
        // The missing members keep their services from becoming ready.
        return ConditionStatus::Done;
    }
    match started(snapshot, filter) {
        ConditionStatus::Done if !in_turns.is_empty() => ready(snapshot, &in_turns),
        status @ (ConditionStatus::Done
        | ConditionStatus::Waiting
        | ConditionStatus::Failed { .. }) => status,
    }
}

/// Whether the replicas with a number have run since the command began, although they do not run now.
fn started_once(snapshot: &Snapshot, filter: &ServiceFilter, index: u32) -> ConditionStatus {
    let mut chosen =
        snapshot.containers.iter().filter(|it| it.slot == index && filter.contains(&it.service));
    ConditionStatus::waiting_if(chosen.any(|it| snapshot.ended_before.contains(&it.id)))
}

/// Whether a container that ran has started again, even if it has failed since.
fn has_restarted(old: &Container, new: &Container) -> bool {
    let has_more_restarts = new.restarts > old.restarts && new.state != ContainerState::Pending;
    // A replica that waits for its turn may change its health meanwhile.
    let has_changed_health = old.restarts == new.restarts && new.state != ContainerState::Running;
    let has_later_start = containers::is_running(new)
        && !has_changed_health
        && operation::from_container(new).is_none()
        && new.since_ms > old.since_ms;
    has_more_restarts || has_later_start
}

/// `fizz kill`. It waits for the containers to stop only if the signal is SIGKILL, as others need not end a process.
pub(crate) async fn kill(invocation: &Invocation, args: KillArgs) -> Result<(), CliError> {
    let selected = if args.remove_orphans && args.services.is_empty() {
        let deployment = invocation.client.deployment(&invocation.project_name()?).await?;
        deployment.map(|deployment| Selected::new(deployment, vec![]))
    } else {
        Selected::find(invocation, &args.services).await?
    };
    let Some(selected) = selected else { return Ok(()) };
    let is_sigkill = matches!(args.signal.to_ascii_uppercase().as_str(), "SIGKILL" | "KILL" | "9");
    let action = ServiceAction { signal: Some(args.signal), ..selected.action(ServiceVerb::Kill) };
    request_and_wait(invocation, &selected, &action, None, |snapshot, filter| {
        if is_sigkill { stopped(snapshot, filter) } else { ConditionStatus::Done }
    })
    .await
}

/// `fizz rm`.
pub(crate) async fn rm(invocation: &Invocation, args: RmArgs) -> Result<(), CliError> {
    let Some(selected) = Selected::find(invocation, &args.services).await? else { return Ok(()) };
    let args = RmArgs { services: selected.services.clone(), ..args };
    let deployment = &selected.deployment;
    let containers =
        containers::list_of_deployment(&invocation.client, deployment, &[], true).await?;
    let removed_containers = removable(&deployment.services, &containers, &args);
    let output = &invocation.output;
    if removed_containers.is_empty() {
        output.note("No stopped containers");
        return Ok(());
    }
    if !invocation.is_dry_run() {
        let names: Vec<_> =
            removed_containers.iter().map(|container| container.name.as_str()).collect();
        output.note(&format!("Going to remove {}", names.join(", ")));
        if !args.force && !output.confirm("Are you sure?")? {
            return Ok(());
        }
    }
    let action = ServiceAction {
        force: args.stop,
        volumes: args.volumes,
        ..selected.action(ServiceVerb::Remove)
    };
    request_and_wait(invocation, &selected, &action, None, |snapshot, _| {
        let is_left = removed_containers
            .iter()
            .any(|removed| snapshot.containers.iter().any(|container| container.id == removed.id));
        ConditionStatus::waiting_if(is_left)
    })
    .await
}

/// The containers that `rm` removes. All containers of a service are removed together, with its init containers. A
/// container on a dead node counts as running until its service is stopped.
fn removable<'a>(
    services: &[Service],
    containers: &'a [Container],
    args: &RmArgs,
) -> Vec<&'a Container> {
    let running_services = containers.iter().filter(|container| {
        containers::is_running(container)
            || (container.state.is_up() && should_run(services, &container.service))
    });
    let running_services: BTreeSet<&str> =
        running_services.map(|container| container.service.as_str()).collect();
    let removable = containers.iter().filter(|container| {
        let is_named = containers::belongs_to(container, |service| {
            args.services.is_empty() || args.services.iter().any(|name| name == service)
        });
        let is_service_running =
            containers::belongs_to(container, |service| running_services.contains(service));
        !container.one_off && is_named && (args.stop || !is_service_running)
    });
    removable.collect()
}

fn should_run(services: &[Service], name: &str) -> bool {
    services.iter().any(|service| service.name == name && service.intent == ServiceIntent::Run)
}

/// `fizz scale`.
pub(crate) async fn scale(invocation: &Invocation, args: ScaleArgs) -> Result<(), CliError> {
    let scale = parse_scale(&args.scale)?;
    data_plan::show_and_confirm(invocation, &plan_scale(invocation, &scale).await?, args.yes)?;
    let services: Vec<String> = scale.keys().cloned().collect();
    let deployment =
        deployments::get_with_services(&invocation.client, &invocation.project_name()?, &services)
            .await?;
    warn_if_source_undoes_scale(invocation, &deployment.name).await;
    let selected = Selected::new(deployment, services);
    if !args.no_deps && scale.values().any(|count| *count != 0) {
        start_stopped_dependencies(invocation, &selected).await?;
    }
    let action = ServiceAction { scale: scale.clone(), ..selected.action(ServiceVerb::Scale) };
    request_and_wait(invocation, &selected, &action, None, |snapshot, filter| {
        if is_scaled(snapshot, &scale) {
            started(snapshot, filter)
        } else {
            ConditionStatus::Waiting
        }
    })
    .await
}

/// A source deploys without anybody running `fizz up`, who would see the change of the replicas in its plan.
async fn warn_if_source_undoes_scale(invocation: &Invocation, project: &str) {
    if invocation.client.source(project).await.is_ok() {
        invocation.output.warn(&format!(
            "{project} has a source, whose next deployment returns to the replicas of its Compose file; to keep this \
             number, also set `scale` there"
        ));
    }
}

/// Asks the nodes to start those dependencies that were stopped, or have ended for good.
async fn start_stopped_dependencies(
    invocation: &Invocation,
    selected: &Selected,
) -> Result<(), CliError> {
    let services: Vec<String> = selected
        .dependencies(invocation)
        .into_iter()
        .filter(|name| is_stopped(selected, name))
        .collect();
    if !services.is_empty() {
        let action = ServiceAction { services, ..selected.action(ServiceVerb::Start) };
        request_action(invocation, &selected.deployment.name, &action).await?;
    }
    Ok(())
}

fn is_stopped(selected: &Selected, name: &str) -> bool {
    selected
        .deployment
        .services
        .iter()
        .any(|it| it.name == *name && (it.intent != ServiceIntent::Run || it.stuck.is_some()))
}

/// Prints the warnings of scaling, and returns what it would do to data. A daemon before version 0.4 has no such plan,
/// and an unknown project or service is reported when it is scaled.
async fn plan_scale(
    invocation: &Invocation,
    scale: &BTreeMap<String, u32>,
) -> Result<Vec<DataChange>, CliError> {
    let project = invocation.project_name()?;
    let mut changes = vec![];
    for (service, replicas) in scale {
        let (planned, warnings) =
            match invocation.client.plan_scale(&project, service, *replicas).await {
                Err(error) if error.is_not_found() => continue,
                result => result?,
            };
        for warning in &warnings {
            invocation.output.warn(warning);
        }
        changes.extend(planned);
    }
    Ok(changes)
}

/// Whether no service has more running containers than its new number of replicas.
fn is_scaled(snapshot: &Snapshot, scale: &BTreeMap<String, u32>) -> bool {
    scale.iter().all(|(name, count)| {
        u32::try_from(running_count(snapshot, name)).is_ok_and(|replicas| replicas <= *count)
    })
}

fn running_count(snapshot: &Snapshot, name: &str) -> usize {
    let containers = snapshot
        .containers
        .iter()
        .filter(|container| container.service == name && !container.one_off);
    containers.filter(|container| containers::is_running(container)).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::tests::container;
    use serde_json::json;

    fn removed_services(web: &str, services: &[&str], stop: bool) -> Vec<String> {
        let services = services.iter().map(|service| (*service).to_owned()).collect();
        let args = RmArgs { services, stop, ..RmArgs::default() };
        let labels = json!({"labels": {"fizz.init-of": "web"}});
        let containers = [
            container("db", 1, "stopped", json!({})),
            container("web", 1, web, json!({})),
            container("web-pre_start-0", 1, "stopped", labels),
        ];
        removable(&[], &containers, &args)
            .into_iter()
            .map(|container| container.service.clone())
            .collect()
    }

    #[test]
    fn init_containers_are_removed_with_their_service_and_stay_while_it_runs() {
        assert_eq!(removed_services("running", &[], false), ["db"]);
        assert_eq!(removed_services("stopped", &["web"], false), ["web", "web-pre_start-0"]);
        assert_eq!(removed_services("running", &["web"], true), ["web", "web-pre_start-0"]);
    }

    #[test]
    fn a_container_has_restarted_once_its_process_started_later() {
        let old = container("web", 1, "healthy", json!({"since_ms": 5}));
        assert!(!has_restarted(&old, &old));
        let stopping = container("web", 1, "healthy", json!({"since_ms": 5, "doing": "stopping"}));
        assert!(!has_restarted(&old, &stopping));
        let stopped = container("web", 1, "stopped", json!({"since_ms": 6}));
        assert!(!has_restarted(&old, &stopped));
        let running = container("web", 1, "running", json!({"since_ms": 7}));
        assert!(has_restarted(&old, &running));
        let just_started = container("web", 1, "running", json!({"since_ms": 5}));
        let became_healthy = container("web", 1, "healthy", json!({"since_ms": 6}));
        assert!(!has_restarted(&just_started, &became_healthy));
        let pending = container("web", 1, "pending", json!({"since_ms": 7, "restarts": 1}));
        assert!(!has_restarted(&old, &pending));
        let failed = container("web", 1, "failed", json!({"since_ms": 8, "restarts": 1}));
        assert!(has_restarted(&old, &failed), "it started again, and then failed");
    }
}
