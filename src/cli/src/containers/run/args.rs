//! The options of `fizz run`.

use std::path::PathBuf;

use clap::Args;

use crate::images::pull::PullWhen;

/// `fizz run`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct RunArgs {
    /// Run container in background and print container ID
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Automatically remove the container when it exits
    #[arg(long)]
    pub(crate) rm: bool,
    /// Set environment variables
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub(crate) env: Vec<String>,
    /// Set environment variables from file
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(crate) env_from_file: Vec<PathBuf>,
    /// Add Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    pub(crate) cap_add: Vec<String>,
    /// Drop Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    pub(crate) cap_drop: Vec<String>,
    /// Run as specified username or uid
    #[arg(short, long)]
    pub(crate) user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long)]
    pub(crate) workdir: Option<String>,
    /// Override the entrypoint of the image
    #[arg(long)]
    pub(crate) entrypoint: Option<String>,
    /// Add or override a label
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub(crate) label: Vec<String>,
    /// Assign a name to the container
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Don't start linked services
    #[arg(long)]
    pub(crate) no_deps: bool,
    /// Publish a container's port(s) to the host
    #[arg(short, long, value_name = "PORTS")]
    pub(crate) publish: Vec<String>,
    /// Run command with all service's ports enabled and mapped to the host
    #[arg(short = 'P', long, conflicts_with = "publish")]
    pub(crate) service_ports: bool,
    /// Keep STDIN open even if not attached (always on; accepted for compatibility)
    #[arg(short, long, hide = true)]
    pub(crate) interactive: bool,
    /// Allocate a pseudo-TTY (on when standard output is a terminal; accepted for compatibility)
    #[arg(short, long, hide = true, overrides_with = "no_tty")]
    pub(crate) tty: bool,
    /// Disable pseudo-TTY allocation
    #[arg(short = 'T', long = "no-tty", visible_alias = "no-TTY")]
    pub(crate) no_tty: bool,
    /// Use the service's network aliases in the networks the container connects to
    #[arg(long)]
    pub(crate) use_aliases: bool,
    /// Bind mount a volume
    #[arg(short, long, value_name = "VOLUME")]
    pub(crate) volume: Vec<String>,
    /// Build the images of services that are not deployed yet
    #[arg(long)]
    pub(crate) build: bool,
    /// When to pull the images of services that are not deployed yet
    #[arg(long, value_name = "POLICY")]
    pub(crate) pull: Option<PullWhen>,
    /// Pull without printing progress information
    #[arg(long)]
    pub(crate) quiet_pull: bool,
    /// Suppress the build output
    #[arg(long)]
    pub(crate) quiet_build: bool,
    /// Print no progress of pulls and builds
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Remove containers for services not defined in the Compose file
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// Don't ask to confirm changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// The service
    pub(crate) service: String,
    /// The command and its arguments
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) command: Vec<String>,
}
