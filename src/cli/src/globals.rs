//! The global options, which every command accepts. They may stand before or after the command.

use clap::{ArgMatches, Args};
use fizz_client::{
    Client, Notifier, ProjectOptions,
    context::choice::{
        CONTEXT_VARIABLE, DaemonChoice, DaemonOptions, HOST_VARIABLE, choose_daemon,
    },
};

use super::{
    error::CliError,
    output::{Ansi, ProgressMode},
};

/// The global options.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Global options")]
pub(super) struct Globals {
    /// Compose file; repeat to merge several, or use `-` for standard input
    #[arg(short, long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(super) file: Vec<String>,
    /// Project name
    #[arg(short, long, value_name = "NAME")]
    pub(super) project_name: Option<String>,
    /// Profile to enable
    #[arg(long, value_name = "NAME")]
    pub(super) profile: Vec<String>,
    /// Environment file to use instead of `.env`
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    pub(super) env_file: Vec<String>,
    /// Project directory [default: the directory of the first Compose file]
    #[arg(long, value_name = "DIR", value_hint = clap::ValueHint::DirPath)]
    pub(super) project_directory: Option<String>,
    /// Daemon socket, or https://NODE,... with an access token in FIZZ_TOKEN_FILE (also FIZZ_HOST) [default:
    /// unix:///run/fizz/fizz.sock]
    #[arg(long, value_name = "unix://PATH")]
    pub(super) host: Option<String>,
    /// Context to use (also FIZZ_CONTEXT) [default: the one set by `fizz context use`]
    #[arg(long, value_name = "CONTEXT")]
    pub(super) context: Option<String>,
    /// Treat Compose file warnings as errors
    #[arg(long)]
    pub(super) strict: bool,
    /// When to use colours and animated output [default: auto]
    #[arg(long, value_name = "WHEN")]
    pub(super) ansi: Option<Ansi>,
    /// Type of progress output [default: auto]
    #[arg(long, value_name = "TYPE")]
    pub(super) progress: Option<ProgressMode>,
}

impl Globals {
    /// Merges the options after the command into those before it. A single value is replaced; lists are joined.
    pub(super) fn merge(&mut self, later: Self) {
        self.file.extend(later.file);
        self.profile.extend(later.profile);
        self.env_file.extend(later.env_file);
        self.project_name = later.project_name.or(self.project_name.take());
        self.project_directory = later.project_directory.or(self.project_directory.take());
        self.host = later.host.or(self.host.take());
        self.context = later.context.or(self.context.take());
        self.strict |= later.strict;
        self.ansi = later.ansi.or(self.ansi);
        self.progress = later.progress.or(self.progress);
    }

    /// The options that select the project.
    pub(super) fn project_options(&self) -> ProjectOptions {
        ProjectOptions {
            files: self.file.clone(),
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            project_name: self.project_name.clone(),
            project_directory: self.project_directory.clone(),
            strict: self.strict,
        }
    }

    /// The client of the selected daemon. Many commands need no daemon, so only a request reports an invalid selection.
    pub(super) fn client(&self, notifier: Option<Notifier>) -> Client {
        let client = self.daemon_choice().and_then(|choice| Client::new(&choice, notifier.clone()));
        client.unwrap_or_else(|error| Client::unavailable(&error, notifier))
    }

    /// The daemon that these options select, or else the environment.
    pub(super) fn daemon_choice(&self) -> Result<DaemonChoice, CliError> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let options = DaemonOptions { host: self.host.clone(), context: self.context.clone() };
        let variables =
            DaemonOptions { host: variable(HOST_VARIABLE), context: variable(CONTEXT_VARIABLE) };
        choose_daemon(options, variables).map_err(CliError::Usage)
    }
}

/// The global options that stand after a command. An option of the command's own with the same name but another type is
/// left out.
pub(super) fn globals_after_command(matches: &ArgMatches) -> Globals {
    let get_many = |id| match matches.try_get_many::<String>(id) {
        Ok(values) => values.into_iter().flatten().cloned().collect(),
        Err(_) => Vec::new(),
    };
    let get_one = |id| matches.try_get_one::<String>(id).ok().flatten().cloned();
    Globals {
        file: get_many("file"),
        project_name: get_one("project_name"),
        profile: get_many("profile"),
        env_file: get_many("env_file"),
        project_directory: get_one("project_directory"),
        host: get_one("host"),
        context: get_one("context"),
        strict: matches.try_get_one("strict").ok().flatten().copied().unwrap_or_default(),
        ansi: matches.try_get_one("ansi").ok().flatten().copied(),
        progress: matches.try_get_one("progress").ok().flatten().copied(),
    }
}
