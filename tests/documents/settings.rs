//! `docs/guide/configuration.md`: every setting, generated from `examples/config.yaml` and the daemon's flags.
//! `src/daemon/src/config/mod.rs` checks the example against the types.

use std::collections::BTreeSet;

use clap::{Arg, Args, Command};
use fizz_daemon::args::DaemonArgs;

use super::page::{assert_generated, cell, read};

/// A key of `examples/config.yaml` with its comment.
struct Setting {
    key: String,
    value: String,
    comment: String,
    /// Whether the value is only an example, as the default depends on the machine.
    is_example: bool,
}

#[test]
fn the_guide_has_every_setting() {
    let daemon = DaemonArgs::augment_args(Command::new("daemon"));
    let mut flags: BTreeSet<&str> = daemon.get_arguments().filter_map(Arg::get_long).collect();
    for flag in ["config", "check"] {
        flags.remove(flag);
    }
    let mut text =
        String::from("| Key | Default | Flag, variable | What it is |\n|---|---|---|---|\n");
    for setting in settings(&read("examples/config.yaml")) {
        let (meaning, flag_text) = match setting.comment.split_once("--") {
            Some((meaning, flag_text)) => (meaning, Some(flag_text)),
            None => (setting.comment.as_str(), None),
        };
        let flag = flag_text.map(|text| {
            let long = text.split([',', ' ']).next().unwrap();
            let arg = daemon.get_arguments().find(|arg| arg.get_long() == Some(long));
            let arg = arg.unwrap_or_else(|| panic!("{}: there is no --{long}", setting.key));
            let variable = arg.get_env().unwrap().to_str().unwrap();
            assert!(text.contains(variable), "{}: --{long} is also {variable}", setting.key);
            assert!(flags.remove(long), "--{long} sets more than {}", setting.key);
            format!("`--{long}`, `{variable}`")
        });
        let (meaning, default) = match meaning.split_once("Default: ") {
            Some((prefix, suffix)) => {
                let (default, suffix) = suffix
                    .split_once(". ")
                    .unwrap_or((suffix.trim_end().trim_end_matches('.'), ""));
                (format!("{prefix}{suffix}"), default.to_owned())
            }
            None => (meaning.to_owned(), format!("`{}`", setting.value)),
        };
        assert!(
            !setting.is_example || !default.starts_with('`'),
            "{}: say `Default: `",
            setting.key
        );
        let cells = [format!("`{}`", setting.key), default, flag.unwrap_or_default(), meaning];
        text.push_str(&format!("| {} |\n", cells.map(|text| cell(&text)).join(" | ")));
    }
    assert!(flags.is_empty(), "examples/config.yaml does not name --{flags:?}");
    assert_generated(
        "docs/guide/configuration.md",
        "examples/config.yaml by tests/documents.rs",
        text.trim_end(),
    );
}

/// The keys that have a value, with the comment above them. A key whose default depends on the machine is commented out,
/// without a space after the `#`.
fn settings(file: &str) -> Vec<Setting> {
    let (mut settings, mut sections, mut comment) = (Vec::new(), Vec::<&str>::new(), String::new());
    for line in file.lines() {
        let content = line.trim_start();
        let depth = (line.len() - content.len()) / 2;
        if let Some(text) = content.strip_prefix("# ") {
            comment = format!("{comment} {text}");
            continue;
        }
        let is_example = content.starts_with('#') && content.len() > 1;
        if let Some((key, value)) = content.trim_start_matches('#').split_once(':') {
            sections.truncate(depth);
            sections.push(key);
            if !value.is_empty() {
                let (key, value) = (sections.join("."), value.trim().trim_matches('"').to_owned());
                settings.push(Setting { key, value, comment: comment.clone(), is_example });
            }
        }
        comment.clear();
    }
    settings
}
