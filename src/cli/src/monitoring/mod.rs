//! The commands about the health and the past of the cluster.

mod alert;
pub(crate) mod audit;
pub(crate) mod charts;
mod console;
pub(crate) mod exits;
mod notify;
pub(crate) mod period;
mod status;

use clap::Subcommand;

use crate::{error::CliError, invocation::Invocation};

#[derive(Debug, Subcommand)]
pub(crate) enum MonitoringCommand {
    /// Show whether everything in the cluster is all right, and what is not
    Status(status::StatusArgs),
    /// Open the web console, or publish it
    Console(console::ConsoleArgs),
    /// List and silence alerts
    #[command(subcommand, visible_alias = "alerts")]
    Alert(alert::AlertCommand),
    /// Manage the channels that receive notifications
    #[command(subcommand)]
    Notify(notify::NotifyCommand),
    /// Show who changed what, from where, and with which result
    Audit(audit::AuditArgs),
}

pub(crate) async fn run(
    invocation: &Invocation,
    command: MonitoringCommand,
) -> Result<(), CliError> {
    match command {
        MonitoringCommand::Status(args) => status::status(invocation, args).await,
        MonitoringCommand::Console(args) => console::console(invocation, args).await,
        MonitoringCommand::Alert(command) => alert::alert(invocation, command).await,
        MonitoringCommand::Notify(command) => notify::notify(invocation, command).await,
        MonitoringCommand::Audit(args) => audit::audit(invocation, args).await,
    }
}
