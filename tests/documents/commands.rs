//! `docs/guide/commands.md`: every command with its options, generated from the definition of the command line.

use std::collections::BTreeSet;

use clap::{Arg, Args, Command};
use fizz_cli as cli;
use fizz_daemon::args::DaemonArgs;

use super::page::{assert_generated, cell, read};

/// Options of `fizz daemon` that are not settings.
const NOT_SETTINGS: [&str; 2] = ["config", "check"];

#[test]
fn the_reference_has_every_command_and_option() {
    let mut root = cli::command::<DaemonArgs>().disable_help_subcommand(true);
    root.build();
    let mut text = format!("## Options of all commands\n\n{}", table(root.get_arguments()));
    for command in visible_subcommands(&root) {
        describe_command(command, 2, &mut text);
    }
    assert_generated(
        "docs/guide/commands.md",
        "src/cli by tests/documents.rs",
        text.trim_end_matches('\n'),
    );
}

#[test]
fn the_guide_mentions_every_command() {
    let guide = read("docs/guide/cli.md");
    let root = cli::command::<DaemonArgs>();
    let missing: Vec<&str> = visible_subcommands(&root)
        .map(Command::get_name)
        .filter(|name| {
            !guide.contains(&format!("`{name}`")) && !guide.contains(&format!("`{name} "))
        })
        .collect();
    assert!(missing.is_empty(), "docs/guide/cli.md lacks {missing:?}");
}

#[test]
fn the_guide_has_the_differences_from_compose_that_the_differential_test_accepts() {
    let list = read("tests/differential/differences.tsv");
    let rows = list
        .lines()
        .map(|line| format!("| {} |\n", line.split('\t').skip(1).collect::<Vec<_>>().join(" | ")));
    let table = format!("| Command | Difference |\n|---|---|\n{}", rows.collect::<String>());
    assert_generated(
        "docs/guide/cli.md",
        "tests/differential/differences.tsv by tests/documents.rs",
        &table,
    );
}

#[test]
fn the_guide_has_the_differences_that_a_project_may_have_after_moving_in() {
    let mut table = "| Difference | Reason, or what to use instead |\n|---|---|\n".to_owned();
    for line in read("tests/moving_in/differences.tsv").lines().skip(1) {
        let (_kind, cells) = line.split_once('\t').unwrap();
        table += &format!("| {} |\n", cells.replace('\t', " | "));
    }
    let origin = "tests/moving_in/differences.tsv by tests/documents.rs";
    assert_generated("docs/guide/beside-docker.md", origin, &table);
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set())
}

fn describe_command(command: &Command, level: usize, text: &mut String) {
    let name = command.get_bin_name().unwrap_or(command.get_name());
    let (parent, _) = name.rsplit_once(' ').unwrap_or_default();
    text.push_str(&format!("\n{} {name}\n\n", "#".repeat(level)));
    let about = command.get_long_about().or(command.get_about());
    text.push_str(&format!("{}.\n", about.unwrap().to_string().trim_end_matches('.')));
    let aliases: Vec<String> =
        command.get_visible_aliases().map(|alias| format!("`{parent} {alias}`")).collect();
    if !aliases.is_empty() {
        text.push_str(&format!("Also {}.\n", aliases.join(", ")));
    }
    let usage = command.clone().render_usage().to_string();
    text.push('\n');
    for line in usage.trim_start_matches("Usage:").lines().filter(|line| !line.trim().is_empty()) {
        text.push_str(&format!("    {}\n", line.trim()));
    }
    let setting_ids = setting_ids();
    let ids: BTreeSet<String> =
        command.get_arguments().map(|arg| arg.get_id().to_string()).collect();
    // An option of another command may have the same id as a setting.
    let has_settings = setting_ids.is_subset(&ids);
    let is_setting = |arg: &&Arg| has_settings && setting_ids.contains(arg.get_id().as_str());
    let other_args = command.get_arguments().filter(|arg| !is_setting(arg));
    let options = table(other_args.filter(|arg| arg.get_help_heading() != Some("Global options")));
    if !options.is_empty() {
        text.push_str(&format!("\n{options}"));
    }
    if has_settings {
        text.push_str("\nIt also takes the flags of all [settings](configuration.md).\n");
    }
    if name == "fizz volumes" {
        return text.push_str("\nIt also has the commands of [`fizz volume`](#fizz-volume).\n");
    }
    for subcommand in visible_subcommands(command) {
        describe_command(subcommand, level + 1, text);
    }
}

/// The clap IDs of the daemon's flags that are settings.
fn setting_ids() -> BTreeSet<String> {
    let daemon = DaemonArgs::augment_args(Command::new("daemon"));
    let ids = daemon.get_arguments().map(|arg| arg.get_id().to_string());
    ids.filter(|id| !NOT_SETTINGS.contains(&id.as_str())).collect()
}

fn table<'a>(args: impl Iterator<Item = &'a Arg>) -> String {
    let is_shown =
        |arg: &&Arg| !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str());
    let rows: String = args.filter(is_shown).map(row).collect();
    if rows.is_empty() { rows } else { format!("| Option | What it does |\n|---|---|\n{rows}") }
}

fn row(arg: &Arg) -> String {
    let values = arg.get_value_names().unwrap_or_default().join(" ");
    let takes_value = arg.get_action().takes_values();
    let mut names: Vec<String> = Vec::new();
    names.extend(arg.get_short().map(|letter| format!("`-{letter}`")));
    names.extend(arg.get_long().map(|long| {
        if takes_value { format!("`--{long} {values}`") } else { format!("`--{long}`") }
    }));
    if names.is_empty() {
        names.push(format!("`{values}`"));
    }
    let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    if takes_value && !arg.is_hide_possible_values_set() {
        let values = arg.get_possible_values();
        let values: Vec<String> = values
            .iter()
            .filter(|value| !value.is_hide_set())
            .map(|value| format!("`{}`", value.get_name()))
            .collect();
        if !values.is_empty() {
            help.push_str(&format!(": {}", values.join(", ")));
        }
    }
    let defaults = arg.get_default_values();
    if takes_value && !arg.is_hide_default_value_set() && !defaults.is_empty() {
        let defaults: Vec<_> = defaults.iter().map(|value| value.to_string_lossy()).collect();
        help.push_str(&format!(" [default: {}]", defaults.join(" ")));
    }
    format!("| {} | {} |\n", cell(&names.join(", ")), cell(&help))
}
