//! `--dry-run`: what it means for each command. The option may stand before or after the command.
//!
//! A command that is in none of these lists refuses the option. One that accepts it gets a client that sends no request
//! which changes something, so a mistake in its code ends in an error.

use clap::{Arg, ArgAction, ArgMatches, Command, error::ErrorKind};

/// The id of the option after the command. `Cli` gives the same to the one before it.
const ID: &str = "dry_run";

/// The commands that show their plan.
const PLANNED: &str = "\
    up, create, down, run, start, stop, restart, pause, unpause, kill, rm, scale, build, pull, push, \
    rollback, rollout pause, rollout resume, rollout promote, rollout abort, rollout force, network migrate, \
    git sync, git pause, git resume, git approve, git refresh, git rm, env set, env unset, env import, \
    volume rm, volume mv, volume backup, volume restore, volume rm-backup, volume revert, volume adopt, volume reset, \
    secret create, secret rotate, secret rm, alert ack, alert silence, alert unsilence, \
    init, join, leave, drain, cordon, uncordon, rebalance, node label, node reboot, node rm, \
    cluster upgrade, cluster upgrade pause, cluster upgrade resume, cluster upgrade abort";

/// The commands that change nothing, and so run as usual.
const READING: &str = "\
    ps, ls, logs, images, port, stats, top, events, inspect, explain, history, watch, rollout status, \
    image ls, image outdated, dns query, dns provider ls, ingress ls, http ls, http log, cert ls, address ls, \
    federation ls, git ls, git previews, git logs, git webhook, env ls, volumes, volume ls, volume inspect, volume backups, \
    secret ls, secret inspect, secret show, cluster status, cluster upgrade status, token ls, access ls, \
    access authority, nodes, node ls, node inspect, status, alert ls, notify ls, audit, doctor, \
    console provider show, console mapping ls, \
    context ls, context show, context inspect, lab ls, lab status, recipe ls, version, completion";

/// The commands that refuse the option, by the reason.
const REFUSING: [(&str, &str); 6] = [
    (
        "Fizz can't tell what happens in a container or a session",
        "exec, attach, cp, forward, wait, console, dial-stdio",
    ),
    (
        "it changes a machine, and no daemon is there to plan that",
        "node add, daemon, reset, wireguard-device, lab up, lab down, lab exec, lab partition, lab heal, lab loss, \
         lab connect, lab disconnect, lab kill, lab start, lab pause, lab resume, lab machine",
    ),
    (
        "it only prints or writes files on this machine",
        "config, recipe export, cluster backup, context create, context update, context use, context rm, \
         man, complete-names",
    ),
    (
        "it stores the repository's keys before it reads any file; to see the plan of the project, run \
         `fizz -f URL up --dry-run`",
        "git add",
    ),
    ("it changes only stored images", "image push, image load, image prune"),
    (
        "it changes the cluster's settings or keys, and no containers, data or nodes",
        "image login, image logout, dns provider add, dns provider adopt, dns provider rm, \
         cert add, cert renew, cert rm, cert account, address add, address move, address rm, \
         federation invite, federation join, federation rm, secret lock, secret unlock, secret shares, \
         cluster rotate-keys, token create, token revoke, access create, access revoke, \
         console publish, console unpublish, console login, console provider add, console provider rm, \
         console mapping add, console mapping rm, notify add, notify test, notify rm",
    ),
];

/// What a command does with the option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Support {
    ShowsPlan,
    OnlyReads,
    Refuses(&'static str),
}

/// Finds a command by its words, such as `volume mv`.
fn support_of(path: &str) -> Option<Support> {
    // `fizz volumes` also has the commands of `fizz volume`.
    let path = path.replace("volumes ", "volume ");
    lists().find(|(_, list)| list.split(", ").any(|it| it == path)).map(|(support, _)| support)
}

fn lists() -> impl Iterator<Item = (Support, &'static str)> {
    let refusing = REFUSING.map(|(reason, list)| (Support::Refuses(reason), list));
    [(Support::ShowsPlan, PLANNED), (Support::OnlyReads, READING)].into_iter().chain(refusing)
}

/// Whether a command runs by itself, and is not only a group of others.
fn is_runnable(command: &Command) -> bool {
    !command.has_subcommands() || command.is_args_conflicts_with_subcommands_set()
}

/// Adds the option to a command and to its subcommands. Only the help of those with a plan lists it.
pub(crate) fn add_option(command: Command, path: &str) -> Command {
    let command = command.mut_subcommands(|subcommand| {
        let path = format!("{path} {}", subcommand.get_name());
        add_option(subcommand, &path)
    });
    if !is_runnable(&command) {
        return command;
    }
    let option = Arg::new(ID)
        .long("dry-run")
        .action(ArgAction::SetTrue)
        .help("Show what the command would do, and change nothing")
        .help_heading(None)
        .hide(support_of(path) != Some(Support::ShowsPlan));
    command.arg(option)
}

/// Whether a command line asks for a dry run. Fails if its command has none.
pub(crate) fn is_requested(matches: &ArgMatches) -> Result<bool, clap::Error> {
    let is_set = |matches: &ArgMatches| matches!(matches.try_get_one::<bool>(ID), Ok(Some(true)));
    let mut is_requested = is_set(matches);
    let mut words = vec![];
    let mut current = matches;
    while let Some((name, inner)) = current.subcommand() {
        words.push(name);
        is_requested |= is_set(inner);
        current = inner;
    }
    if !is_requested {
        return Ok(false);
    }
    let path = words.join(" ");
    let reason = match support_of(&path) {
        Some(Support::ShowsPlan | Support::OnlyReads) => return Ok(true),
        Some(Support::Refuses(reason)) => reason,
        None => "it has no plan",
    };
    let message = format!("`fizz {path}` has no dry run, so nothing was done: {reason}\n");
    Err(clap::Error::raw(ErrorKind::ArgumentConflict, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(clap::Args, Debug)]
    struct DaemonArgs {}

    /// Every command that can be run, with its words.
    fn commands(parent: &Command, parent_path: &str) -> Vec<(String, Command)> {
        let mut all = vec![];
        for command in parent.get_subcommands() {
            let path = format!("{parent_path} {}", command.get_name()).trim_start().to_owned();
            all.extend(commands(command, &path));
            if is_runnable(command) {
                all.push((path, command.clone()));
            }
        }
        all
    }

    #[test]
    fn every_command_is_in_exactly_one_list() {
        let all = commands(&crate::command::<DaemonArgs>(), "");
        let mut paths: Vec<&str> = all.iter().map(|(path, _)| path.as_str()).collect();
        paths.retain(|path| !path.starts_with("volumes "));
        paths.sort_unstable();
        let mut listed: Vec<&str> = lists().flat_map(|(_, list)| list.split(", ")).collect();
        listed.sort_unstable();
        assert_eq!(listed, paths, "say in dry_run.rs what `--dry-run` means for each command");
    }

    #[test]
    fn every_command_treats_the_option_alike_in_both_positions() {
        let root = crate::command::<DaemonArgs>();
        for (path, command) in commands(&root, "") {
            let support = support_of(&path).unwrap();
            let option = command.get_arguments().find(|arg| arg.get_id() == ID).unwrap();
            assert_eq!(option.is_hide_set(), support != Support::ShowsPlan, "{path}");
            // The required arguments of the command do not matter here.
            let request = |line: String| {
                let matches = root.clone().ignore_errors(true).get_matches_from(line.split(' '));
                is_requested(&matches).map_err(|error| error.to_string())
            };
            assert_eq!(request(format!("fizz {path}")), Ok(false), "{path}");
            let before = request(format!("fizz --dry-run {path}"));
            assert_eq!(before, request(format!("fizz {path} --dry-run")), "{path}");
            match support {
                Support::ShowsPlan | Support::OnlyReads => assert_eq!(before, Ok(true), "{path}"),
                Support::Refuses(reason) => assert!(before.unwrap_err().contains(reason), "{path}"),
            }
        }
    }
}
