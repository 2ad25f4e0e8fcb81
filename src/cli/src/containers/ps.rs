//! `fizz ps`: the containers of a project.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use fizz_client::{data::list_data, wait::pending_reasons};
use fizz_wire::{
    Container, ContainerState, Data, DataState, NodeState, OperationKind, Service, ServiceIntent,
};

use super::{
    container_row::{self, ContainerRow},
    engine_id, find_or_empty, init_container_service, is_running, operation,
};
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        format::{now, rfc3339},
        rows::{self, RowFormat, Rows},
    },
};

/// The values of `ps --status`: first Fizz's own states, then Docker's.
const STATUSES: [&str; 14] = [
    "pending",
    "running",
    "healthy",
    "unhealthy",
    "stopped",
    "failed",
    "lost",
    "unknown",
    "created",
    "restarting",
    "removing",
    "paused",
    "exited",
    "dead",
];

/// `fizz ps`.
#[derive(Args, Debug)]
pub(crate) struct PsArgs {
    /// Services to list; all by default
    pub(crate) services: Vec<String>,
    /// Show all stopped containers (including those created by the run command)
    #[arg(short, long)]
    pub(crate) all: bool,
    /// Only display IDs
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Display services
    #[arg(long = "services")]
    pub(crate) only_services: bool,
    /// Include orphaned services (not declared by the Compose files)
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = true,
        default_missing_value = "true",
        num_args = 0..=1,
        require_equals = true,
        action = clap::ArgAction::Set
    )]
    pub(crate) orphans: bool,
    /// Filter by status: pending (or created), running, healthy, unhealthy, stopped (or exited), failed (or dead),
    /// restarting, removing
    #[arg(long, value_name = "STATUS")]
    pub(crate) status: Vec<String>,
    /// Filter by a property: status=STATUS
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) filter: Vec<String>,
    /// Don't truncate output
    #[arg(long)]
    pub(crate) no_trunc: bool,
    #[command(flatten)]
    pub(crate) rows: Rows,
}

/// `fizz ps`.
pub(crate) async fn ps(invocation: &Invocation, args: PsArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let statuses = parse_statuses(&args.status, &args.filter)?;
    let includes_ended = args.all || !statuses.is_empty();
    let mut containers =
        find_or_empty(invocation, &project, &args.services, includes_ended).await?;
    containers.retain(|container| {
        init_container_service(container).is_none() || args.services.contains(&container.service)
    });
    // Scripts expect that `-q` lists only ids of running containers.
    let lost_ids = if args.quiet || args.all {
        BTreeSet::new()
    } else {
        find_lost_ids(invocation, &project, &containers).await?
    };
    containers.retain(|container| {
        if statuses.is_empty() {
            args.all
                || lost_ids.contains(&container.id)
                || is_running(container)
                || operation::from_container(container).is_some()
                || container.state == ContainerState::Pending
        } else {
            statuses.iter().any(|status| has_status(container, status))
        }
    });
    if !args.orphans && args.services.is_empty() {
        containers = remove_orphans(invocation, containers)?;
    }
    let output = &invocation.output;
    if args.only_services {
        let mut names: Vec<_> = containers.into_iter().map(|container| container.service).collect();
        names.dedup();
        for name in &names {
            output.line(name)?;
        }
        return Ok(());
    }
    if args.quiet {
        for container in &containers {
            output.line(engine_id(container))?;
        }
        return Ok(());
    }
    // A standby copy is a copy of a volume on another node. It is used when the volume's own node is dead.
    for container in &containers {
        let copy = match (container.standby_copy_ms, container.standby_age_ms) {
            (Some(time), _) => format!("from {}", rfc3339(time / 1000, "")),
            // A daemon of release 0.2 reports only the age.
            (None, Some(age)) => format!("that was {} s old at the failover", age / 1000),
            (None, None) => continue,
        };
        output.warn(&format!(
            "{} was started with a standby copy of its data {copy}; later writes are lost",
            container.name
        ));
    }
    let show_node = match args.rows.format {
        RowFormat::Table => {
            warn_of_missing_replicas(invocation, &project, &args.services, &containers).await?;
            warn_of_pending_containers(invocation, &containers);
            invocation.client.nodes().await?.len() > 1
        }
        RowFormat::Json | RowFormat::Template(_) => false,
    };
    let now = now();
    let no_trunc = args.no_trunc;
    let rows: Vec<ContainerRow> =
        containers.into_iter().map(|container| ContainerRow { container, now, no_trunc }).collect();
    args.rows
        .format
        .print(output, &container_row::FIELDS, &rows, |rows| containers_table(rows, show_node))
}

/// Says in full why containers can't be created, as the table cuts a reason before its advice.
fn warn_of_pending_containers(invocation: &Invocation, listed: &[Container]) {
    let mut reasons = BTreeMap::new();
    for container in listed {
        if container.state == ContainerState::Pending
            && container.runtime_id.is_none()
            && let Some(reason) = &container.reason
        {
            reasons.entry(reason).or_insert(container);
        }
    }
    for (reason, container) in reasons {
        invocation.output.warn(&format!("{} on {}: {reason}", container.name, container.node_name));
    }
}

/// Says why replicas have no row, such as that no node can run them, and that the data of a service is lost.
async fn warn_of_missing_replicas(
    invocation: &Invocation,
    project: &str,
    selected: &[String],
    listed: &[Container],
) -> Result<(), CliError> {
    let deployment = invocation.client.deployment(project).await?;
    let mut services = deployment.map(|deployment| deployment.services).unwrap_or_default();
    services.retain(|service| selected.is_empty() || selected.contains(&service.name));
    for (service, reason) in pending_reasons::read_missing(&invocation.client, &services).await {
        invocation.output.warn(&format!("service {service}: {reason}"));
    }
    for service in services {
        let Some(reason) = &service.stuck else { continue };
        let rows = listed.iter().filter(|container| container.service == service.name).count();
        if rows < service.replicas as usize
            || list_data(&invocation.client, Some(project))
                .await?
                .iter()
                .any(|data| is_lost_data_of(data, &service))
        {
            invocation.output.warn(&format!("service {}: {reason}", service.name));
        }
    }
    Ok(())
}

fn is_lost_data_of(data: &Data, service: &Service) -> bool {
    data.state == DataState::Lost && data.services.contains(&service.name)
}

/// Finds the ids of lost containers: their node is dead, they are still wanted, and no other node runs a replacement.
async fn find_lost_ids(
    invocation: &Invocation,
    project: &str,
    containers: &[Container],
) -> Result<BTreeSet<String>, CliError> {
    if !containers.iter().any(|container| container.node_state == Some(NodeState::Dead)) {
        return Ok(BTreeSet::new());
    }
    let deployment = invocation.client.deployment(project).await?;
    let services = deployment.map(|deployment| deployment.services).unwrap_or_default();
    let lost = containers.iter().filter(|container| {
        let mut services = services.iter().filter(|service| service.name == container.service);
        services.any(|service| is_lost(container, service, containers))
    });
    Ok(lost.map(|container| container.id.clone()).collect())
}

/// Whether a container is lost. A service that runs on every node has no lost containers, as a dead node needs none.
fn is_lost(container: &Container, service: &Service, containers: &[Container]) -> bool {
    let is_wanted = service.intent == ServiceIntent::Run
        && !service.mode.is_global()
        && container.slot <= service.replicas;
    is_dead(container)
        && container.state.is_up()
        && !container.one_off
        && is_wanted
        && !containers.iter().any(|other| replaces(other, container))
}

fn is_dead(container: &Container) -> bool {
    container.node_state == Some(NodeState::Dead)
}

fn replaces(other: &Container, container: &Container) -> bool {
    let is_same = (&other.service, other.slot) == (&container.service, container.slot);
    let is_newer = (other.created_ms, &other.id) > (container.created_ms, &container.id);
    is_same && !other.one_off && (!is_dead(other) || is_newer)
}

/// Removes the containers of services that the Compose files do not declare, if there are Compose files.
fn remove_orphans(
    invocation: &Invocation,
    mut containers: Vec<Container>,
) -> Result<Vec<Container>, CliError> {
    match invocation.load_project(&[]) {
        Ok(project) => containers.retain(|container| project.service(&container.service).is_ok()),
        Err(CliError::NoComposeFile(_)) => {}
        Err(error) => return Err(error),
    }
    Ok(containers)
}

/// The values of the options `--status` and `--filter`.
fn parse_statuses(status: &[String], filter: &[String]) -> Result<Vec<String>, CliError> {
    let mut statuses = status.to_vec();
    for property in filter {
        match property.split_once('=') {
            Some(("status", value)) => statuses.push(value.to_owned()),
            _ => {
                return Err(CliError::Usage(format!(
                    "invalid filter `{property}`: use status=STATUS, such as status=running"
                )));
            }
        }
    }
    if let Some(unknown) = statuses.iter().find(|text| !STATUSES.contains(&text.as_str())) {
        let known = STATUSES.join(", ");
        return Err(CliError::Usage(format!("invalid status `{unknown}`: use one of {known}")));
    }
    Ok(statuses)
}

/// Whether a container has a status, either one of Fizz's own or one of Docker's.
fn has_status(container: &Container, status: &str) -> bool {
    let state = &container.state;
    let has_operation =
        |kind| operation::from_container(container).is_some_and(|operation| operation.kind == kind);
    match status {
        "running" => is_running(container),
        "exited" => state.has_ended(),
        "dead" => *state == ContainerState::Failed || container.node_state == Some(NodeState::Dead),
        "created" => *state == ContainerState::Pending,
        "restarting" => has_operation(OperationKind::Restarting),
        "removing" => has_operation(OperationKind::Removing),
        "paused" => container.paused,
        other => container_row::unproven_state(container).unwrap_or(state.as_str()) == other,
    }
}

/// The containers as a table, as in `docker compose ps`. `show_node` adds a column with the node.
#[must_use]
fn containers_table(rows: &[ContainerRow], show_node: bool) -> String {
    let mut columns = vec!["Name", "Image", "Command", "Service", "RunningFor", "Status", "Ports"];
    if show_node {
        columns.push("Node");
    }
    rows::columns(&container_row::FIELDS, &columns, rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{containers::tests::container, deployment::tests::service};
    use fizz_model::WallTime;
    use serde_json::{Value, json};

    #[test]
    fn ps_shows_what_a_compose_user_expects() {
        let ports = json!({"canary": true, "ports": [
            {"protocol": "tcp", "target": 80, "host_ip": "0.0.0.0", "published": 8080},
            {"protocol": "tcp", "target": 81, "host_ip": "0.0.0.0", "published": 8081},
            {"protocol": "udp", "target": 53, "host_ip": "::1", "published": 53},
            {"protocol": "tcp", "target": 9000, "host_ip": "", "published": 0},
        ]});
        let containers = [
            container("db", 1, "healthy", json!({})),
            container("web", 1, "running", ports),
            container("web", 2, "stopped", json!({"exit_code": 3, "doing": "restarting in 3s"})),
            container("x", 1, "pending", json!({"reason": "no image"})),
        ];
        let now = WallTime(120_000);
        let rows = containers.map(|container| ContainerRow { container, now, no_trunc: false });
        let expected = "\
NAME         IMAGE     COMMAND                  SERVICE   CREATED         STATUS                                            PORTS
shop-db-1    busybox   \"sleep 1000000000000…\"   db        2 minutes ago   Up About a minute (healthy)
shop-web-1   busybox   \"sleep 1000000000000…\"   web       2 minutes ago   Up About a minute, canary                         9000/tcp, 0.0.0.0:8080-8081->80-81/tcp, [::1]:53->53/udp
shop-web-2   busybox   \"sleep 1000000000000…\"   web       2 minutes ago   Exited (3) About a minute ago, restarting in 3s
shop-x-1     busybox   \"sleep 1000000000000…\"   x         2 minutes ago   Pending: no image";
        assert_eq!(containers_table(&rows, false), expected);
        let headings = containers_table(&[], true);
        assert_eq!(headings, "NAME   IMAGE   COMMAND   SERVICE   CREATED   STATUS   PORTS   NODE");
    }

    #[test]
    fn a_dead_nodes_container_is_lost_if_it_is_wanted_and_has_no_replacement() {
        let dead = json!({"node_state": "dead"});
        let lost = container("web", 1, "running", dead.clone());
        let service = |fields: Value| service("web", fields);
        let web = service(json!({"replicas": 1}));
        let is_lost = |service: &Service, others: &[Container]| {
            super::is_lost(&lost, service, &[std::slice::from_ref(&lost), others].concat())
        };
        assert!(is_lost(&web, &[]) && is_lost(&web, &[container("web", 2, "running", json!({}))]));
        assert!(!is_lost(&web, &[container("web", 1, "pending", json!({}))]));
        // Its replacement was on a node that has died since.
        let newer = json!({"node_state": "dead", "id": "x", "created_ms": 5});
        assert!(!is_lost(&web, &[container("web", 1, "running", newer)]));
        for unwanted in [
            json!({"replicas": 0}),
            json!({"replicas": 1, "intent": "stop"}),
            json!({"replicas": 1, "mode": "global"}),
        ] {
            assert!(!is_lost(&service(unwanted.clone()), &[]), "{unwanted}");
        }
        let ended = container("web", 1, "stopped", dead);
        assert!(!super::is_lost(&ended, &web, std::slice::from_ref(&ended)));
    }

    #[test]
    fn a_container_has_fizzs_and_dockers_statuses() {
        let healthy = container("a", 1, "healthy", json!({}));
        let failed = container("a", 1, "failed", json!({"doing": "restarting in 1s"}));
        assert!(has_status(&healthy, "running") && !has_status(&healthy, "exited"));
        assert!(has_status(&failed, "dead") && has_status(&failed, "exited"));
        assert!(has_status(&failed, "restarting") && !has_status(&healthy, "restarting"));
        let lost = container("web", 1, "running", json!({"node_state": "dead"}));
        assert!(has_status(&lost, "dead") && !has_status(&lost, "running"));
        let parsed = parse_statuses(&["dead".into()], &["status=exited".into()]).unwrap();
        assert_eq!(parsed, ["dead", "exited"]);
        assert!(parse_statuses(&[], &["name=b".into()]).is_err());
        let error = parse_statuses(&["runing".into()], &[]).unwrap_err().to_string();
        assert!(error.contains("invalid status `runing`: use one of pending, running,"), "{error}");
    }
}
