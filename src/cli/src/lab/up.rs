//! `fizz lab up` and `fizz lab down`: create and remove a lab.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use clap::Args;
use fizz_lab::{
    boot, cluster, engine,
    faults::Faults,
    model::{Engine, NODES_MAX},
    node_state::namespace_holders,
    record::{LabPaths, LabRecord, Lock},
};
use fizz_model::counted;
use tokio::{task::spawn_blocking, time::Instant};

use super::lab_option::LabOption;
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{Output, ProgressMode},
    signals::ShutdownSignals,
};

/// The number of nodes of a new lab without the option `--nodes`.
const NODES_DEFAULT: u8 = 3;

/// `fizz lab up`.
#[derive(Args, Debug)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    lab: LabOption,
    /// Number of nodes [default: 3, or that of the existing lab]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    nodes: Option<u8>,
    /// Container runtime on each node [default: docker, or that of the existing lab]
    #[arg(long, value_name = "RUNTIME")]
    runtime: Option<Engine>,
    /// Keep the nodes standalone instead of forming a cluster
    #[arg(long)]
    no_cluster: bool,
}

/// `fizz lab down`.
#[derive(Args, Debug)]
pub(crate) struct DownArgs {
    #[command(flatten)]
    lab: LabOption,
}

/// `fizz lab up`. If the lab exists with the same options, this boots the nodes that do not run.
pub(super) async fn up(invocation: &Invocation, args: UpArgs) -> Result<(), CliError> {
    let output = invocation.output;
    let paths = LabPaths::new(args.lab.name.clone());
    let started_at = Instant::now();
    let lock = paths.lock(|| note_lock_wait(&output))?;
    let mut signals = ShutdownSignals::new()?;
    let record = match paths.record()?.filter(|record| record.ready) {
        Some(record) => {
            let record = check_options(&paths, record, &args)?;
            boot_missing(&output, &paths, &lock, record, &mut signals).await?;
            record
        }
        None => {
            let created = create(&output, &paths, &lock, &args, &mut signals).await;
            if created.is_err() {
                note(&output, &format!(" Lab {}  Failed to start, removing", paths.name));
                boot::remove_lab(&paths)?;
            }
            created?
        }
    };
    let nodes = counted(record.nodes, "node");
    let seconds = started_at.elapsed().as_secs_f64();
    note(&output, &format!(" Lab {}  Up: {nodes} in {seconds:.1} s", paths.name));
    Ok(())
}

/// Creates a lab.
async fn create(
    output: &Output,
    paths: &LabPaths,
    lock: &Lock,
    args: &UpArgs,
    signals: &mut ShutdownSignals,
) -> Result<LabRecord, CliError> {
    let runtime = args.runtime.unwrap_or(Engine::Docker);
    engine::require_programs(
        runtime.required_programs(),
        &format!("a lab with --runtime {runtime}"),
    )?;
    // An earlier creation may have been interrupted.
    boot::clean_up(paths)?;
    let record = paths.create_record(LabRecord {
        number: 0,
        nodes: args.nodes.unwrap_or(NODES_DEFAULT),
        runtime,
        cluster: !args.no_cluster,
        ready: false,
    })?;
    boot_missing(output, paths, lock, record, signals).await?;
    let record = LabRecord { ready: true, ..record };
    paths.write_record(record)?;
    Ok(record)
}

/// Boots the nodes that do not run, and makes a cluster of a new lab's nodes.
async fn boot_missing(
    output: &Output,
    paths: &LabPaths,
    lock: &Lock,
    record: LabRecord,
    signals: &mut ShutdownSignals,
) -> Result<(), CliError> {
    let is_cancelled = Arc::new(AtomicBool::new(false));
    let boot_paths = paths.clone();
    let lock = lock.share()?;
    let task_is_cancelled = Arc::clone(&is_cancelled);
    let mut boot_task = spawn_blocking(move || {
        boot::boot_nodes(&boot_paths, &lock, record, &record.nodes(), &task_is_cancelled)
    });
    let result = tokio::select! {
        result = &mut boot_task => result,
        status = signals.next() => {
            // The caller removes the lab, and nothing of it may be created meanwhile.
            is_cancelled.store(true, Ordering::Relaxed);
            drop(boot_task.await);
            return Err(CliError::Exit(status));
        }
    };
    result.map_err(|error| CliError::Failed(error.to_string()))??;
    tokio::select! {
        result = set_up(output, paths, record) => result,
        status = signals.next() => Err(CliError::Exit(status)),
    }
}

/// Waits until all nodes are ready, and makes a cluster of a new lab's nodes.
async fn set_up(output: &Output, paths: &LabPaths, record: LabRecord) -> Result<(), CliError> {
    for node in record.nodes() {
        boot::wait_until_ready(paths, node).await?;
        note(output, &format!(" Node {node}  Listening on {}", paths.host(node)));
    }
    if record.cluster {
        if !record.ready {
            cluster::create(paths, record).await?;
        }
        // With injected faults, nodes may not be able to see one another.
        if paths.faults()? == Faults::default() {
            cluster::wait_until_all_alive(paths, record).await?;
            note(output, &format!(" Cluster  {} connected", counted(record.nodes, "node")));
        }
    }
    Ok(())
}

/// Returns the record if the lab has the options that are given, else an error.
fn check_options(
    paths: &LabPaths,
    record: LabRecord,
    args: &UpArgs,
) -> Result<LabRecord, CliError> {
    let has_same_options = args.nodes.is_none_or(|nodes| nodes == record.nodes)
        && args.runtime.is_none_or(|engine| engine == record.runtime)
        && (!args.no_cluster || !record.cluster);
    if has_same_options {
        return Ok(record);
    }
    Err(CliError::Failed(format!(
        "lab `{name}` already exists with {} and --runtime {}{}; remove it with `sudo fizz lab down --name {name}`, or \
         choose another --name",
        counted(record.nodes, "node"),
        record.runtime,
        if record.cluster { " as one cluster" } else { "" },
        name = paths.name,
    )))
}

/// `fizz lab down`. If the lab does not exist, this only prints a warning.
pub(super) fn down(invocation: &Invocation, args: DownArgs) -> Result<(), CliError> {
    let output = invocation.output;
    let paths = LabPaths::new(args.lab.name);
    let started_at = Instant::now();
    if !paths.exists() && namespace_holders(&paths)?.0.is_empty() {
        output.warn(&format!("lab `{}` does not exist", paths.name));
        return Ok(());
    }
    let _lock = paths.lock(|| note_lock_wait(&output))?;
    boot::remove_lab(&paths)?;
    let seconds = started_at.elapsed().as_secs_f64();
    note(&output, &format!(" Lab {}  Removed in {seconds:.1} s", paths.name));
    Ok(())
}

/// Prints a progress line, unless the command is quiet.
pub(super) fn note(output: &Output, text: &str) {
    match output.progress {
        ProgressMode::Quiet => {}
        ProgressMode::Auto | ProgressMode::Tty | ProgressMode::Plain => output.note(text),
    }
}

/// Prints that the command waits for the lab's lock.
pub(super) fn note_lock_wait(output: &Output) {
    note(output, " Waiting for another `fizz lab` command");
}

/// Locks an existing lab, so that no other command changes it meanwhile.
pub(super) fn lock_lab(
    output: &Output,
    lab: LabOption,
) -> Result<(LabPaths, LabRecord, Lock), CliError> {
    let paths = LabPaths::new(lab.name);
    // Locking creates the lab's directory, so this checks first that the lab exists.
    paths.require_record()?;
    let lock = paths.lock(|| note_lock_wait(output))?;
    let record = paths.require_record()?;
    Ok((paths, record, lock))
}
