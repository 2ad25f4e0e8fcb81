//! The processes of a lab, and the states of its nodes.

use std::{collections::BTreeMap, path::Path};

use fizz_client::Error;
use serde::Serialize;

use super::{
    model::{LabNode, Role},
    process::{self, Process, ProcessInfo, ProcessState},
    record::LabPaths,
};

/// The processes that hold the namespaces of the lab's running nodes and of its switch, and those for [`inspect_node`].
pub fn namespace_holders(
    paths: &LabPaths,
) -> Result<(BTreeMap<Role, Process>, Vec<ProcessInfo>), Error> {
    let processes = process::list().map_err(Error::io("can't read /proc"))?;
    Ok((process::namespace_holders(&processes, &paths.name), processes))
}

/// The daemon of a running node, if it is among the processes. `init` is the node's init process.
fn find_daemon<'a>(
    processes: &'a [ProcessInfo],
    paths: &LabPaths,
    node: LabNode,
    init: Process,
) -> Option<&'a ProcessInfo> {
    let config = paths.config_file(node);
    let mut children = processes.iter().filter(|process| process.parent == init.pid);
    children.find(|process| match &process.command_line[..] {
        [_, daemon, option, path] => {
            daemon == "daemon" && option == "--config" && Path::new(path) == config
        }
        _ => false,
    })
}

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// The node and its daemon run.
    Running,
    /// The node's daemon was stopped by a signal.
    Paused,
    /// The node runs, but its daemon has ended.
    Daemonless,
    /// No process of the node runs.
    Off,
}

impl NodeState {
    /// The state as text for users.
    pub fn text(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Daemonless => "daemon ended",
            Self::Off => "off",
        }
    }
}

/// Finds the state of a node, and its daemon's process, if it has one. `init` is the node's init process.
pub fn inspect_node(
    paths: &LabPaths,
    node: LabNode,
    init: Option<Process>,
    processes: &[ProcessInfo],
) -> (NodeState, Option<Process>) {
    let Some(init) = init else { return (NodeState::Off, None) };
    match find_daemon(processes, paths, node, init) {
        Some(daemon) => {
            let state = match daemon.state {
                ProcessState::Alive => NodeState::Running,
                ProcessState::Stopped => NodeState::Paused,
                ProcessState::Ended => NodeState::Daemonless,
            };
            (state, Some(daemon.process))
        }
        None => (NodeState::Daemonless, None),
    }
}
