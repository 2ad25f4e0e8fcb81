//! `fizz drain`, `cordon` and `uncordon`, as in Kubernetes. They set the *availability* of a node: open, cordoned or
//! draining.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use clap::Args;
use fizz_wire::{
    Container, ContainerState, Node, NodeAvailability, NodeState, ServiceAction, ServiceVerb,
};
use tokio::time::Instant;

use crate::{
    containers::{self, operation},
    data::standby_waits::{DrainMoves, wait_for_last_copies},
    deployment::data_plan,
    error::{CliError, EXIT_INCOMPLETE},
    invocation::Invocation,
    networking::{address::wait_for_handovers, dns_provider::wait_for_records},
    output::{
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
    },
    projects::{
        actions, deployments, explain,
        force::{Force, is_in_group},
    },
    signals::ShutdownSignals,
};

/// The interval of checks which containers remain on the node.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval of queries why containers remain on the node.
const EXPLAIN_INTERVAL: Duration = Duration::from_secs(3);

/// How long the queried node may take to learn by gossip that the node is draining.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// `fizz drain`.
#[derive(Args, Debug)]
pub(crate) struct DrainArgs {
    /// Node name, ID or ID prefix
    pub(crate) node: String,
    /// Don't wait for the containers to move
    #[arg(short, long, conflicts_with = "force")]
    pub(crate) detach: bool,
    /// Stop services that can't run anywhere else, for maintenance; start them again with `fizz start`
    #[arg(long, conflicts_with = "detach")]
    pub(crate) stop: bool,
    /// Maximum time to wait in seconds; the drain continues after a timeout
    #[arg(short, long, value_name = "SECONDS", conflicts_with = "detach")]
    pub(crate) timeout: Option<u64>,
    /// Don't ask to confirm changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) force: Force,
}

/// `fizz cordon` and `fizz uncordon`.
#[derive(Args, Debug)]
pub(crate) struct NodeArgs {
    /// Node name, ID or ID prefix
    pub(crate) node: String,
}

async fn set_availability(
    invocation: &Invocation,
    node: &str,
    availability: NodeAvailability,
) -> Result<Option<Node>, CliError> {
    invocation.perform(invocation.client.set_node_availability(node, availability)).await
}

/// `fizz cordon`.
pub(crate) async fn cordon(invocation: &Invocation, args: NodeArgs) -> Result<(), CliError> {
    let node = set_availability(invocation, &args.node, NodeAvailability::Cordoned).await?;
    let Some(node) = node else { return Ok(()) };
    invocation
        .output
        .note(&format!("Node `{}` takes no new containers; existing ones stay.", node.name));
    Ok(())
}

/// `fizz uncordon`.
pub(crate) async fn uncordon(invocation: &Invocation, args: NodeArgs) -> Result<(), CliError> {
    let node = set_availability(invocation, &args.node, NodeAvailability::Open).await?;
    let Some(node) = node else { return Ok(()) };
    invocation.output.note(&format!("Node `{}` accepts containers again.", node.name));
    Ok(())
}

/// `fizz drain`.
pub(crate) async fn drain(invocation: &Invocation, args: DrainArgs) -> Result<(), CliError> {
    data_plan::confirm_drain(invocation, &args.node, args.yes).await?;
    let node = invocation.client.node(&args.node).await?;
    let moves = DrainMoves::begin(invocation, &node.id).await?;
    let node = set_availability(invocation, &node.id, NodeAvailability::Draining).await?;
    if args.stop
        && let Some(rehearsal) = &invocation.rehearsal
    {
        rehearsal.add_step("Fizz stops the services that can't run on another node".to_owned());
    }
    let Some(node) = node else { return Ok(()) };
    let output = &invocation.output;
    if args.detach {
        output.note(&format!("Node `{0}` is draining; run `fizz drain {0}` to wait.", node.name));
        return Ok(());
    }
    let mut drain = Drain {
        invocation,
        node: &node,
        moves,
        display: ProgressDisplay::new(*output),
        rows: BTreeMap::new(),
        last_query: None,
        unmovable: BTreeSet::new(),
        stoppable_services: BTreeSet::new(),
        stop_unmovable: args.stop,
        force: args.force,
        stoppable_members: BTreeSet::new(),
        stopped_services: BTreeSet::new(),
    };
    let timeout = args.timeout.map_or(Duration::MAX, Duration::from_secs);
    let drained = tokio::time::timeout(timeout, drain.wait()).await;
    drain.display.finish();
    let start_commands: Vec<String> = drain.stopped_services.iter().map(start_command).collect();
    if !start_commands.is_empty() {
        output.note(&format!("To restart stopped services, run: {}", start_commands.join(", ")));
    }
    match drained {
        Ok(Ok(())) => {
            for (project, service) in &drain.stopped_services {
                wait_for_last_copies(invocation, project, std::slice::from_ref(service)).await?;
            }
            let have_addresses_left = wait_for_handovers(invocation, &node.name).await?;
            wait_for_records(invocation, &node.name).await?;
            if drain.unmovable.is_empty() && have_addresses_left {
                output.note(&format!(
                    "Node `{0}` is drained; run `fizz uncordon {0}` to schedule containers on it again.",
                    node.name
                ));
                return Ok(());
            }
            if !drain.unmovable.is_empty() {
                output.note(&drain.unmovable_text());
            }
            Err(CliError::Exit(EXIT_INCOMPLETE))
        }
        Ok(Err(error)) => {
            if matches!(error, CliError::Interrupted | CliError::Exit(_)) {
                output.note(&interrupted_text(&node.name));
            }
            Err(error)
        }
        Err(_) => {
            let remaining: Vec<&str> = drain.rows.values().map(|row| row.name.as_str()).collect();
            let remaining = remaining.join(", ");
            let hint = interrupted_text(&node.name);
            Err(CliError::Failed(format!("timed out waiting for {remaining}\n  hint: {hint}")))
        }
    }
}

/// The command that starts a stopped service of a project.
fn start_command((project, service): &(String, String)) -> String {
    format!("`fizz -p {project} start {service}`")
}

fn interrupted_text(node: &str) -> String {
    format!(
        "node `{node}` is still draining; run `fizz drain {node}` to keep waiting, or `fizz uncordon {node}` to cancel"
    )
}

/// A drain that a command waits for.
struct Drain<'a> {
    invocation: &'a Invocation,
    node: &'a Node,
    moves: DrainMoves,
    display: ProgressDisplay,
    /// The printed rows of the containers that remain on the node, by container id.
    rows: BTreeMap<String, Row>,
    /// When the placement of the remaining containers was last queried.
    last_query: Option<Instant>,
    /// The ids of the containers that could not move to another node at that time.
    unmovable: BTreeSet<String>,
    /// The services of these containers that `--stop` would stop.
    stoppable_services: BTreeSet<(String, String)>,
    /// Whether these services are to be stopped (`--stop`).
    stop_unmovable: bool,
    /// Whether missing members of groups are waited for.
    force: Force,
    /// The members of groups that `--stop` would stop by themselves, as their services also run on other nodes.
    stoppable_members: BTreeSet<((String, String), u32)>,
    /// The services that were stopped, each with its project.
    stopped_services: BTreeSet<(String, String)>,
}

impl Drain<'_> {
    /// Waits until all containers that can move have moved. Fails if somebody ends the drain.
    async fn wait(&mut self) -> Result<(), CliError> {
        let mut shutdown = ShutdownSignals::new()?;
        let mut has_started = false;
        let start_deadline = Instant::now() + START_TIMEOUT;
        loop {
            let client = &self.invocation.client;
            let node = client.node(&self.node.id).await?;
            if node.state == NodeState::Dead {
                return Err(CliError::Failed(format!(
                    "node `{}` went down while draining\n  hint: run `fizz ps -a` to see which of its containers are \
                     running on other nodes",
                    node.name
                )));
            }
            // The queried node may not know of the drain yet.
            let is_draining = node.availability == NodeAvailability::Draining;
            let has_just_started = is_draining && !has_started;
            has_started |= is_draining;
            if has_started && !is_draining {
                return Err(CliError::Failed(format!(
                    "node `{}` is now {}: the drain was cancelled",
                    node.name, node.availability
                )));
            }
            if !has_started && Instant::now() >= start_deadline {
                return Err(CliError::Failed(format!(
                    "node `{0}` is still {1}: the drain was cancelled immediately, or the node is unreachable\n  hint: \
                     check its state with `fizz nodes`, and retry with `fizz drain {0}`",
                    node.name, node.availability
                )));
            }
            let containers = client.all_containers(None).await?;
            let remaining: Vec<&Container> =
                containers.iter().filter(|container| is_remaining(container, &node.id)).collect();
            if has_just_started {
                self.force_groups(&remaining).await?;
            }
            self.show_rows(&remaining);
            // Containers that move with their data look unmovable until the data has moved.
            let may_end = has_started && !self.moves.are_pending(self.invocation).await?;
            if may_end && remaining.is_empty() {
                self.unmovable.clear();
                return Ok(());
            }
            if may_end
                && self.last_query.is_none_or(|instant| instant.elapsed() >= EXPLAIN_INTERVAL)
            {
                let previous = std::mem::take(&mut self.unmovable);
                self.unmovable = self.find_unmovable(&remaining).await?;
                self.find_stoppable(&containers).await?;
                self.last_query = Some(Instant::now());
                // The result must be the same twice in a row, as a container may be unable to move for a moment only.
                let all_unmovable = remaining.iter().all(|container| {
                    self.unmovable.contains(&container.id)
                        && !self.stopped_services.contains(&service_key(container))
                });
                if all_unmovable
                    && previous == self.unmovable
                    && !(self.stop_unmovable && self.stop_services().await?)
                {
                    return Ok(());
                }
            }
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                status = shutdown.next() => return Err(crate::deployment::watch::interrupt_error(status)),
            }
        }
    }

    /// Adds rows for new containers, and marks those of containers that have left the node.
    fn show_rows(&mut self, remaining: &[&Container]) {
        let ids: BTreeSet<&String> = remaining.iter().map(|container| &container.id).collect();
        for (_, row) in self.rows.extract_if(.., |id, _| !ids.contains(id)) {
            self.display.show(&Row { status: "Gone".into(), severity: Severity::Done, ..row });
        }
        for container in remaining {
            if !self.rows.contains_key(&container.id) {
                self.set_row(container, "Leaving".into(), Severity::Working);
            }
        }
    }

    /// Sets the row of a container, and prints it if it has changed.
    fn set_row(&mut self, container: &Container, status: String, severity: Severity) {
        let row = Row { kind: "Container", name: container.name.clone(), status, severity };
        if self.rows.get(&container.id) != Some(&row) {
            self.display.show(&row);
            self.rows.insert(container.id.clone(), row);
        }
    }

    /// Stops the services that `--stop` is for. Returns whether it stopped any.
    async fn stop_services(&mut self) -> Result<bool, CliError> {
        let mut has_stopped = false;
        let services = self.stoppable_services.iter().map(|service| (service, None));
        let members = self.stoppable_members.iter().map(|(service, slot)| (service, Some(*slot)));
        let stopped_before = self.stopped_services.clone();
        for (service, index) in services.chain(members).filter(|it| !stopped_before.contains(it.0))
        {
            let action = ServiceAction {
                action: ServiceVerb::Stop,
                services: vec![service.1.clone()],
                index,
                ..ServiceAction::default()
            };
            actions::request_action(self.invocation, &service.0, &action).await?;
            self.force.apply(self.invocation, &service.0, &action.services).await?;
            self.stopped_services.insert(service.clone());
            has_stopped = true;
        }
        Ok(has_stopped)
    }

    /// Finds what `--stop` would stop among the containers that cannot move.
    async fn find_stoppable(&mut self, containers: &[Container]) -> Result<(), CliError> {
        self.stoppable_services = stoppable_services(containers, &self.unmovable, &self.node.id);
        self.stoppable_members.clear();
        for container in
            containers.iter().filter(|it| self.unmovable.contains(&it.id) && !it.one_off)
        {
            let key = service_key(container);
            if self.stoppable_services.contains(&key) {
                continue;
            }
            let services = deployments::get(&self.invocation.client, &key.0).await?.services;
            if services.iter().any(|service| service.name == key.1 && is_in_group(service)) {
                self.stoppable_members.insert((key, container.slot));
            }
        }
        Ok(())
    }

    /// Applies `--force` to the groups that have members on the node.
    async fn force_groups(&self, remaining: &[&Container]) -> Result<(), CliError> {
        let services: BTreeSet<_> = remaining.iter().map(|it| service_key(it)).collect();
        for (project, service) in services {
            self.force.apply(self.invocation, &project, &[service]).await?;
        }
        Ok(())
    }

    /// The message about containers that cannot move.
    fn unmovable_text(&self) -> String {
        let names = self.unmovable.iter().filter_map(|id| self.rows.get(id));
        let names: Vec<&str> = names.map(|row| row.name.as_str()).collect();
        let names = names.join(", ");
        let node = &self.node.name;
        let has_none = self.stoppable_services.is_empty() && self.stoppable_members.is_empty();
        let stop_hint = if self.stop_unmovable || has_none {
            String::new()
        } else {
            format!("run `fizz drain --stop {node}` to stop them for maintenance, or ")
        };
        format!(
            "All movable containers have left node `{node}`. These can't run anywhere else and remain: {names}.\n  \
             hint: {stop_hint}run `fizz uncordon {node}` to cancel the drain"
        )
    }

    /// Queries why containers remain on the node, and shows the reasons. Returns the ids of those that cannot move.
    async fn find_unmovable(
        &mut self,
        remaining: &[&Container],
    ) -> Result<BTreeSet<String>, CliError> {
        let replicas = remaining.iter().filter(|container| !container.one_off);
        let services: BTreeSet<(&str, &str)> = replicas
            .map(|container| (container.project.as_str(), container.service.as_str()))
            .collect();
        let mut explanations = BTreeMap::new();
        for (project, service) in services {
            match self.invocation.client.explain_service(project, service).await {
                Ok(explanation) => drop(explanations.insert((project, service), explanation)),
                // The service is being removed, and so are its containers.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        let mut unmovable = BTreeSet::new();
        for container in remaining {
            let explanation =
                explanations.get(&(container.project.as_str(), container.service.as_str()));
            let reason = if container.one_off {
                Some("it was started by `fizz run` and stays until it exits".to_owned())
            } else {
                explanation.and_then(|explanation| {
                    // `slot` is the replica number.
                    explain::unmovable_reason(explanation, &self.node.id, container.slot)
                })
            };
            match reason {
                Some(reason) => {
                    unmovable.insert(container.id.clone());
                    let status =
                        waiting_text(container).unwrap_or_else(|| format!("Stays: {reason}"));
                    self.set_row(container, status, Severity::Warning);
                }
                None => {
                    let status = waiting_text(container).unwrap_or_else(|| "Leaving".into());
                    self.set_row(container, status, Severity::Working);
                }
            }
        }
        Ok(unmovable)
    }
}

/// For whom a running container waits, as a member of a group does.
fn waiting_text(container: &Container) -> Option<String> {
    if !containers::is_running(container) {
        return None;
    }
    let operation = operation::from_container(container)?;
    Some(format!("Waiting for {}", operation.waits_for?))
}

/// The project and the service of a container.
fn service_key(container: &Container) -> (String, String) {
    (container.project.clone(), container.service.clone())
}

/// The services with a replica among the `unmovable` containers of a node, except those that also run on other nodes.
fn stoppable_services(
    containers: &[Container],
    unmovable: &BTreeSet<String>,
    node: &str,
) -> BTreeSet<(String, String)> {
    let elsewhere = containers
        .iter()
        .filter(|container| container.node != node && containers::is_running(container));
    let elsewhere: BTreeSet<(String, String)> = elsewhere.map(service_key).collect();
    let replicas = containers
        .iter()
        .filter(|container| unmovable.contains(&container.id) && !container.one_off);
    replicas.map(service_key).filter(|service| !elsewhere.contains(service)).collect()
}

/// Whether a drain must wait for a container: it is on the node, and runs or is about to run.
fn is_remaining(container: &Container, node: &str) -> bool {
    let is_pending = container.state == ContainerState::Pending;
    let is_changing = is_pending || operation::from_container(container).is_some();
    container.node == node && (containers::is_running(container) || is_changing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::tests::container;
    use serde_json::json;

    #[test]
    fn a_drain_does_not_wait_for_ended_containers() {
        let waits_for =
            |state: &str, overrides| is_remaining(&container("web", 1, state, overrides), "n");
        assert!(waits_for("healthy", json!({})));
        assert!(waits_for("pending", json!({})));
        assert!(waits_for("stopped", json!({"doing": "removing"})));
        assert!(!waits_for("stopped", json!({})));
        assert!(!waits_for("failed", json!({})));
        assert!(!waits_for("running", json!({"node": "other"})));
        assert!(!waits_for("running", json!({"node_state": "dead"})));
    }

    #[test]
    fn only_services_that_run_nowhere_else_are_stopped() {
        let containers = [
            container("db", 1, "running", json!({"id": "db"})),
            container("web", 1, "running", json!({"id": "web"})),
            container("web", 2, "running", json!({"id": "other", "node": "other"})),
            container("task", 1, "running", json!({"id": "task", "one_off": true})),
        ];
        let unmovable = ["db", "web", "task"].map(str::to_owned).into();
        let services = stoppable_services(&containers, &unmovable, "n");
        assert_eq!(services, [service_key(&containers[0])].into());
    }
}
