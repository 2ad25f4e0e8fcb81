//! `fizz nodes`, `fizz node ls`, `inspect`, `label` and `rm`.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use fizz_model::{Millis, WallTime};
use fizz_wire::{Labels, Node, NodeAvailability, RemoveNode};

use super::add_node;
use crate::{
    containers::container_row::labels_text,
    deployment::data_plan,
    error::CliError,
    invocation::Invocation,
    output::{
        ListFormat, Listing,
        format::{binary_bytes, human_duration, now, truncate},
        table::table,
    },
};

/// How many characters of a node's labels a table shows.
const LABELS_CHARS: usize = 40;

/// `fizz nodes`.
#[derive(Args, Debug)]
pub(crate) struct NodesArgs {
    /// Include nodes that have left the cluster
    #[arg(short, long)]
    pub(crate) all: bool,
    /// Only display IDs
    #[arg(short, long)]
    pub(crate) quiet: bool,
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz node`.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Install Fizz on a machine over SSH, and add it to the cluster or create one
    Add(add_node::AddArgs),
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(NodesArgs),
    /// Show detailed information about nodes
    Inspect(InspectArgs),
    /// Set (`key=value`) or remove (`key-`) node labels
    Label(LabelArgs),
    /// Drain and reboot nodes, one at a time
    Reboot(super::reboot::RebootArgs),
    /// Remove nodes from the cluster and rotate the cluster key
    #[command(visible_alias = "remove")]
    Rm(RmArgs),
}

/// `fizz node inspect`.
#[derive(Args, Debug)]
pub(crate) struct InspectArgs {
    /// Node names, IDs or ID prefixes
    #[arg(required = true, value_name = "NODE")]
    pub(crate) nodes: Vec<String>,
}

/// `fizz node label`.
#[derive(Args, Debug)]
pub(crate) struct LabelArgs {
    /// Node name, ID or ID prefix
    pub(crate) node: String,
    /// `key=value` sets a label, `key-` removes it
    #[arg(required = true, value_name = "LABEL", value_parser = parse_label)]
    pub(crate) labels: Vec<(String, Option<String>)>,
}

/// `fizz node rm`.
#[derive(Args, Debug)]
pub(crate) struct RmArgs {
    /// Node names, IDs or ID prefixes
    #[arg(required = true, value_name = "NODE")]
    pub(crate) nodes: Vec<String>,
    /// Remove the node even if it is alive; it then removes its containers and becomes standalone
    #[arg(short, long)]
    pub(crate) force: bool,
    /// Don't rotate the cluster key; anyone with the node's disk can still decrypt traffic between nodes
    #[arg(long)]
    pub(crate) no_rotate: bool,
    /// Do not ask for confirmation of changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// Parses `key=value`, which adds a label, or `key-`, which removes one and has no value.
fn parse_label(text: &str) -> Result<(String, Option<String>), String> {
    let pair = match text.split_once('=') {
        Some((key, value)) => Some((key, Some(value.to_owned()))),
        None => text.strip_suffix('-').map(|key| (key, None)),
    };
    let pair = pair.filter(|(key, _)| !key.is_empty());
    pair.map(|(key, value)| (key.to_owned(), value)).ok_or_else(|| {
        format!("invalid label `{text}`: use `key=value` to set a label, or `key-` to remove it")
    })
}

/// `fizz nodes`.
pub(crate) async fn nodes(invocation: &Invocation, args: NodesArgs) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let nodes = if args.all { client.all_nodes().await? } else { client.nodes().await? };
    if args.quiet {
        for node in &nodes {
            output.line(&node.id)?;
        }
        return Ok(());
    }
    match args.listing.format {
        ListFormat::Json => output.json(&nodes),
        ListFormat::Table => {
            output.line(&nodes_table(&nodes, now()))?;
            for text in &overused_token_warnings(&nodes) {
                output.warn(text);
            }
            Ok(())
        }
    }
}

/// `fizz node`.
pub(crate) async fn node(invocation: &Invocation, command: NodeCommand) -> Result<(), CliError> {
    match command {
        NodeCommand::Add(args) => Box::pin(add_node::add(invocation, args)).await,
        NodeCommand::Ls(args) => nodes(invocation, args).await,
        NodeCommand::Inspect(args) => inspect(invocation, &args).await,
        NodeCommand::Label(args) => change_labels(invocation, args).await,
        NodeCommand::Reboot(args) => super::reboot::reboot(invocation, args).await,
        NodeCommand::Rm(args) => rm(invocation, &args).await,
    }
}

async fn inspect(invocation: &Invocation, args: &InspectArgs) -> Result<(), CliError> {
    let mut nodes: Vec<Node> = Vec::new();
    for name in &args.nodes {
        nodes.push(invocation.client.node(name).await?);
    }
    invocation.output.json(&nodes)
}

async fn change_labels(invocation: &Invocation, args: LabelArgs) -> Result<(), CliError> {
    let labels = Labels(args.labels.into_iter().collect());
    let change = invocation.client.change_node_labels(&args.node, &labels);
    let Some(node) = invocation.perform(change).await? else { return Ok(()) };
    let labels = labels_text(&node.labels);
    let labels = if labels.is_empty() { "no labels".to_owned() } else { labels };
    invocation.output.note(&format!("Node `{}` has {labels}.", node.name));
    Ok(())
}

/// Removes all nodes that can be removed, and fails if one cannot.
async fn rm(invocation: &Invocation, args: &RmArgs) -> Result<(), CliError> {
    let options = RemoveNode { force: args.force, rotate: !args.no_rotate };
    invocation
        .remove_each(&args.nodes, async |name: &str| {
            data_plan::confirm_departure(invocation, name, args.yes).await?;
            invocation.perform(invocation.client.remove_node(name, &options)).await
        })
        .await
}

/// The nodes as a table, in which `*` marks the node that answered. It has a column for labels only if there are any.
#[must_use]
pub(crate) fn nodes_table(nodes: &[Node], now: WallTime) -> String {
    let with_labels = nodes.iter().any(|node| !node.labels.is_empty());
    let with_mesh = nodes.iter().any(|node| node.mesh.is_some());
    let with_devices = nodes.iter().any(|node| !devices(node).is_empty());
    let rows = nodes.iter().map(|node| {
        let runtime = match (&node.runtime, &node.runtime_problem) {
            (_, Some(problem)) => format!("unreachable: {problem}"),
            (Some(runtime), None) => runtime.clone(),
            (None, None) => "unreachable".into(),
        };
        let mut row = vec![
            if node.is_self { format!("{} *", node.name) } else { node.name.clone() },
            node.id.chars().take(12).collect(),
            state(node),
            node.address.clone().unwrap_or_else(|| "-".into()),
            node.round_trip_ms.map_or_else(|| "-".into(), |ms| Millis(ms).to_string()),
            human_duration(Millis(now.0.saturating_sub(node.since_ms))),
            node.containers.to_string(),
            node.cpus.to_string(),
            binary_bytes(node.memory_bytes),
            runtime,
            node.version.clone(),
        ];
        if with_mesh {
            row.push(mesh(node));
        }
        if with_devices {
            row.push(devices(node));
        }
        if with_labels {
            row.push(truncate(&labels_text(&node.labels), LABELS_CHARS));
        }
        row
    });
    let mut headings = [
        "NAME",
        "ID",
        "STATE",
        "ADDRESS",
        "RTT",
        "SINCE",
        "CONTAINERS",
        "CPUS",
        "MEMORY",
        "RUNTIME",
        "VERSION",
    ]
    .map(str::to_owned)
    .to_vec();
    if with_mesh {
        headings.push("MESH".into());
    }
    if with_devices {
        headings.push("DEVICES".into());
    }
    if with_labels {
        headings.push("LABELS".into());
    }
    table(headings, rows)
}

/// The node's devices and generic resources, like `2 nvidia.com/gpu, 5 licence`.
fn devices(node: &Node) -> String {
    let kinds: Vec<_> = node.devices.iter().filter_map(|name| name.split('=').next()).collect();
    let devices = kinds.chunk_by(|a, b| a == b).map(|same| format!("{} {}", same.len(), same[0]));
    let generic = node.generic_resources.iter().map(|(kind, number)| format!("{number} {kind}"));
    devices.chain(generic).collect::<Vec<_>>().join(", ")
}

/// The node's state, like `alive`, or `alive (draining)`.
fn state(node: &Node) -> String {
    if node.availability == NodeAvailability::Open {
        node.state.to_string()
    } else {
        format!("{} ({})", node.state, node.availability)
    }
}

/// How a node runs the mesh: in the kernel or in a process. `fizz node inspect` shows what is degraded.
fn mesh(node: &Node) -> String {
    match &node.mesh {
        None => "-".into(),
        Some(mesh) if mesh.degraded.is_empty() => mesh.driver.to_string(),
        Some(mesh) => format!("{} (degraded)", mesh.driver),
    }
}

/// Warnings about join tokens with which more nodes joined than they allow. A node's `admission` says how it joined.
fn overused_token_warnings(nodes: &[Node]) -> Vec<String> {
    let mut tokens: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        let token = node.admission.as_ref().filter(|admission| admission.token_overused);
        if let Some(token) = token.and_then(|admission| admission.token.as_deref()) {
            tokens.entry(token).or_default().push(&node.name);
        }
    }
    let mut warnings = Vec::new();
    for (token, nodes) in tokens {
        let warning = format!(
            "more nodes joined with token {token} than it allows: {}; remove any that you don't recognize with `fizz \
             node rm`",
            nodes.join(", ")
        );
        warnings.push(warning);
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// A node with the given fields in addition to the required ones.
    fn node(name: &str, fields: serde_json::Value) -> Node {
        let mut node = json!({
            "id": "0123456789abcdef0123456789abcdef", "name": name, "state": "alive",
            "version": "0.1.0", "labels": {}, "cpus": 2, "memory_bytes": 25_769_803_776_u64,
            "architecture": "x86_64", "kernel": "6.1", "since_ms": 60_000, "containers": 3,
            "is_self": false, "runtime": "docker 28",
        });
        node.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        serde_json::from_value(node).unwrap()
    }

    #[test]
    fn a_node_whose_runtime_is_unreachable_has_the_reason() {
        let node = node("one", json!({"runtime_problem": "no socket", "is_self": true}));
        let expected = "\
NAME    ID             STATE   ADDRESS   RTT   SINCE            CONTAINERS   CPUS   MEMORY   RUNTIME                  VERSION
one *   0123456789ab   alive   -         -     About a minute   3            2      24GiB    unreachable: no socket   0.1.0";
        assert_eq!(nodes_table(&[node], WallTime(120_000)), expected);
    }

    #[test]
    fn a_table_with_a_mesh_has_a_column_for_the_wireguard_implementation() {
        let node_with_mesh = |name, driver: &str, degraded: &[&str]| {
            let mesh = json!({"driver": driver, "degraded": degraded, "key": "", "endpoints": [],
                "address": "", "blocks": []});
            node(name, json!({ "mesh": mesh }))
        };
        let nodes = [
            node_with_mesh("a", "wireguard", &[]),
            node_with_mesh("b", "userspace", &["a process carries the mesh"]),
            node_with_mesh("c", "wireguard", &["its firewall carries the published ports"]),
            node("d", json!({})),
        ];
        let table = nodes_table(&nodes, WallTime(120_000));
        let column: Vec<String> =
            table.lines().map(|text| text.rsplit("   ").next().unwrap().to_owned()).collect();
        assert_eq!(
            column,
            ["MESH", "wireguard", "userspace (degraded)", "wireguard (degraded)", "-"]
        );
    }

    #[test]
    fn a_table_has_a_column_for_labels_if_there_are_any() {
        let nodes = [
            node("a", json!({"labels": {"zone": "cellar", "disk": "ssd"}, "round_trip_ms": 2})),
            node("b", json!({"address": "10.0.0.6:7780", "availability": "draining"})),
        ];
        let expected = "\
NAME   ID             STATE              ADDRESS         RTT   SINCE            CONTAINERS   CPUS   MEMORY   RUNTIME     VERSION   LABELS
a      0123456789ab   alive              -               2ms   About a minute   3            2      24GiB    docker 28   0.1.0     disk=ssd,zone=cellar
b      0123456789ab   alive (draining)   10.0.0.6:7780   -     About a minute   3            2      24GiB    docker 28   0.1.0";
        assert_eq!(nodes_table(&nodes, WallTime(120_000)), expected);
    }

    #[test]
    fn labels_are_parsed_as_additions_and_removals() {
        assert_eq!(parse_label("zone=cellar"), Ok(("zone".into(), Some("cellar".into()))));
        assert_eq!(parse_label("zone="), Ok(("zone".into(), Some(String::new()))));
        assert_eq!(parse_label("a-b-"), Ok(("a-b".into(), None)));
        for invalid in ["zone", "=x", "-", ""] {
            assert!(parse_label(invalid).unwrap_err().contains("`key=value`"), "{invalid}");
        }
    }

    #[test]
    fn a_warning_about_an_overused_token_names_all_its_nodes() {
        let node_with_token = |name, is_overused| {
            let admission = json!({"by": "x", "by_name": "a", "at_ms": 0, "token": "00ff",
                "token_overused": is_overused});
            node(name, json!({ "admission": admission }))
        };
        assert!(overused_token_warnings(&[node_with_token("b", false)]).is_empty());
        let warnings =
            overused_token_warnings(&[node_with_token("b", true), node_with_token("c", true)]);
        assert!(
            warnings[0].starts_with("more nodes joined with token 00ff than it allows: b, c;"),
            "{warnings:?}"
        );
    }
}
