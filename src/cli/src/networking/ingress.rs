//! `fizz ingress ls`: the published ports, and the connections of their replicas.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::IsTerminal,
    time::Duration,
};

use clap::{Args, Subcommand};
use fizz_wire::{IngressPort, IngressReplica, IngressReplicaState, NodeIngress, Plan};
use tokio::time::{Instant, sleep_until};

use crate::{
    error::{CliError, end_by_signal},
    invocation::Invocation,
    output::{CLEAR_SCREEN, ListFormat, Listing, table::table},
    signals::ShutdownSignals,
};

/// The interval at which `--watch` reads the ports again.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// `fizz ingress`.
#[derive(Debug, Subcommand)]
pub(crate) enum IngressCommand {
    /// List published ports with their replicas and traffic across all nodes
    #[command(visible_alias = "list")]
    Ls(LsArgs),
}

/// `fizz ingress ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only show traffic that arrived through this node
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// Refresh every second, showing the number of new connections
    #[arg(short, long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz ingress`.
pub(crate) async fn ingress(
    invocation: &Invocation,
    command: IngressCommand,
) -> Result<(), CliError> {
    let IngressCommand::Ls(args) = &command;
    let output = &invocation.output;
    let (first, warnings) = collect_ingress(invocation, args).await?;
    for warning in &warnings {
        output.warn(warning);
    }
    if !args.watch {
        return match args.listing.format {
            ListFormat::Json => output.json(&first),
            ListFormat::Table => {
                for warning in &port_warnings(&first) {
                    output.warn(warning);
                }
                output.line(&ports_table(&rows(&first), None))
            }
        };
    }
    let mut previous_rows = rows(&first);
    let mut previous_time = Instant::now();
    let mut signals = ShutdownSignals::new()?;
    let clear = if std::io::stdout().is_terminal() { CLEAR_SCREEN } else { "" };
    loop {
        tokio::select! {
            () = sleep_until(previous_time + WATCH_INTERVAL) => {}
            status = signals.next() => return end_by_signal(status),
        }
        let (nodes, _) = collect_ingress(invocation, args).await?;
        let now = Instant::now();
        if args.listing.format == ListFormat::Json {
            output.line(&serde_json::to_string(&nodes).unwrap_or_default())?;
        } else {
            let rows = rows(&nodes);
            let table = ports_table(&rows, Some((&previous_rows, now - previous_time)));
            output.line(&format!("{clear}{table}"))?;
            previous_rows = rows;
        }
        previous_time = now;
    }
}

/// Reads the published ports of all nodes, or those that the options
/// select. Also returns warnings about nodes that did not answer.
async fn collect_ingress(
    invocation: &Invocation,
    args: &LsArgs,
) -> Result<(Vec<NodeIngress>, Vec<String>), CliError> {
    let (mut nodes, warnings) = invocation.client.ingress().await?;
    if let Some(node) = &args.node {
        nodes.retain(|ingress| {
            ingress.node_name == *node || ingress.node.starts_with(node.as_str())
        });
        if nodes.is_empty() {
            return Err(CliError::Failed(format!("node `{node}` is unknown or unreachable")));
        }
    }
    if let Some(project) = invocation.globals.project_name.as_deref() {
        for ingress in &mut nodes {
            ingress.ports.retain(|port| belongs_to(port, project));
        }
    }
    Ok((nodes, warnings))
}

/// Whether a port belongs to a service of a project.
fn belongs_to(port: &IngressPort, project: &str) -> bool {
    port.services.iter().any(|service| service.split('/').next() == Some(project))
}

/// Warnings about nodes that route by firewall rules because they cannot use the eBPF programs, and about port
/// conflicts.
fn port_warnings(nodes: &[NodeIngress]) -> Vec<String> {
    let degraded = nodes.iter().filter_map(|ingress| {
        let reason = ingress.degraded.as_ref()?;
        Some(format!("{}: ports are routed by its firewall: {reason}", ingress.node_name))
    });
    degraded.chain(port_conflicts(nodes)).collect()
}

/// Warnings about published ports that another program on the node uses.
fn port_conflicts(nodes: &[NodeIngress]) -> impl Iterator<Item = String> {
    let ports = nodes.iter().flat_map(|node| node.ports.iter().map(move |port| (node, port)));
    ports.filter_map(|(node, port)| {
        let program = port.taken_by.as_ref()?;
        let port = port_name(port);
        let node = &node.node_name;
        Some(format!(
            "port {port} on node {node} is in use by {program}, so its traffic does not reach any replica; stop that \
             program, or publish another port"
        ))
    })
}

/// Warns of the ports of a deployed project that other programs on the nodes use.
pub(crate) async fn warn_of_port_conflicts(
    invocation: &Invocation,
    plan: &Plan,
) -> Result<(), CliError> {
    if !plan.overlay {
        // The project's networks do not span the nodes. So the container runtime publishes the ports, and it does not
        // start a container whose port is taken.
        return Ok(());
    }
    let (mut nodes, unanswered) = invocation.client.ingress().await?;
    for ingress in &mut nodes {
        ingress.ports.retain(|port| belongs_to(port, &plan.project));
    }
    for text in port_conflicts(&nodes) {
        invocation.output.warn(&text);
    }
    if nodes.iter().any(|ingress| !ingress.ports.is_empty()) {
        for text in unanswered {
            invocation
                .output
                .warn(&format!("published ports were not checked for conflicts: {text}"));
        }
    }
    Ok(())
}

/// Warnings about the published ports of a service that other programs on the nodes use.
pub(crate) async fn service_port_conflicts(invocation: &Invocation, service: &str) -> Vec<String> {
    let (mut nodes, _) = invocation.client.ingress().await.unwrap_or_default();
    for ingress in &mut nodes {
        ingress.ports.retain(|port| port.services.iter().any(|name| name == service));
    }
    port_conflicts(&nodes).collect()
}

/// A published port of one replica, with the sums of all nodes.
#[derive(Default)]
struct Row {
    services: BTreeSet<String>,
    node: String,
    address: String,
    /// The replica's states, each with the names of the nodes that report it.
    states: BTreeMap<IngressReplicaState, Vec<String>>,
    /// The number of open connections.
    open: u64,
    /// The number of all connections that were routed to the replica.
    routed: u64,
    /// The number of connections that were refused, not answered or reset.
    failed: u64,
}

/// Rows by the port's number, the port's name, and the replica's name.
type Rows = BTreeMap<(u16, String, String), Row>;

fn rows(nodes: &[NodeIngress]) -> Rows {
    let mut rows = Rows::new();
    for node in nodes {
        for port in &node.ports {
            for replica in &port.replicas {
                let key = (port.port, port_name(port), replica.name.clone());
                rows.entry(key).or_default().add(&node.node_name, port, replica);
            }
            if port.replicas.is_empty() {
                let row = rows.entry((port.port, port_name(port), "-".to_owned())).or_default();
                row.services.extend(port.services.iter().cloned());
            }
        }
    }
    rows
}

/// The ports as a table. `previous` has earlier rows and their age, from which the connections per second are computed.
fn ports_table(rows: &Rows, previous: Option<(&Rows, Duration)>) -> String {
    let headings =
        ["PORT", "SERVICE", "REPLICA", "NODE", "ADDRESS", "STATE", "OPEN", "TAKEN", "FAILED"];
    let mut headings: Vec<String> = headings.map(str::to_owned).into();
    if previous.is_some() {
        headings.push("PER SECOND".to_owned());
    }
    let cells = rows.iter().map(|(key, row)| {
        let services: Vec<String> = row.services.iter().cloned().collect();
        let [open, routed, failed] = [row.open, row.routed, row.failed].map(|n| n.to_string());
        let port = key.1.clone();
        let replica = key.2.clone();
        let node = row.node.clone();
        let address = row.address.clone();
        let mut cells = vec![port, services.join(","), replica, node, address, row.state()];
        cells.extend([open, routed, failed]);
        cells.extend(previous.map(|(rows, age)| {
            let routed_before = rows.get(key).map_or(row.routed, |earlier| earlier.routed);
            per_second(row.routed.saturating_sub(routed_before), age)
        }));
        cells
    });
    table(headings, cells)
}

/// A rate with one decimal place.
fn per_second(count: u64, period: Duration) -> String {
    let tenths = u128::from(count) * 10_000 / period.as_millis().max(1);
    format!("{}.{}", tenths / 10, tenths % 10)
}

/// The port's name, like `8080/tcp`, with the address if the port is published at only one.
fn port_name(port: &IngressPort) -> String {
    let address = match &port.host_ip {
        Some(ip) if ip.contains(':') => format!("[{ip}]:"),
        Some(ip) => format!("{ip}:"),
        None => String::new(),
    };
    format!("{address}{}/{}", port.port, port.protocol)
}

impl Row {
    /// Adds what one node reports of the replica. `taken` counts the connections that were routed to it, and `silent`
    /// those that it did not answer.
    fn add(&mut self, node: &str, port: &IngressPort, replica: &IngressReplica) {
        self.services.extend(port.services.iter().cloned());
        self.node = replica.node_name.clone();
        self.address = replica.address.clone();
        self.states.entry(replica.state.clone()).or_default().push(node.to_owned());
        self.open += replica.open;
        self.routed += replica.taken;
        self.failed += replica.refused + replica.silent + replica.resets;
    }

    /// The state as text. If the nodes report several, it names the nodes of each.
    fn state(&self) -> String {
        let states: Vec<String> = self
            .states
            .iter()
            .map(|(state, nodes)| match self.states.len() {
                1 => state.to_string(),
                _ => format!("{state} by {}", nodes.join(",")),
            })
            .collect();
        if states.is_empty() { "-".to_owned() } else { states.join("; ") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(name: &str, state: &str, taken: u64) -> IngressReplica {
        IngressReplica {
            container: "1".into(),
            name: name.into(),
            node_name: "a".into(),
            address: "10.100.1.2:80".into(),
            state: state.into(),
            open: 1,
            taken,
            refused: 1,
            silent: 0,
            resets: 2,
            answered_in_us: 90,
        }
    }

    fn node(name: &str, replicas: Vec<IngressReplica>) -> NodeIngress {
        NodeIngress {
            node: format!("id-{name}"),
            node_name: name.into(),
            carried_by: "programs".into(),
            degraded: None,
            ports: vec![IngressPort {
                port: 8080,
                protocol: "tcp".into(),
                host_ip: None,
                services: vec!["shop/web".into()],
                local_first: false,
                affinity: false,
                allowed: vec![],
                taken_by: None,
                replicas,
            }],
            dropped: BTreeMap::new(),
        }
    }

    #[test]
    fn connections_of_all_nodes_are_added_and_different_states_name_their_nodes() {
        let a = node("a", vec![replica("web-1", "open", 5), replica("web-2", "open", 1)]);
        let b = node("b", vec![replica("web-1", "open", 7), replica("web-2", "silent", 2)]);
        let expected = "\
PORT       SERVICE    REPLICA   NODE   ADDRESS         STATE                    OPEN   TAKEN   FAILED
8080/tcp   shop/web   web-1     a      10.100.1.2:80   open                     2      12      6
8080/tcp   shop/web   web-2     a      10.100.1.2:80   open by a; silent by b   2      3       6";
        assert_eq!(ports_table(&rows(&[a, b]), None), expected);
        let without_replicas = ports_table(&rows(&[node("a", vec![])]), None);
        assert!(
            without_replicas.ends_with(
                "8080/tcp   shop/web   -                          -       0      0       0"
            ),
            "{without_replicas}"
        );
    }

    #[test]
    fn a_watched_table_has_the_connections_per_second() {
        let rows_with = |routed: &[(&str, u64)]| {
            rows(&[node("a", routed.iter().map(|pair| replica(pair.0, "open", pair.1)).collect())])
        };
        let previous = rows_with(&[("1", 5), ("2", 9)]);
        let current = rows_with(&[("1", 12), ("2", 0), ("3", 4)]);
        let table = ports_table(&current, Some((&previous, Duration::from_millis(2000))));
        let last_column: Vec<&str> =
            table.lines().filter_map(|line| line.rsplit("   ").next()).map(str::trim).collect();
        assert_eq!(last_column, ["PER SECOND", "3.5", "0.0", "0.0"], "{table}");
    }

    #[test]
    fn a_port_conflict_names_the_program() {
        let mut node = node("a", vec![]);
        assert_eq!(port_warnings(std::slice::from_ref(&node)), <[String; 0]>::default());
        node.ports[0].taken_by = Some("nginx (process 7)".into());
        let warnings = port_warnings(&[node]);
        assert!(
            warnings[0].starts_with("port 8080/tcp on node a is in use by nginx (process 7), "),
            "{warnings:?}"
        );
    }
}
