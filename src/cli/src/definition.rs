//! Builds clap's definition of the command line from the commands, the global options and the daemon's settings.
//!
//! The global options may stand before or after the command, so they are added to each command. A global option loses its
//! short form where the command uses the same letter itself (`logs -f` follows, `run -p` publishes).

use std::ffi::OsString;

use clap::{Arg, ArgMatches, Args, Command, CommandFactory, parser::ValueSource};

use crate::{
    args::{self, Cli, GROUPS},
    dry_run,
    edition::Edition,
    globals::Globals,
    help,
};

/// The definition of the command line. `D` are the daemon's arguments.
#[must_use]
pub fn command<D: Args>() -> Command {
    Definition::with_daemon::<D>().build()
}

/// What differs between the command lines of the binaries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Definition {
    pub(crate) edition: Edition,
    /// Adds the daemon's settings. With a type parameter in its place, every command would be compiled for each binary.
    add_settings: fn(Command) -> Command,
}

impl Definition {
    pub(crate) const CLIENT: Self =
        Self { edition: Edition::Client, add_settings: std::convert::identity };

    pub(crate) fn with_daemon<D: Args>() -> Self {
        Self { edition: Edition::Full, add_settings: D::augment_args }
    }

    /// The whole definition.
    pub(crate) fn build(self) -> Command {
        help::describe(self.with_options(|_| true), &GROUPS)
    }

    /// Parses a command line. Building the whole definition takes longer than most commands do, so only errors and help
    /// get it.
    pub(crate) fn parse(self, arguments: &[OsString]) -> Result<(Cli, ArgMatches), clap::Error> {
        let matches = self
            .with_options(|command| is_named(command, arguments))
            .try_get_matches_from(arguments);
        let matches = matches.or_else(|_| self.build().try_get_matches_from(arguments))?;
        self.edition.check(&matches)?;
        Ok((args::parse(&matches, |matches| self.given_settings(matches))?, matches))
    }

    /// The options of the daemon's settings that a command line has, such as `--config`.
    fn given_settings(self, matches: &ArgMatches) -> Vec<String> {
        let settings = (self.add_settings)(Command::new("settings"));
        let given = settings.get_arguments().filter(|arg| {
            matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine)
        });
        given.filter_map(Arg::get_long).map(|name| format!("--{name}")).collect()
    }

    /// All commands, of which the selected ones have the global options and the settings.
    fn with_options(self, is_selected: impl Fn(&Command) -> bool) -> Command {
        let globals: Vec<Arg> =
            Globals::augment_args(Command::new("globals")).get_arguments().cloned().collect();
        self.edition.adapt(Cli::command()).mut_subcommands(|command| {
            if !is_selected(&command) {
                return command;
            }
            let name = command.get_name().to_owned();
            let command = dry_run::add_option(command, &name);
            match name.as_str() {
                "daemon" | "reset" => self.with_settings(command),
                "doctor" => {
                    let heading = "Daemon settings (used when no daemon is running)";
                    with_globals(self.with_settings(command.next_help_heading(heading)), &globals)
                }
                _ => with_globals(command, &globals),
            }
        })
    }

    /// The settings have a description, which must not replace that of the command.
    fn with_settings(self, command: Command) -> Command {
        let about = command.get_about().cloned().unwrap_or_default();
        (self.add_settings)(command).about(about).long_about(None)
    }
}

fn is_named(command: &Command, arguments: &[OsString]) -> bool {
    let mut names = command.get_all_aliases().chain([command.get_name()]);
    names.any(|name| arguments.iter().any(|argument| argument == name))
}

fn with_globals(command: Command, globals: &[Arg]) -> Command {
    let mut command = command.mut_subcommands(|subcommand| with_globals(subcommand, globals));
    if command.has_subcommands() && !command.is_args_conflicts_with_subcommands_set() {
        return command;
    }
    for global in globals {
        let is_defined = command.get_arguments().any(|other| {
            other.get_id() == global.get_id() || other.get_long() == global.get_long()
        });
        if is_defined {
            continue;
        }
        let short = global.get_short();
        let is_short_taken = command.get_arguments().any(|argument| argument.get_short() == short);
        let arg = if is_short_taken { global.clone().short(None) } else { global.clone() };
        command = command.arg(arg);
    }
    command
}
