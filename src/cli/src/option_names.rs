//! Corrects the names of options in clap's errors. clap uses an option's first name, even if the user typed an alias.

use std::ffi::OsString;

use clap::{
    Arg, Command,
    error::{ContextKind, ContextValue},
};

/// Returns an error in which the names of options are replaced by the aliases that were typed.
pub(super) fn with_typed_names(
    mut error: clap::Error,
    root: &Command,
    arguments: &[OsString],
) -> clap::Error {
    let typed_words: Vec<&str> =
        arguments.iter().skip(1).filter_map(|word| word.to_str()).collect();
    let command = typed_words
        .iter()
        .fold(root, |command, word| command.find_subcommand(word).unwrap_or(command));
    for kind in [ContextKind::InvalidArg, ContextKind::PriorArg] {
        let Some(ContextValue::String(option)) = error.get(kind) else { continue };
        let alias = command.get_arguments().find_map(|arg| typed_alias(arg, option, &typed_words));
        if let Some(alias) = alias {
            error.insert(kind, ContextValue::String(alias));
        }
    }
    error
}

/// The alias that was typed instead of `option`, if `arg` is this option: `--format <FORMAT>` for `--output <FORMAT>`.
fn typed_alias(arg: &Arg, option: &str, typed_words: &[&str]) -> Option<String> {
    let is_typed = |name: &str| typed_words.iter().any(|word| word.split('=').next() == Some(name));
    let (name, value) = option.split_once(' ').unwrap_or((option, ""));
    if name.strip_prefix("--")? != arg.get_long()? || is_typed(name) {
        return None;
    }
    let mut aliases = arg.get_all_aliases()?.into_iter().map(|alias| format!("--{alias}"));
    let alias = aliases.find(|alias| is_typed(alias))?;
    Some(format!("{alias} {value}").trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command;

    #[derive(clap::Args, Debug)]
    struct NoSettings {}

    #[test]
    fn an_error_names_the_option_that_was_typed() {
        for (line, option) in [
            ("fizz ps --format {{", "'--format <FORMAT>'"),
            ("fizz ps --format={{", "'--format <FORMAT>'"),
            ("fizz ps --output {{", "'--output <FORMAT>'"),
            ("fizz ps -o {{", "'--output <FORMAT>'"),
            ("fizz volumes ls --format {{", "'--format <FORMAT>'"),
            ("fizz nodes --format yaml", "'--format <FORMAT>'"),
            ("fizz nodes --format", "'--format <FORMAT>'"),
            ("fizz exec --no-TTY=x web sh", "'--no-TTY'"),
            ("fizz exec --no-tty=x web sh", "'--no-tty'"),
        ] {
            let command = command::<NoSettings>();
            let words = line.split(' ').map(OsString::from);
            let words: Vec<OsString> = words.collect();
            let error = command.clone().try_get_matches_from(&words).unwrap_err();
            let message = with_typed_names(error, &command, &words).to_string();
            assert!(message.contains(option), "{line}: {message}");
        }
    }
}
