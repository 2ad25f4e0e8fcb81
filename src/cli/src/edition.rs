//! The two kinds of Fizz binaries: the full one for Linux, and a client for any system.

use clap::{Arg, ArgMatches, Command, error::ErrorKind};

/// The commands that only the full binary has.
const NODE_COMMANDS: [&str; 4] = ["daemon", "lab", "reset", "wireguard-device"];

/// What a binary contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edition {
    /// All commands and the daemon.
    Full,
    /// The commands that use the API.
    Client,
}

impl Edition {
    /// Adapts the definition of the command line. A client hides the other commands, and accepts any arguments for them,
    /// so that [`Self::check`] can explain why they are missing.
    pub(crate) fn adapt(self, root: Command) -> Command {
        if self == Self::Full {
            return root;
        }
        let arguments = Arg::new("arguments").num_args(..).allow_hyphen_values(true);
        let stub =
            |name| Command::new(name).hide(true).disable_help_flag(true).arg(arguments.clone());
        // Daemons refuse to be upgraded to a binary whose `--version` does not begin with `fizz `.
        let root = root.display_name("fizz-client");
        NODE_COMMANDS.into_iter().fold(root, |root, name| match root.find_subcommand(name) {
            Some(_) => root.mut_subcommand(name, |_| stub(name)),
            None => root.subcommand(stub(name)),
        })
    }

    /// Refuses a command that this binary does not have.
    pub(crate) fn check(self, matches: &ArgMatches) -> Result<(), clap::Error> {
        match matches.subcommand_name() {
            Some(name) if self == Self::Client && NODE_COMMANDS.contains(&name) => {
                let message = format!(
                    "`fizz {name}` needs the full binary on Linux, and this one is only a client\n  hint: set up a \
                     server with `fizz node add USER@HOST`\n"
                );
                Err(clap::Error::raw(ErrorKind::InvalidSubcommand, message))
            }
            Some(_) | None => Ok(()),
        }
    }
}
