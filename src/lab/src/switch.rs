//! The switch: a bridge in its own network namespace, to which all nodes of a lab are connected, and nothing else.

use std::{
    fs::File,
    io::{self, Write as _},
    path::Path,
    process::{Command, Output, Stdio},
};

use fizz_client::Error;

use super::{
    engine::find_program,
    faults::{Faults, nft_rules},
    links,
    model::{LabNode, Role},
    namespaces,
    process::{self, Process},
    record::{LabPaths, Lock},
    spawn::spawn_namespace_holder,
};

/// Returns the process that holds the switch's namespace. If the switch does not run, this starts it.
pub(crate) fn ensure_running(
    paths: &LabPaths,
    lock: &Lock,
    lab_number: u8,
) -> Result<Process, Error> {
    if let Some(switch) = find_running(paths)? {
        return Ok(switch);
    }
    namespaces::in_new_network(|| {
        links::create_bridge(lab_number)?;
        spawn_namespace_holder(paths, lock, Role::Switch, &paths.run_dir.join("switch.log"))
    })?;
    find_running(paths)?.ok_or_else(|| {
        Error::Failed(format!(
            "the switch exited immediately; check {}",
            paths.run_dir.join("switch.log").display()
        ))
    })
}

/// The process that holds the switch's namespace, if it runs.
pub(crate) fn find_running(paths: &LabPaths) -> Result<Option<Process>, Error> {
    let processes = process::list().map_err(Error::io("can't read /proc"))?;
    Ok(process::namespace_holders(&processes, &paths.name).remove(&Role::Switch))
}

/// Connects a node's network namespace to the switch, unless it is connected.
pub(crate) fn connect_node(
    switch: Process,
    node: LabNode,
    lab_number: u8,
    namespace: &File,
) -> Result<(), Error> {
    namespaces::in_network(switch, || {
        if !links::has_switch_port(node)? {
            links::create_switch_port(node, lab_number, namespace)?;
        }
        Ok(())
    })
}

/// Disconnects a node from the switch.
pub(crate) fn disconnect_node(switch: Process, node: LabNode) -> Result<(), Error> {
    namespaces::in_network(switch, || links::remove_switch_port(node))
}

/// Like [`find_running`], but it is an error if the switch does not run.
pub(crate) fn require_running(paths: &LabPaths) -> Result<Process, Error> {
    find_running(paths)?.ok_or_else(|| {
        let name = &paths.name;
        Error::Failed(format!(
            "the switch of lab `{name}` is not running; run `sudo fizz lab up --name {name}`"
        ))
    })
}

/// Replaces the switch's injected faults atomically.
pub fn apply_faults(paths: &LabPaths, faults: &Faults) -> Result<(), Error> {
    run_nft(require_running(paths)?, &nft_rules(faults))
}

/// Applies nftables rules in a switch's namespace.
pub(crate) fn run_nft(switch: Process, rules: &str) -> Result<(), Error> {
    let nft = find_program("nft").ok_or_else(|| {
        Error::Failed(
            "the lab's virtual network needs `nft` to drop packets; install the package nftables"
                .to_owned(),
        )
    })?;
    namespaces::in_network(switch, || {
        let failed = Error::io("can't run nft");
        let output = pipe_to_nft(&nft, rules).map_err(failed)?;
        if output.status.success() {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(Error::Failed(format!("nft rejected the switch's rules: {stderr}")))
    })
}

/// Runs the program `nft` with the rules as its input.
fn pipe_to_nft(nft: &Path, rules: &str) -> io::Result<Output> {
    let mut nft = Command::new(nft)
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some(mut stdin) = nft.stdin.take() {
        stdin.write_all(rules.as_bytes())?;
    }
    nft.wait_with_output()
}

/// Applies the recorded faults, if there are any, to a switch that may have been started again.
pub(crate) fn reapply_injected_faults(paths: &LabPaths) -> Result<(), Error> {
    let faults = paths.faults()?;
    if faults == Faults::default() { Ok(()) } else { apply_faults(paths, &faults) }
}
