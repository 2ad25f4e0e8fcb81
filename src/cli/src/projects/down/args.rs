//! The options of `fizz down`.

use clap::Args;

/// Which images `down` removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum RemoveImages {
    /// Only built images without a custom tag.
    Local,
    /// All images used by services.
    All,
}

/// `fizz down`.
#[derive(Args, Debug, Default)]
pub(crate) struct DownArgs {
    /// Services to remove [default: those of the Compose file whose profiles are active]
    pub(crate) services: Vec<String>,
    /// Remove the named and anonymous volumes of these services, unless other services use them
    #[arg(short, long)]
    pub(crate) volumes: bool,
    /// Remove images used by services; `local` removes only those without a custom tag
    #[arg(long, value_name = "WHICH")]
    pub(crate) rmi: Option<RemoveImages>,
    /// Remove containers for services not defined in the Compose file
    #[arg(long)]
    pub(crate) remove_orphans: bool,
    /// Specify a shutdown timeout in seconds
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// Don't ask to confirm changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
}
