//! The layout of `--help`: the commands in groups, and examples below the options of the common commands.

use std::fmt::Write;

use clap::{Command, builder::StyledStr};

/// Paragraphs that begin with a command's name in brackets, and continue with its examples.
const EXAMPLES: &str = include_str!("help_examples.txt");

/// Adds the groups (headings, each with the names of its commands) and the examples to the definition of the command line.
pub(super) fn describe(root: Command, groups: &[(&str, &str)]) -> Command {
    let template = grouped_template(&root, groups);
    examples()
        .fold(root.help_template(template), |root, (path, text)| add_examples(root, path, text))
}

/// clap lists all subcommands under one heading, so the template has the list itself.
fn grouped_template(root: &Command, groups: &[(&str, &str)]) -> StyledStr {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in groups {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        let commands = names.split(' ').filter_map(|name| root.find_subcommand(name));
        for command in commands.filter(|command| !command.is_hide_set()) {
            let name = command.get_name();
            let about = command.get_about().cloned().unwrap_or_default();
            let _ = writeln!(text, "  {literal}{name:12}{literal:#}{about}");
        }
    }
    let _ = write!(text, "\n{header}Global options:{header:#}\n{{options}}\n\n");
    (text + "Run `fizz COMMAND --help` for the options of a command, and examples.").into()
}

/// Each command that has examples, such as `volume mv`, with their text.
fn examples() -> impl Iterator<Item = (&'static str, &'static str)> {
    EXAMPLES.split("\n\n").filter_map(|paragraph| paragraph.strip_prefix('[')?.split_once("]\n"))
}

fn add_examples(command: Command, path: &str, examples: &str) -> Command {
    if !path.is_empty() {
        let (name, rest) = path.split_once(' ').unwrap_or((path, ""));
        return command.mut_subcommands(|inner| {
            if inner.get_name() == name { add_examples(inner, rest, examples) } else { inner }
        });
    }
    let header = command.get_styles().get_header();
    let mut text = format!("{header}Examples:{header:#}");
    for (index, line) in examples.lines().enumerate() {
        let gap = if index != 0 && line.starts_with('#') { "\n" } else { "" };
        let _ = write!(text, "{gap}\n  {line}");
    }
    command.after_help(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::GROUPS;

    #[derive(clap::Args, Debug)]
    struct DaemonArgs {}

    fn help(path: &str) -> String {
        let words = ["fizz"].into_iter().chain(path.split_whitespace()).chain(["--help"]);
        crate::command::<DaemonArgs>().try_get_matches_from(words).unwrap_err().to_string()
    }

    #[test]
    fn every_visible_command_is_listed_once() {
        let root = crate::command::<DaemonArgs>();
        let help = help("");
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut expected: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> =
            GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        expected.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, expected);
        assert!(
            help.contains("\nProjects:\n  up          Create and start containers\n"),
            "{help}"
        );
        assert!(help.contains("--project-name"), "{help}");
    }

    #[test]
    fn every_example_is_shown_and_is_a_valid_command_line() {
        assert_eq!(examples().count(), EXAMPLES.split("\n\n").count());
        for (path, text) in examples() {
            let help = help(path);
            for line in text.lines().filter(|line| !line.starts_with('#')) {
                assert!(help.contains(line), "{help}");
                let words = line.split(' ').take_while(|word| !["<", ">"].contains(word));
                let parsed = crate::command::<DaemonArgs>().try_get_matches_from(words);
                assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
            }
        }
    }
}
