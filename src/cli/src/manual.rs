//! Man pages, generated from the definition of the command line: all as files for packages, or one on the terminal.

use std::{
    ffi::OsString,
    io::{self, IsTerminal, Write},
    path::PathBuf,
    process::{Command, Stdio},
};

use clap::Args;

use super::error::CliError;

/// `fizz man`.
#[derive(Args, Debug)]
pub(super) struct ManArgs {
    /// Directory to write the man pages to
    #[arg(value_hint = clap::ValueHint::DirPath)]
    pub(super) directory: PathBuf,
}

/// `fizz man`.
pub(super) fn man(root: clap::Command, args: &ManArgs) -> Result<(), CliError> {
    let failed = || CliError::io(format!("can't write man pages to {}", args.directory.display()));
    std::fs::create_dir_all(&args.directory).map_err(failed())?;
    clap_mangen::generate_to(root, &args.directory).map_err(failed())
}

/// For `fizz help COMMAND` on a terminal: shows the command's man page with `man`, and returns whether that succeeded.
pub(super) fn show_page(clap_command: &clap::Command, arguments: &[OsString]) -> bool {
    let page = match arguments {
        [_, help, command @ ..] if help == "help" && !command.is_empty() => {
            render_page(clap_command, command)
        }
        _ => None,
    };
    let Some(page) = page else { return false };
    io::stdout().is_terminal() && run_man(&page).unwrap_or(false)
}

/// The man page of a command, if there is a command of that name.
fn render_page(clap_command: &clap::Command, command: &[OsString]) -> Option<Vec<u8>> {
    let mut root = clap_command.clone().disable_help_subcommand(true);
    root.build();
    let command = command.iter().try_fold(&root, |parent, name| parent.find_subcommand(name))?;
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).render(&mut page).ok()?;
    Some(page)
}

/// Shows a page with `man`. Returns whether that succeeded.
fn run_man(page: &[u8]) -> io::Result<bool> {
    if man_is_stub()? {
        return Ok(false);
    }
    let mut man = Command::new("man");
    let mut man = man.args(["-l", "-"]).stdin(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    // If a write fails, the exit status of `man` says why, so this waits for it first.
    let written = man.stdin.take().map(|mut stdin| stdin.write_all(page));
    Ok(man.wait()?.success() && written.is_some_and(|written| written.is_ok()))
}

/// Whether `man` is the stub of Ubuntu's minimal images. It shows no pages, but succeeds with any arguments.
fn man_is_stub() -> io::Result<bool> {
    let mut man = Command::new("man");
    man.arg("--no-such-option").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Ok(man.status()?.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Args, Debug)]
    struct DaemonArgs {}

    #[test]
    fn commands_and_their_subcommands_have_pages() {
        let clap_command = crate::command::<DaemonArgs>();
        let page = |names: &[&str]| {
            let names: Vec<OsString> = names.iter().map(OsString::from).collect();
            render_page(&clap_command, &names).map(|page| String::from_utf8(page).unwrap())
        };
        assert!(page(&["up"]).unwrap().contains("fizz\\-up \\- Create and start containers"));
        assert!(page(&["node", "ls"]).unwrap().contains("fizz\\-node\\-ls \\- List nodes"));
        assert_eq!(page(&["upp"]), None);
    }
}
