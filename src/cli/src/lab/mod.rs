//! `fizz lab`: the commands for labs. `fizz_lab` has the machinery.

mod connect;
mod exec;
mod lab_option;
mod status;
mod up;

use std::sync::atomic::AtomicBool;

use clap::{Args, Subcommand};
use fizz_lab::{
    boot,
    faults::{self, BlockedPairs, Faults, Loss, Share},
    machine,
    model::{LabName, LabNode, Role},
    node_state,
    record::{LabPaths, LabRecord},
    switch,
};
use nix::sys::signal::Signal;
use tokio::task::spawn_blocking;

use super::{error::CliError, invocation::Invocation};
use lab_option::LabOption;
use up::{lock_lab, note};

/// `fizz lab`.
#[derive(Debug, Subcommand)]
pub(super) enum LabCommand {
    /// Create a lab, or boot its stopped nodes
    Up(up::UpArgs),
    /// Remove a lab and everything in it
    Down(up::DownArgs),
    /// List labs
    Ls(status::LsArgs),
    /// Show the status of a lab's nodes
    Status(status::StatusArgs),
    /// Run a command on a node
    Exec(exec::ExecArgs),
    /// Partition the network: `a,b/c` separates groups, `a>b` blocks one direction
    Partition(PartitionArgs),
    /// Remove all partitions and packet loss
    Heal(HealArgs),
    /// Drop a percentage of packets between nodes at random; 0% turns it off
    Loss(LossArgs),
    /// Connect the networks of two labs, or change their connection
    Connect(connect::ConnectArgs),
    /// Remove the connection of two labs
    Disconnect(connect::LabPair),
    /// Power off nodes abruptly
    Kill(NodesArgs),
    /// Boot powered-off nodes with their existing data
    Start(NodesArgs),
    /// Pause the daemons on nodes (SIGSTOP)
    Pause(NodesArgs),
    /// Resume the daemons on nodes (SIGCONT)
    Resume(NodesArgs),
    /// Run as the init process of a node
    #[command(hide = true)]
    Machine(MachineArgs),
}

/// `fizz lab kill`, `start`, `pause`, `resume`.
#[derive(Args, Debug)]
pub(super) struct NodesArgs {
    #[command(flatten)]
    lab: LabOption,
    /// Node names
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<LabNode>,
}

/// `fizz lab partition`.
#[derive(Args, Debug)]
pub(super) struct PartitionArgs {
    #[command(flatten)]
    lab: LabOption,
    /// Groups to separate, like `a,b/c`, or one direction to block, like `a>b`; multiple partitions
    /// are combined
    #[arg(required = true, value_name = "PARTITION")]
    partitions: Vec<String>,
}

/// `fizz lab heal`.
#[derive(Args, Debug)]
pub(super) struct HealArgs {
    #[command(flatten)]
    lab: LabOption,
}

/// `fizz lab loss`.
#[derive(Args, Debug)]
pub(super) struct LossArgs {
    #[command(flatten)]
    lab: LabOption,
    /// Percentage of packets to drop, like 10%
    share: Share,
    /// Nodes whose incoming and outgoing packets are dropped [default: all]
    #[arg(value_name = "NODE")]
    nodes: Vec<LabNode>,
}

/// `fizz lab machine`.
#[derive(Args, Debug)]
pub(crate) struct MachineArgs {
    /// Lab name
    name: LabName,
    /// Node name, `switch`, or `wan` and the number of another lab
    role: Role,
}

/// `fizz lab`.
pub(super) async fn lab(invocation: &Invocation, command: LabCommand) -> Result<(), CliError> {
    if !nix::unistd::geteuid().is_root() {
        return Err(CliError::Usage(
            "`fizz lab` needs root to create namespaces; run `sudo fizz lab ...`".to_owned(),
        ));
    }
    match command {
        LabCommand::Up(args) => up::up(invocation, args).await,
        LabCommand::Down(args) => up::down(invocation, args),
        LabCommand::Ls(args) => status::ls(invocation, &args),
        LabCommand::Status(args) => status::status(invocation, args),
        LabCommand::Exec(args) => exec::exec(invocation, args).await,
        LabCommand::Partition(args) => partition(invocation, args),
        LabCommand::Heal(args) => heal(invocation, args),
        LabCommand::Loss(args) => loss(invocation, args),
        LabCommand::Connect(args) => connect::connect(invocation, args),
        LabCommand::Disconnect(labs) => connect::disconnect(invocation, labs),
        LabCommand::Kill(args) => kill(invocation, args),
        LabCommand::Start(args) => start(invocation, args).await,
        LabCommand::Pause(args) => signal(invocation, args, Signal::SIGSTOP),
        LabCommand::Resume(args) => signal(invocation, args, Signal::SIGCONT),
        LabCommand::Machine(args) => {
            machine::run(args.name, args.role, &|line| invocation.output.note(line)).await
        }
    }
}

/// Returns the nodes if the lab has all of them, else an error.
fn check_nodes(record: LabRecord, nodes: Vec<LabNode>) -> Result<Vec<LabNode>, CliError> {
    let lab_nodes = record.nodes();
    let checked = nodes.into_iter().map(|node| faults::check_node(node, &lab_nodes));
    checked.collect::<Result<_, _>>().map_err(CliError::Usage)
}

fn partition(invocation: &Invocation, args: PartitionArgs) -> Result<(), CliError> {
    let (paths, record, _lock) = lock_lab(&invocation.output, args.lab)?;
    let mut blocked_pairs = BlockedPairs::new();
    for text in &args.partitions {
        blocked_pairs
            .extend(faults::parse_partition(text, &record.nodes()).map_err(CliError::Usage)?);
    }
    change_faults(&paths, |faults| faults.blocked_pairs = blocked_pairs)
}

fn heal(invocation: &Invocation, args: HealArgs) -> Result<(), CliError> {
    let (paths, _, _lock) = lock_lab(&invocation.output, args.lab)?;
    change_faults(&paths, |faults| *faults = Faults::default())
}

fn loss(invocation: &Invocation, args: LossArgs) -> Result<(), CliError> {
    let (paths, record, _lock) = lock_lab(&invocation.output, args.lab)?;
    let nodes = check_nodes(record, args.nodes)?;
    let nodes = if nodes.is_empty() { record.nodes() } else { nodes };
    let loss = Loss { share: args.share, nodes: nodes.into_iter().collect() };
    change_faults(&paths, |faults| {
        faults.loss = Some(loss).filter(|loss| loss.share != Share::NONE)
    })
}

/// Changes the lab's injected faults, in the switch and in the record.
fn change_faults(paths: &LabPaths, change: impl FnOnce(&mut Faults)) -> Result<(), CliError> {
    let mut faults = paths.faults()?;
    change(&mut faults);
    // Faults that could not be applied are not recorded: a switch that is started again gets the recorded faults.
    switch::apply_faults(paths, &faults)?;
    paths.write_faults(&faults)
}

fn kill(invocation: &Invocation, args: NodesArgs) -> Result<(), CliError> {
    let (paths, record, _lock) = lock_lab(&invocation.output, args.lab)?;
    let nodes = check_nodes(record, args.nodes)?;
    boot::power_off(&paths, &nodes)?;
    for node in &nodes {
        note(&invocation.output, &format!(" Node {node}  Off"));
    }
    Ok(())
}

async fn start(invocation: &Invocation, args: NodesArgs) -> Result<(), CliError> {
    let (paths, record, lock) = lock_lab(&invocation.output, args.lab)?;
    let nodes = check_nodes(record, args.nodes)?;
    let boot_paths = paths.clone();
    let boot_lock = lock.share()?;
    let boot_nodes = nodes.clone();
    let is_cancelled = AtomicBool::new(false);
    let result = spawn_blocking(move || {
        boot::boot_nodes(&boot_paths, &boot_lock, record, &boot_nodes, &is_cancelled)
    });
    result.await.map_err(|error| CliError::Failed(error.to_string()))??;
    for node in nodes {
        boot::wait_until_ready(&paths, node).await?;
        note(&invocation.output, &format!(" Node {node}  Listening on {}", paths.host(node)));
    }
    Ok(())
}

fn signal(invocation: &Invocation, args: NodesArgs, signal: Signal) -> Result<(), CliError> {
    let (paths, record, _lock) = lock_lab(&invocation.output, args.lab)?;
    for node in check_nodes(record, args.nodes)? {
        let (init_processes, processes) = node_state::namespace_holders(&paths)?;
        let init = init_processes.get(&Role::Node(node)).copied();
        let (_, daemon) = node_state::inspect_node(&paths, node, init, &processes);
        let daemon = daemon.ok_or_else(|| {
            CliError::Failed(format!(
                "the daemon of node {node} is not running; start it with `fizz lab start {node}`"
            ))
        })?;
        let sent = daemon.signal(signal);
        sent.map_err(CliError::io(format!("can't send {signal} to the daemon of node {node}")))?;
        let state = if signal == Signal::SIGSTOP { "Paused" } else { "Resumed" };
        note(&invocation.output, &format!(" Node {node}  {state}"));
    }
    Ok(())
}
