//! `fizz lab ls` and `fizz lab status`: the labs, and the states of their nodes.

use clap::Args;
use fizz_lab::{
    model::{Engine, LabNode, Role},
    node_state::{NodeState, inspect_node, namespace_holders},
    record::{LabPaths, LabRecord, lab_names},
};
use serde::Serialize;

use super::lab_option::LabOption;
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, table::columns},
};

/// `fizz lab ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Output format
    #[arg(short = 'o', long = "output", value_name = "FORMAT", default_value = "table")]
    format: ListFormat,
}

/// `fizz lab status`.
#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    lab: LabOption,
    /// Output format
    #[arg(short = 'o', long = "output", value_name = "FORMAT", default_value = "table")]
    format: ListFormat,
}

#[derive(Debug, Serialize)]
struct LabRow {
    name: String,
    nodes: u8,
    running: usize,
    runtime: Option<Engine>,
    network: Option<String>,
    state: &'static str,
}

#[derive(Debug, Serialize)]
struct NodeRow {
    name: LabNode,
    state: NodeState,
    address: String,
    /// The id of the node's init process.
    pid: Option<i32>,
    /// The process id of the node's daemon.
    daemon: Option<i32>,
    host: String,
}

/// `fizz lab ls`.
pub(super) fn ls(invocation: &Invocation, args: &LsArgs) -> Result<(), CliError> {
    let mut rows = Vec::new();
    for name in lab_names()? {
        let paths = LabPaths::new(name);
        let record = paths.record()?;
        let (init_processes, _) = namespace_holders(&paths)?;
        let running = init_processes.keys().filter(|role| matches!(role, Role::Node(_))).count();
        rows.push(LabRow {
            name: paths.name.to_string(),
            nodes: record.map_or(0, |record| record.nodes),
            running,
            runtime: record.map(|record| record.runtime),
            network: record.map(|record| format!("10.99.{}.0/24", record.number)),
            state: if record.is_some_and(|record| record.ready) { "made" } else { "unfinished" },
        });
    }
    let cells = rows.iter().map(|row| {
        [
            row.name.clone(),
            row.state.to_owned(),
            format!("{} of {}", row.running, row.nodes),
            row.runtime.map_or_else(|| "-".to_owned(), |runtime| runtime.to_string()),
            row.network.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    });
    let headings = ["NAME", "STATE", "RUNNING", "RUNTIME", "NETWORK"];
    invocation.output.listing(args.format, &rows, || columns(headings, cells))
}

/// `fizz lab status`.
pub(super) fn status(invocation: &Invocation, args: StatusArgs) -> Result<(), CliError> {
    let paths = LabPaths::new(args.lab.name);
    let record = paths.require_record()?;
    let rows = node_rows(&paths, record)?;
    let output = &invocation.output;
    let faults = paths.faults()?;
    match args.format {
        ListFormat::Json => output.json(&serde_json::json!({
            "name": paths.name.as_str(),
            "runtime": record.runtime,
            "nodes": rows,
            "parted": faults.blocked_pairs,
            "loss": faults.loss.map(|loss| serde_json::json!({
                "share": loss.share.to_string(),
                "nodes": loss.nodes,
            })),
        })),
        ListFormat::Table => {
            output.line(&columns(
                ["NODE", "STATE", "ADDRESS", "HOST"],
                rows.iter().map(|row| {
                    let state = row.state.text().to_owned();
                    [row.name.to_string(), state, row.address.clone(), row.host.clone()]
                }),
            ))?;
            if !faults.blocked_pairs.is_empty() {
                let pairs = faults.blocked_pairs.iter().map(|(from, to)| format!("{from}>{to}"));
                output.line(&format!("partitioned: {}", pairs.collect::<Vec<_>>().join(" ")))?;
            }
            if let Some(loss) = faults.loss {
                let nodes: Vec<String> = loss.nodes.iter().map(ToString::to_string).collect();
                output.line(&format!("loss: {} at {}", loss.share, nodes.join(" ")))?;
            }
            Ok(())
        }
    }
}

fn node_rows(paths: &LabPaths, record: LabRecord) -> Result<Vec<NodeRow>, CliError> {
    let (init_processes, processes) = namespace_holders(paths)?;
    let mut rows = Vec::new();
    for node in record.nodes() {
        let init = init_processes.get(&Role::Node(node)).copied();
        let (state, daemon) = inspect_node(paths, node, init, &processes);
        rows.push(NodeRow {
            name: node,
            state,
            address: node.address(record.number).to_string(),
            pid: init.map(|process| process.pid),
            daemon: daemon.map(|daemon| daemon.pid),
            host: paths.host(node),
        });
    }
    Ok(rows)
}
