//! The history, the status and notifications, with real daemons and containers.

mod deep;
mod history;
mod notifications;
mod receiver;

use crate::cluster::nodes::Nodes;

/// The exit status and the output of `fizz status`.
pub(crate) fn status(nodes: &Nodes, node: &str) -> (i32, String) {
    let output = nodes.fizz(node, &["status"]).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}
