//! `fizz daemon`: the event loop around a [`Node`](fizz_node::Node), the state machine that makes all decisions.
//!
//! The [event loop](event_loop) is connected by bounded queues to the API, to the
//! [observer](containers::observer) that follows the container runtime, and to the [executor](containers::executor) and
//! the [prober](containers::prober), which carry out what the node decides. Containers keep running when the daemon stops
//! or is killed: the next daemon finds them by their labels.
//!
//! Signals: SIGTERM and SIGINT stop the daemon. SIGHUP only logs a warning: the configuration is read at the start, and
//! a restart does not affect containers.

mod activity;
mod alerts;
pub mod args;
mod background;
mod backup;
mod certificate_manager;
pub mod clock;
mod components;
pub mod config;
mod containers;
mod cooldown;
mod data;
mod delivery;
pub mod doctor;
mod duty;
mod error;
mod event_log;
mod event_loop;
mod evidence;
mod federation;
mod file_sets;
mod floating;
mod dns_records;
mod reboot;
mod history;
mod job_run;
mod host;
mod http;
pub mod identity;
mod images;
mod listeners;
mod members;
mod mesh;
mod node_handle;
mod outgoing_request;
mod persistence;
mod redaction;
mod sealed_values;
mod services;
mod shared_vault;
pub mod store;
pub mod stream;
pub mod tasks;
mod timekeeping;
mod upgrade;
mod stall;
mod view_schedule;

use std::{io::Write as _, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use fizz_cluster::state::ClusterState;
use nix::sys::prctl::set_dumpable;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};

use alerts::AlertMemory;
use args::DaemonArgs;
use clock::Clock;
use components::assemble;
use config::Config;
use containers::container_runtime::runtime;
pub use containers::fence::run_fence;
pub use containers::{oci_hook::run_oci_hook, pull_times};
pub use data::volume_pass;
pub use delivery::run_loader;
pub use error::DaemonError;
use event_loop::StopReason;
pub use host::host_info;
pub use listeners::socket;
use listeners::socket::ApiSocket;
use persistence::commits::FailedWrite;
use persistence::data_directory::DataDirectory;
use persistence::disk::DirectoryLock;
use tasks::Tasks;
use upgrade::binaries::BinaryStore;
use upgrade::{Candidate, PendingCandidate, TrialResult};

/// The threads that run tasks, and the threads for blocking work, such as the history and small files. A
/// disk that hangs blocks up to six of them.
const WORKER_THREADS: usize = 2;
const BLOCKING_THREADS_MAX: usize = 12;

/// The limit of the tasks that belong to no group of their own.
const LASTING_TASKS_MAX: usize = 32;

/// How long the daemon's tasks may take to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the daemon until it is asked to stop.
pub fn run(args: &DaemonArgs) -> ExitCode {
    exit_code_of("daemon", if args.check { check(args) } else { start(args) })
}

/// Removes what a stopped daemon has left: network interfaces, floating addresses, firewall rules, eBPF programs, the HTTP proxy, the
/// relay, and its own images.
pub fn reset(args: &DaemonArgs) -> ExitCode {
    exit_code_of("reset", if args.check { check(args) } else { remove_kernel_state(args) })
}

fn exit_code_of(command: &str, result: Result<(), DaemonError>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Standard error may be closed, and then the error cannot be reported.
            let _ = writeln!(std::io::stderr(), "fizz {command}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn check(args: &DaemonArgs) -> Result<(), DaemonError> {
    Config::load(args)?;
    Ok(writeln!(std::io::stdout(), "the configuration is valid")?)
}

fn start(args: &DaemonArgs) -> Result<(), DaemonError> {
    let config = Config::load(args)?;
    upgrade::check_predecessor()?;
    BinaryStore::at(&config.data_dir).exec_chosen();
    let flush = host::logging::start(&config.logging);
    // A core dump would contain the cluster's keys and secrets. `LimitCORE=0` does not prevent one that is piped to a
    // program (core(5)).
    if let Err(error) = set_dumpable(false) {
        warn!(%error, "can't disable core dumps, which would contain the cluster's secrets");
    }
    host::systemd::load_stored_sockets();
    host::allocator::configure();
    let async_runtime = async_runtime()?;
    let new_binary = async_runtime.block_on(run_and_upgrade(&config));
    // Without a timeout, a thread that waits for a hanging disk would keep the process from ending.
    async_runtime.shutdown_timeout(STOP_TIMEOUT);
    let Some(binary) = new_binary? else { return Ok(()) };
    drop(flush);
    Err(upgrade::binaries::exec_binary(&binary).into())
}

fn remove_kernel_state(args: &DaemonArgs) -> Result<(), DaemonError> {
    let config = Config::load(args)?;
    let _flush = host::logging::start(&config.logging);
    // Without a data directory, no daemon runs, and the lock must not create the directory.
    let data_dir = Some(&config.data_dir).filter(|path| path.exists());
    let _lock = data_dir.map(|path| DirectoryLock::acquire(path)).transpose()?;
    let async_runtime = async_runtime()?;
    async_runtime.block_on(floating::release(|_| true));
    async_runtime.block_on(http::stop_proxy(&config))?;
    async_runtime.block_on(federation::stop_relay(&config))?;
    async_runtime.block_on(async { containers::leftovers::remove(&*runtime(&config)).await });
    Ok(async_runtime.block_on(mesh::remove_mesh(&config))?)
}

fn async_runtime() -> Result<tokio::runtime::Runtime, std::io::Error> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKER_THREADS)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name("fizz")
        .enable_all()
        .build()
}

/// Runs the node until the daemon must stop. Stops the node for an upgrade, and tests the new binary in a *trial*: a
/// run as a child process. If the binary is ready, returns its path: it must replace this process.
async fn run_and_upgrade(config: &Config) -> Result<Option<PathBuf>, DaemonError> {
    let clock = Clock::start();
    let binaries = BinaryStore::at(&config.data_dir);
    persistence::disk::make_directory(&config.data_dir, 0o700)?;
    while let Some(Candidate { binary, started }) = run_node(config, clock).await? {
        // Recorded before the trial, in case this process dies during it.
        binaries.record_failure(started, "the daemon exited while testing the new binary");
        let path = binaries.path(binary);
        let why = match upgrade::run_trial(&path, config).await? {
            TrialResult::Ready => match binaries.choose(binary) {
                Ok(()) => return Ok(Some(path)),
                Err(why) => why,
            },
            TrialResult::Failed(why) => why,
            TrialResult::Stopped => return Ok(None),
        };
        warn!(why, "rolling back to the previous binary");
        binaries.record_failure(started, &why);
    }
    Ok(None)
}

/// Runs one incarnation (a run from start to stop) of the node after the other: the node restarts when it joins or
/// leaves a cluster. Returns the binary to test in a trial, or `None` if the daemon must stop.
async fn run_node(config: &Config, clock: Clock) -> Result<Option<Candidate>, DaemonError> {
    let _lock = DirectoryLock::acquire(&config.data_dir)?;
    let mut socket = listeners::socket::listen(&config.api)?;
    let mut outage = None;
    let pending_candidate = PendingCandidate::default();
    let alerts = AlertMemory::default();
    loop {
        let (data, state) = DataDirectory::open(config)?;
        // After a failed write, and in the trial of an upgrade, this machine was the node a moment ago.
        let quarantine = if outage.is_none() && !upgrade::is_trial() {
            members::duplicate::find(config, &data, &state).await
        } else {
            None
        };
        let stop_reason = match quarantine {
            Some(quarantine) => run_quarantine(config, quarantine, &socket).await?,
            None => {
                let disk = (data, state);
                let outage = outage.take();
                run_incarnation(
                    config,
                    clock,
                    disk,
                    &mut socket,
                    &pending_candidate,
                    outage,
                    alerts.clone(),
                )
                .await?
            }
        };
        match stop_reason {
            StopReason::Restart => match pending_candidate.take() {
                Some(candidate) => return Ok(Some(candidate)),
                None => info!("restarting the node"),
            },
            StopReason::WriteFailed(failed) => {
                warn!(why = %failed.why, "continuing from the state on disk; changes are refused until the disk is \
                     writable again");
                outage = Some(failed);
            }
            StopReason::Stopped | StopReason::LeftCluster => break,
        }
    }
    info!("fizz has stopped; containers keep running");
    Ok(None)
}

/// Keeps a daemon from running its node, because another machine does.
async fn run_quarantine(
    config: &Config,
    quarantine: members::duplicate::Quarantine,
    socket: &ApiSocket,
) -> Result<StopReason, DaemonError> {
    let tasks = Tasks::new(LASTING_TASKS_MAX);
    listen_for_signals(&tasks, None)?;
    let doctor = Arc::new(doctor::Doctor::without_daemon(config.clone()));
    quarantine.run(config, socket, doctor, &tasks).await;
    let is_stopping = tasks.stopping().is_cancelled();
    tasks.stop(STOP_TIMEOUT).await;
    Ok(if is_stopping { StopReason::Stopped } else { StopReason::Restart })
}

/// Runs one incarnation of the node. If it stops for a trial, it puts the binary into `pending_candidate`. `outage` is
/// the write that failed in the previous incarnation, if there was one.
async fn run_incarnation(
    config: &Config,
    clock: Clock,
    (data, state): (DataDirectory, ClusterState),
    socket: &mut ApiSocket,
    pending_candidate: &PendingCandidate,
    outage: Option<FailedWrite>,
    alerts: AlertMemory,
) -> Result<StopReason, DaemonError> {
    let me = data.identity.id();
    let tasks = Tasks::new(LASTING_TASKS_MAX);
    let (mut event_loop, services, background) =
        assemble(config, &data, state, clock, alerts, &tasks).await?;
    event_loop.commits.set_outage(outage);
    background.start(&services, Arc::clone(&socket.listener), pending_candidate.clone(), &tasks);
    listen_for_signals(&tasks, Some(services.node.clone()))?;
    info!(
        node = %me,
        name = %config.node.name,
        cluster = data.store.cluster_name()?,
        runtime = ?config.runtime.kind,
        socket = %config.api.socket.display(),
        version = env!("CARGO_PKG_VERSION"),
        "fizz is running"
    );
    host::systemd::ready(&format!("node {}", config.node.name));
    let stop_reason = event_loop.run(tasks.stopping(), services.admin.restart_requested())?;
    if stop_reason == StopReason::Stopped {
        host::systemd::stopping();
        socket.remove_file();
    }
    tasks.stop(STOP_TIMEOUT).await;
    history::close(&services.recorder.history, stop_reason == StopReason::LeftCluster).await;
    match stop_reason {
        StopReason::LeftCluster => {
            floating::release(|_| true).await;
            data.store.remove()?;
            identity::write_vault(&config.data_dir, None)?;
            identity::remove_mesh_key(&config.data_dir)?;
            if let Some(mesh) = &services.mesh {
                mesh.close().await;
                containers::leftovers::remove(&*services.runtime).await;
            }
            Ok(StopReason::Restart)
        }
        stop_reason @ (StopReason::Stopped | StopReason::Restart | StopReason::WriteFailed(_)) => {
            Ok(stop_reason)
        }
    }
}

/// Stops the daemon on SIGTERM and SIGINT.
fn listen_for_signals(
    tasks: &Tasks,
    node: Option<node_handle::NodeHandle>,
) -> Result<(), std::io::Error> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    let stop = tasks.stopping();
    tasks.spawn("signals", async move {
        loop {
            tokio::select! {
                _ = terminate.recv() => break,
                _ = interrupt.recv() => break,
                _ = hang_up.recv() => warn!(
                    "ignoring SIGHUP; restart fizz to reload its configuration (containers keep running)"
                ),
            }
        }
        info!("stopping");
        if let Some(node) = &node {
            data::shutdown::prevent_failovers(node).await;
        }
        stop.cancel();
    });
    Ok(())
}
