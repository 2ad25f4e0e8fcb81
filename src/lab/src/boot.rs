//! Boots the nodes of a lab and powers them off, and waits until their daemons answer.
//!
//! Each node has an init process, which holds its namespaces and starts its container runtime and its daemon.

use std::{
    fs,
    path::PathBuf,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, sleep},
    time::Duration,
};

use fizz_client::{Client, Error};
use fizz_wire::ProblemKind;
use nix::sys::signal::Signal;
use tokio::time::Instant;

use super::{
    cgroups, links,
    machine::PROGRAM_ENDED_MARKER,
    model::{Engine, LabNode, Role},
    namespaces,
    node_state::{NodeState, inspect_node, namespace_holders},
    process::Process,
    record::{LabPaths, LabRecord, Lock},
    spawn::spawn_namespace_holder,
    switch, wan,
};

/// How many nodes boot at the same time.
const THREADS_MAX: usize = 8;

/// How long a node may take to answer, and the interval of checking. A container runtime takes a minute when many start
/// at once. A runtime that exits is noticed much earlier.
const READY_TIMEOUT: Duration = Duration::from_secs(180);
const READY_INTERVAL: Duration = Duration::from_millis(200);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// How many checks must find that a node's daemon or runtime has ended before it is restarted. The node may be
/// restarting it already.
const ENDED_CHECKS_MAX: u32 = 5;

/// How often a program that has ended is restarted. Docker gives up when its containerd takes more than 15 s to start.
/// And a program that was killed just before the node was told to start it may still have run then.
const RESTARTS_MAX: u32 = 2;

/// How many checks a killed process may take to end: 10 s in all.
const KILL_CHECKS_MAX: u32 = 400;
const KILL_INTERVAL: Duration = Duration::from_millis(25);

/// How many of the last lines of each log an error shows.
const LOG_LINES_MAX: usize = 10;

/// Boots the nodes that are off, several at a time, until `is_cancelled` is set. On nodes that run, this repairs the
/// network connection and restarts programs that have ended.
pub fn boot_nodes(
    paths: &LabPaths,
    lock: &Lock,
    record: LabRecord,
    nodes: &[LabNode],
    is_cancelled: &AtomicBool,
) -> Result<(), Error> {
    let switch = switch::ensure_running(paths, lock, record.number)?;
    switch::reapply_injected_faults(paths)?;
    let (init_processes, _) = namespace_holders(paths)?;
    let queue = Mutex::new(nodes.iter());
    let next_node = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let boot_queued = || -> Result<(), Error> {
        while !is_cancelled.load(Ordering::Relaxed)
            && let Some(node) = next_node()
        {
            match init_processes.get(&Role::Node(*node)) {
                Some(init) => repair_node(record, *node, switch, *init)?,
                None => boot_node(paths, lock, record, *node, switch)?,
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let threads: Vec<_> =
            (0..THREADS_MAX.min(nodes.len())).map(|_| scope.spawn(boot_queued)).collect();
        let results = threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        results.collect::<Vec<_>>().into_iter().collect()
    })
}

/// Restores the network connection of a running node, and restarts its programs that have ended.
fn repair_node(
    record: LabRecord,
    node: LabNode,
    switch: Process,
    init: Process,
) -> Result<(), Error> {
    let network = namespaces::in_network(init, namespaces::current_network)?;
    switch::connect_node(switch, node, record.number, &network)?;
    namespaces::in_network(init, || links::configure_interface(node, record))?;
    restart_ended_programs(node, init)
}

/// Tells a node's init process to restart the node's programs that have ended.
fn restart_ended_programs(node: LabNode, init: Process) -> Result<(), Error> {
    let signalled = init.signal(Signal::SIGHUP);
    signalled.map_err(Error::io(format!("can't tell node {node} to start its daemon")))
}

/// Boots a node that is off.
fn boot_node(
    paths: &LabPaths,
    lock: &Lock,
    record: LabRecord,
    node: LabNode,
    switch: Process,
) -> Result<(), Error> {
    LabPaths::create_dir(&paths.node_run_dir(node))?;
    LabPaths::create_dir(&paths.node_data_dir(node))?;
    let write = |path: PathBuf, text: &str| {
        fs::write(&path, text).map_err(Error::io(format!("can't write {}", path.display())))
    };
    write(paths.config_file(node), &daemon_config(paths, record, node))?;
    if let Some(config) = record.runtime.config() {
        write(paths.runtime_config_file(node), config)?;
    }
    namespaces::in_new_node(|| {
        switch::connect_node(switch, node, record.number, &namespaces::current_network()?)?;
        links::configure_interface(node, record)?;
        if wan::is_connected(paths) {
            links::route_other_labs(record.number)?;
        }
        namespaces::create_pid_namespace()?;
        spawn_namespace_holder(paths, lock, Role::Node(node), &paths.log_file(node, "machine"))
    })
}

/// The configuration of a node's daemon. Names and paths need no
/// quotes, as a lab's name has only letters, digits and `-`.
fn daemon_config(paths: &LabPaths, record: LabRecord, node: LabNode) -> String {
    let LabRecord { number, runtime, .. } = record;
    let address = node.cluster_address(number);
    let socket = match runtime {
        Engine::Docker | Engine::Podman | Engine::Containerd => {
            format!("  socket: {}\n", paths.runtime_socket(node).display())
        }
        Engine::None => String::new(),
    };
    format!(
        "# Written by `fizz lab up`.
node:
  name: {node}
cluster:
  listen: {address}
  advertise: {address}
runtime:
  kind: {kind}
{socket}api:
  socket: {api}
  listen: {api_address}
metrics:
  listen: {metrics}
data_dir: {data}
run_dir: /run/fizz
",
        api_address = node.api_address(number),
        metrics = node.metrics_address(number),
        kind = runtime.kind(),
        api = paths.socket(node).display(),
        data = paths.node_data_dir(node).join("fizz").display(),
    )
}

/// Waits until a node's daemon answers and is connected to its container runtime.
pub async fn wait_until_ready(paths: &LabPaths, node: LabNode) -> Result<(), Error> {
    let client = Client::for_host(&paths.host(node))?;
    let deadline = Instant::now() + READY_TIMEOUT;
    let mut ended_checks = 0;
    let mut restarts = 0;
    loop {
        // A daemon that was stopped by a signal accepts the connection, but never answers.
        let version = tokio::time::timeout(REQUEST_TIMEOUT, client.version()).await;
        let is_ready = version.is_ok_and(|answer| match answer {
            Ok(version) => version.runtime.is_some(),
            // The daemon of a cloned node gets no further.
            Err(error) => error.is_kind(&ProblemKind::DuplicateNode),
        });
        if is_ready {
            return Ok(());
        }
        let machine_log = fs::read_to_string(paths.log_file(node, "machine")).unwrap_or_default();
        let (init_processes, processes) = namespace_holders(paths)?;
        let init = init_processes.get(&Role::Node(node)).copied();
        ended_checks += u32::from(machine_log.contains(PROGRAM_ENDED_MARKER));
        if let Some(init) = init
            && ended_checks > ENDED_CHECKS_MAX
            && restarts < RESTARTS_MAX
        {
            ended_checks = 0;
            restarts += 1;
            restart_ended_programs(node, init)?;
        }
        let problem = if ended_checks > ENDED_CHECKS_MAX {
            "keeps exiting"
        } else if init.is_none() {
            "did not boot"
        } else if inspect_node(paths, node, init, &processes).0 == NodeState::Paused {
            "is paused; run `fizz lab resume`"
        } else if Instant::now() > deadline {
            "is not responding"
        } else {
            tokio::time::sleep(READY_INTERVAL).await;
            continue;
        };
        return Err(Error::Failed(format!("node {node} {problem}{}", last_log_lines(paths, node))));
    }
}

/// The last lines of all logs of a node.
fn last_log_lines(paths: &LabPaths, node: LabNode) -> String {
    let mut text = String::new();
    for program in ["machine", "runtime", "fizz"] {
        let log = fs::read_to_string(paths.log_file(node, program)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().rev().take(LOG_LINES_MAX).collect();
        for line in lines.into_iter().rev() {
            text.push_str(&format!("\n  {program}: {line}"));
        }
    }
    text
}

/// Simulates a power failure of nodes. The network is cut first, so that the other nodes receive no closing packets.
pub fn power_off(paths: &LabPaths, nodes: &[LabNode]) -> Result<(), Error> {
    let (init_processes, _) = namespace_holders(paths)?;
    if let Some(switch) = init_processes.get(&Role::Switch) {
        nodes.iter().try_for_each(|node| switch::disconnect_node(*switch, *node))?;
    }
    let inits = nodes.iter().filter_map(|node| init_processes.get(&Role::Node(*node)).copied());
    kill_all(inits.collect(), || {
        nodes.iter().for_each(|node| cgroups::thaw(&paths.name, Some(*node)))
    })?;
    nodes.iter().try_for_each(|node| cgroups::remove_node(&paths.name, *node))
}

/// Removes what an interrupted creation of the lab has left. The lab's lock stays valid.
pub fn clean_up(paths: &LabPaths) -> Result<(), Error> {
    kill_lab(paths)?;
    paths.remove_files()
}

/// Kills all processes of a lab, and removes its control groups and files.
pub fn remove_lab(paths: &LabPaths) -> Result<(), Error> {
    kill_lab(paths)?;
    paths.remove()
}

/// Kills all processes of a lab, and removes its control groups.
fn kill_lab(paths: &LabPaths) -> Result<(), Error> {
    kill_all(namespace_holders(paths)?.0.into_values().collect(), || {
        cgroups::thaw(&paths.name, None)
    })?;
    cgroups::remove_lab(&paths.name)
}

/// Kills processes, and waits until they have ended. `thaw` lets those end that are frozen.
fn kill_all(processes: Vec<Process>, thaw: impl Fn()) -> Result<(), Error> {
    for process in &processes {
        let killed = process.signal(Signal::SIGKILL);
        killed.map_err(Error::io(format!("can't kill process {}", process.pid)))?;
    }
    let mut checks = 0;
    while let Some(process) = processes.iter().find(|process| process.is_alive()) {
        thaw();
        checks += 1;
        if checks == KILL_CHECKS_MAX {
            return Err(Error::Failed(format!(
                "process {} does not exit; check its state and try again",
                process.pid
            )));
        }
        sleep(KILL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nodes_configuration_names_only_its_own_paths_and_addresses() {
        let paths = LabPaths::new("lab".parse().unwrap());
        let record =
            LabRecord { number: 3, nodes: 2, runtime: Engine::None, cluster: true, ready: false };
        let node = "b".parse().unwrap();
        let expected = "\
# Written by `fizz lab up`.
node:
  name: b
cluster:
  listen: 10.99.3.2:7780
  advertise: 10.99.3.2:7780
runtime:
  kind: none
api:
  socket: /run/fizz-lab/lab/b/fizz.sock
  listen: 10.99.3.2:7782
metrics:
  listen: 10.99.3.2:9464
data_dir: /var/lib/fizz-lab/lab/b/fizz
run_dir: /run/fizz
";
        assert_eq!(daemon_config(&paths, record, node), expected);
        let docker = daemon_config(&paths, LabRecord { runtime: Engine::Docker, ..record }, node);
        let lines = "  kind: docker\n  socket: /run/fizz-lab/lab/b/runtime.sock\napi:";
        assert!(docker.contains(lines), "{docker}");
    }
}
