//! The command line. It adds options, prompts and printing to `fizz_client`, the client of the daemon's HTTP API.

mod action_plan;
mod args;
mod cluster;
mod completion;
mod compose_options;
mod containers;
mod context;
mod data;
mod definition;
mod deployment;
mod dry_run;
mod edition;
mod error;
mod globals;
mod help;
mod images;
mod invocation;
#[cfg(target_os = "linux")]
mod lab;
mod manual;
mod missed_nodes;
mod monitoring;
mod networking;
mod option_names;
mod output;
mod projects;
mod rehearsal;
mod security;
mod signals;
mod sources;
mod version;

use std::{ffi::OsString, path::PathBuf, process::ExitCode};

use args::{Cli, Command};
use clap::{ArgMatches, error::ErrorKind};
pub use cluster::doctor::Examine;
use cluster::doctor::LocalExamination;
use definition::Definition;
pub use definition::command;
use error::CliError;
use futures_util::future::LocalBoxFuture;
use invocation::Invocation;
use missed_nodes::{MissedNodes, acts_on_existing_containers};
use output::Output;
use rehearsal::Rehearsal;

/// The size of the main thread's stack on Linux. Windows has an eighth of it.
const STACK_BYTES: usize = 8 << 20;

/// What the process does after the command line was parsed.
#[derive(Debug)]
pub enum MainAction<D> {
    /// Exit, as the command is done.
    Done(ExitCode),
    /// Run the daemon with these arguments.
    Daemon(D),
    /// Remove what a daemon with these arguments has left on this machine.
    Reset(D),
    /// Run a WireGuard device in user space.
    WireguardDevice {
        /// The name of the network interface.
        name: String,
        /// The path of the socket for its configuration.
        control: PathBuf,
    },
}

/// Parses the command line, and runs the command if it is one of a client. The caller runs the daemon and its child
/// processes. `D` are the daemon's arguments. `examine` checks this machine for `fizz doctor` if no daemon answers.
#[must_use]
pub fn invoke<D: clap::Args>(
    arguments: impl IntoIterator<Item = OsString>,
    examine: Examine<D>,
) -> MainAction<D> {
    let definition = Definition::with_daemon::<D>();
    let (cli, matches) = match parse(definition, &Vec::from_iter(arguments)) {
        Ok(parsed) => parsed,
        Err(code) => return MainAction::Done(code),
    };
    let settings = || D::from_arg_matches(matches.subcommand().map_or(&matches, |(_, it)| it));
    let refuse = |error| MainAction::Done(report(&error));
    if let Command::Daemon = cli.command {
        return settings().map_or_else(refuse, MainAction::Daemon);
    }
    if let Command::Reset = cli.command {
        return settings().map_or_else(refuse, MainAction::Reset);
    }
    if let Command::WireguardDevice(args::WireguardDeviceArgs { name, control }) = cli.command {
        return MainAction::WireguardDevice { name, control };
    }
    let examination = async { examine(settings().map_err(|error| error.to_string())?).await };
    MainAction::Done(run(definition, cli, Box::pin(examination)))
}

/// Runs the command line of a binary without the daemon and the lab, as on macOS and Windows.
pub fn run_client() -> ExitCode {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(client_main);
    thread.ok().and_then(|thread| thread.join().ok()).unwrap_or(ExitCode::FAILURE)
}

fn client_main() -> ExitCode {
    match parse(Definition::CLIENT, &Vec::from_iter(std::env::args_os())) {
        Ok((cli, _)) => {
            let message = "this binary is only a client, so it can't check this machine; select a node with `--context`";
            run(Definition::CLIENT, cli, Box::pin(std::future::ready(Err(message.to_owned()))))
        }
        Err(code) => code,
    }
}

/// Parses the command line. Prints the help or an error instead, and then returns the exit status.
fn parse(definition: Definition, arguments: &[OsString]) -> Result<(Cli, ArgMatches), ExitCode> {
    definition.parse(arguments).map_err(|error| {
        let root = definition.build();
        if error.kind() == ErrorKind::DisplayHelp && manual::show_page(&root, arguments) {
            return ExitCode::SUCCESS;
        }
        report(&option_names::with_typed_names(error, &root, arguments))
    })
}

/// Prints an error of clap, which may also be the help.
fn report(error: &clap::Error) -> ExitCode {
    // If printing fails, there is no way to report that.
    drop(error.print());
    ExitCode::from(u8::from(error.use_stderr()))
}

/// Runs a command of a client, and prints its error.
fn run(definition: Definition, cli: Cli, examination: LocalExamination<'_>) -> ExitCode {
    let globals = &cli.globals;
    let output =
        Output::new(globals.ansi.unwrap_or_default(), globals.progress.unwrap_or_default());
    for warning in cli.compose.warnings() {
        output.warn(warning);
    }
    let status = match run_command(definition, cli, output, examination) {
        Ok(()) => 0,
        Err(error) => {
            output.error(&error);
            error::exit_status(&error)
        }
    };
    ExitCode::from(status)
}

/// Runs a command on a new async runtime.
fn run_command(
    definition: Definition,
    cli: Cli,
    output: Output,
    examination: LocalExamination<'_>,
) -> Result<(), CliError> {
    let Cli { globals, command, is_dry_run, plan_format, .. } = cli;
    let must_reach_all = !is_dry_run && acts_on_existing_containers(&command);
    let missed_nodes = MissedNodes::default();
    let mut client = globals.client(Some(missed_nodes.notifier(output)));
    if is_dry_run {
        client = client.read_only();
    }
    let rehearsal = is_dry_run.then(Rehearsal::default);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(CliError::io("can't start"))?;
    let mut invocation = Invocation {
        globals,
        output,
        client,
        edition: definition.edition,
        remote: None,
        rehearsal,
        has_consent: false.into(),
    };
    let result = runtime.block_on(async {
        invocation.fetch_remote_project().await?;
        let result = dispatch(&invocation, definition, command, examination).await;
        match result {
            // The daemon closes the connections of a token that has become invalid. The refusal explains that.
            Err(error) if error.may_be_lost_connection() => {
                Err(invocation.client.token_refusal().await.unwrap_or(error))
            }
            result => result,
        }
    });
    // A thread may still block on standard input; the process exits without it.
    runtime.shutdown_background();
    if let Some(plan) = invocation.rehearsal.and_then(|it| it.take_plan(result.is_err())) {
        action_plan::print(output, &plan, plan_format)?;
    }
    if must_reach_all {
        return result.and(missed_nodes.into_result());
    }
    result
}

async fn dispatch(
    invocation: &Invocation,
    definition: Definition,
    command: Command,
    examination: LocalExamination<'_>,
) -> Result<(), CliError> {
    // One future of all commands would be as large as the largest, and slow to compile.
    let work: LocalBoxFuture<'_, Result<(), CliError>> = match command {
        Command::Up(args) => Box::pin(deployment::up::up(invocation, args)),
        Command::Down(args) => Box::pin(projects::down::down(invocation, args)),
        Command::Create(args) => Box::pin(deployment::up::create(invocation, args)),
        Command::Ps(args) => Box::pin(containers::ps::ps(invocation, args)),
        Command::Ls(args) => Box::pin(projects::deployments::ls(invocation, args)),
        Command::Logs(args) => Box::pin(containers::logs::logs(invocation, args)),
        Command::Exec(args) => Box::pin(containers::exec::exec(invocation, args)),
        Command::Run(args) => Box::pin(containers::run::run(invocation, args)),
        Command::Attach(args) => Box::pin(containers::attach::attach(invocation, args)),
        Command::Pause(args) => Box::pin(projects::pause::set_paused(invocation, args, true)),
        Command::Unpause(args) => Box::pin(projects::pause::set_paused(invocation, args, false)),
        Command::Start(args) => Box::pin(projects::actions::start(invocation, args)),
        Command::Stop(args) => Box::pin(projects::actions::stop(invocation, args)),
        Command::Restart(args) => Box::pin(projects::actions::restart(invocation, args)),
        Command::Kill(args) => Box::pin(projects::actions::kill(invocation, args)),
        Command::Rm(args) => Box::pin(projects::actions::rm(invocation, args)),
        Command::Scale(args) => Box::pin(projects::actions::scale(invocation, args)),
        Command::Pull(args) => Box::pin(images::pull::pull(invocation, args)),
        Command::Push(args) => Box::pin(images::push::push(invocation, args)),
        Command::Build(args) => Box::pin(images::build::build(invocation, args)),
        Command::Image(command) => Box::pin(images::image::image(invocation, command)),
        Command::Images(args) => Box::pin(images::list::images(invocation, args)),
        Command::Port(args) => Box::pin(networking::port::port(invocation, args)),
        Command::Forward(args) => Box::pin(networking::forward::forward(invocation, args)),
        Command::Stats(args) => Box::pin(containers::stats::stats(invocation, args)),
        Command::Top(args) => Box::pin(containers::top::top(invocation, args)),
        Command::Events(args) => Box::pin(projects::events::events(invocation, args)),
        Command::Inspect(args) => Box::pin(containers::inspect::inspect(invocation, args)),
        Command::Wait(args) => Box::pin(containers::wait::wait(invocation, args)),
        Command::Cp(args) => Box::pin(containers::cp::cp(invocation, args)),
        Command::Context(command) => Box::pin(context::context(invocation, command)),
        Command::Explain(args) => Box::pin(projects::explain::explain(invocation, args)),
        Command::Dns(command) => Box::pin(networking::dns::dns(invocation, command)),
        Command::Ingress(command) => Box::pin(networking::ingress::ingress(invocation, command)),
        Command::Http(command) => Box::pin(networking::http::http(invocation, command)),
        Command::Cert(command) => Box::pin(networking::certificates::cert(invocation, command)),
        Command::Address(command) => Box::pin(networking::address::run(invocation, command)),
        Command::Federation(command) => Box::pin(networking::federation::run(invocation, command)),
        Command::History(args) => Box::pin(projects::history::history(invocation, args)),
        Command::Network(command) => Box::pin(networking::network::network(invocation, command)),
        Command::Rollback(args) => Box::pin(projects::rollout::rollback(invocation, args)),
        Command::Rollout(command) => Box::pin(projects::rollout::rollout(invocation, command)),
        Command::Watch(args) => Box::pin(projects::rollout::watch(invocation, args)),
        Command::Git(command) => Box::pin(sources::git::run(invocation, command)),
        Command::Env(command) => Box::pin(sources::env::run(invocation, command)),
        Command::Volume(command) => Box::pin(data::volumes::volume(invocation, command)),
        Command::Volumes(args) => Box::pin(data::volumes::volumes(invocation, args)),
        Command::Secret(command) => Box::pin(security::secrets::secret(invocation, command)),
        Command::Config(args) => return projects::config::config(invocation, &args),
        Command::Recipe(command) => return projects::recipe::run(&invocation.output, command),
        Command::Init(args) => Box::pin(cluster::init(invocation, args)),
        Command::Join(args) => Box::pin(cluster::join(invocation, args)),
        Command::Leave(args) => Box::pin(cluster::leave(invocation, args)),
        Command::Cluster(command) => Box::pin(cluster::cluster(invocation, command)),
        Command::Token(command) => Box::pin(cluster::tokens::token(invocation, command)),
        Command::Access(command) => Box::pin(security::access::access(invocation, command)),
        Command::Nodes(args) => Box::pin(cluster::nodes::nodes(invocation, args)),
        Command::Node(command) => Box::pin(cluster::nodes::node(invocation, command)),
        Command::Drain(args) => Box::pin(cluster::drain::drain(invocation, args)),
        Command::Cordon(args) => Box::pin(cluster::drain::cordon(invocation, args)),
        Command::Uncordon(args) => Box::pin(cluster::drain::uncordon(invocation, args)),
        Command::Rebalance(args) => Box::pin(cluster::rebalance::rebalance(invocation, args)),
        Command::Monitoring(command) => Box::pin(monitoring::run(invocation, command)),
        Command::Doctor(args) => Box::pin(cluster::doctor::doctor(invocation, args, examination)),
        #[cfg(target_os = "linux")]
        Command::Lab(command) => Box::pin(lab::lab(invocation, command)),
        Command::Version(args) => Box::pin(version::version(invocation, args)),
        Command::Completion(args) => {
            return completion::completion(invocation, &definition.build(), &args);
        }
        Command::Man(args) => return manual::man(definition.build(), &args),
        Command::CompleteNames(args) => {
            Box::pin(completion::names(invocation, definition.build(), args))
        }
        Command::DialStdio(args) => Box::pin(context::dial_stdio(args)),
        // `invoke` has returned these to its caller.
        Command::Daemon | Command::Reset | Command::WireguardDevice(_) => return Ok(()),
    };
    work.await
}
