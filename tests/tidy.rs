//! Rules for this repository that neither rustc nor clippy can check: pure crates without input and output,
//! no import cycles, and short files. Run with `cargo tidy`.
//!
//! Each rule is a function from a file's text to violations. The tests below apply the rules to the whole tree, and to
//! invalid examples, so that a rule that finds nothing any more is noticed.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::LazyLock,
};

#[path = "tidy/cycles.rs"]
mod cycles;
#[path = "tidy/modules.rs"]
mod modules;
#[path = "tidy/source.rs"]
mod source;

use source::{PathReference, Source};

/// The crates that only decide, and do no input or output.
const PURE_CRATES: &[&str] = &[
    "model",
    "testing",
    "compose",
    "recipes",
    "cluster",
    "federation",
    "wire",
    "scheduler",
    "reconcile",
    "doctor",
    "node",
    "alerts",
];

/// Files of the other crates that only decide and leave input and output to other files. The rules of pure crates apply
/// to them.
const PURE_FILES: &[&str] = &[
    "src/client/src/context/address.rs",
    "src/client/src/context/certificate.rs",
    "src/client/src/context/choice.rs",
    "src/client/src/context/file.rs",
    "src/daemon/src/backup/collect.rs",
    "src/daemon/src/backup/data.rs",
    "src/daemon/src/backup/restore.rs",
    "src/daemon/src/containers/executor/request.rs",
    "src/daemon/src/dns_records/plan.rs",
    "src/daemon/src/federation/gateway_config.rs",
    "src/daemon/src/http/routes.rs",
    "src/daemon/src/upgrade/step.rs",
    "src/network/src/firewall/bridged.rs",
    "src/network/src/firewall/imports.rs",
    "src/network/src/firewall/rules.rs",
    "src/network/src/ingress/desired_maps.rs",
    "src/network/src/ingress/id_allocator.rs",
    "src/network/src/ingress/layout.rs",
    "src/network/src/ingress/map_contents.rs",
    "src/network/src/wireguard/diff.rs",
];

/// Prefixes of paths that pure crates must not use.
const IO_PATHS: &[&[&str]] = &[
    &["std", "env"],
    &["std", "fs"],
    &["std", "os"],
    &["std", "process"],
    &["std", "thread"],
    &["axum"],
    &["bollard"],
    &["clap"],
    &["fizz_io"],
    &["getrandom"],
    &["hyper"],
    &["hyper_util"],
    &["indicatif"],
    &["nix"],
    &["redb"],
    &["sd_notify"],
    &["tokio"],
    &["tokio_stream"],
    &["tokio_util"],
];

/// Names that pure crates must not use anywhere in a path.
const IO_NAMES: &[&str] = &[
    "eprint!",
    "eprintln!",
    "print!",
    "println!",
    "Instant",
    "SystemTime",
    "TcpListener",
    "TcpStream",
    "UdpSocket",
    "UnixListener",
    "UnixStream",
    "canonicalize",
    "read_dir",
    "read_link",
    "symlink_metadata",
    "thread_rng",
];

/// The code that sends HTTP requests on connections of its own: to daemons, containers and the container runtime.
const DIRECT_HTTP_CLIENTS: &[&str] = &[
    "src/api/src/members/client.rs",
    "src/client/src/api",
    "src/client/src/context",
    "src/console",
    "src/daemon/src/containers/prober",
    "src/daemon/src/http/console.rs",
    "src/runtime/src/docker",
];

/// The crates whose types are meant for JSON, and not for postcard.
const JSON_CRATES: &[&str] = &["cli", "registry", "runtime", "wire"];

/// The attributes of serde that need a self-describing format. With them, postcard writes what it cannot read.
const JSON_ATTRIBUTES: &[&str] = &["flatten", "skip_serializing_if", "tag", "untagged"];

/// Lines of code in a file, without comments, blank lines and tests.
const CODE_LINES_MAX: usize = 500;

/// All files and folders that the top level may have, besides dotfiles and what git ignores.
const TOP_LEVEL: &[&str] = &[
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "docs",
    "ebpf",
    "examples",
    "packaging",
    "src",
    "target",
    "tests",
    "vagrant",
];

#[test]
fn modules_of_one_crate_have_no_import_cycles() {
    assert_no_violations(cycles::import_cycles(&SOURCES));
}

#[test]
fn pure_code_does_no_input_or_output() {
    check_files(Path::new("src"), check_purity);
}

/// `submit.rs` applies only what was admitted. The compiler can't keep other code from building the request itself.
#[test]
fn nothing_deploys_around_the_checks() {
    check_files(Path::new("src"), |source| {
        let may_deploy = ["src/node", "src/api/src/deploy/submit.rs"]
            .iter()
            .any(|it| source.file.starts_with(it));
        let lines = (1..=source.last_code_line).zip(source.text.lines());
        let sends = lines.filter(|(_, line)| {
            line.contains("Request::Deploy(") && !may_deploy && !source.is_test()
        });
        let message = "this skips admission; use `api::Deployer`, or `api::deploy::submit`";
        sends.map(|(line, _)| Violation::at(source, line, message.to_owned())).collect()
    });
}

#[test]
fn requests_to_outside_servers_honour_the_proxies() {
    check_files(Path::new("src"), |source| {
        if source.is_test() || DIRECT_HTTP_CLIENTS.iter().any(|it| source.file.starts_with(it)) {
            return vec![];
        }
        find_violations(source, &source.references, |reference| {
            let sends = has_prefix(&reference.path, &["fizz_io", "http_client"])
                && !reference.path.iter().any(|name| name == "ResponseBody");
            sends.then(|| {
                "this ignores `HTTPS_PROXY`; use `fizz_io::connect::send_to_url`".to_owned()
            })
        })
    });
}

#[test]
fn the_command_line_builds_no_routes() {
    check_files(Path::new("src"), check_routes);
}

#[test]
fn types_for_binary_formats_have_a_fixed_layout() {
    check_files(Path::new("src"), check_layout);
}

#[test]
fn every_listed_pure_file_exists() {
    let missing = PURE_FILES.iter().filter(|file| !Path::new(file).is_file());
    assert_no_violations(
        missing
            .map(|file| Violation::new(*file, "this file was moved or removed; update PURE_FILES"))
            .collect(),
    );
}

#[test]
fn every_file_is_documented_and_short() {
    check_files(Path::new("src"), check_size);
    check_files(Path::new("src"), check_module_doc);
    check_files(Path::new("tests"), check_module_doc);
}

/// The compiler ignores such a file, so its tests would not run.
#[test]
fn every_rust_file_is_a_module_or_a_target() {
    assert_no_violations(modules::check_declared(&SOURCES));
}

#[test]
fn no_file_has_leftovers_or_paths_of_this_machine() {
    let checkout_paths = checkout_paths();
    assert_no_violations(
        SOURCES.iter().flat_map(|source| check_leftovers(source, &checkout_paths)).collect(),
    );
}

#[test]
fn the_top_level_has_only_known_names() {
    let names =
        fs::read_dir(".").unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_no_violations(names.filter_map(|name| check_top_level_name(&name)).collect());
}

/// A violation of a rule, and how to fix it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Violation {
    /// The file, with the line if there is one.
    place: String,
    message: String,
}

impl Violation {
    fn new(place: impl Into<String>, message: impl Into<String>) -> Self {
        Self { place: place.into(), message: message.into() }
    }

    fn at(source: &Source, line: usize, message: String) -> Self {
        Self::new(format!("{}:{line}", source.file.display()), message)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.message)
    }
}

/// Applies a rule to every Rust file of a folder.
fn check_files(folder: &Path, rule: impl Fn(&Source) -> Vec<Violation>) {
    let sources = SOURCES.iter().filter(|source| {
        source.file.starts_with(folder) && source.file.extension() == Some("rs".as_ref())
    });
    assert_no_violations(sources.flat_map(rule).collect());
}

fn assert_no_violations(mut violations: Vec<Violation>) {
    violations.sort();
    let lines: Vec<String> = violations.iter().map(ToString::to_string).collect();
    assert!(lines.is_empty(), "\n\n{}\n", lines.join("\n"));
}

fn check_routes(source: &Source) -> Vec<Violation> {
    if !matches!(source.crate_name(), Some("cli" | "lab")) {
        return vec![];
    }
    find_violations(source, &source.references, |reference| {
        has_prefix(&reference.path, &["fizz_client", "Route"]).then(|| {
            "this builds a route of the API; call a method in `client::operations`".to_owned()
        })
    })
}

fn check_purity(source: &Source) -> Vec<Violation> {
    let is_listed = PURE_FILES.iter().any(|file| source.file == Path::new(file));
    if !is_listed && !source.crate_name().is_some_and(|name| PURE_CRATES.contains(&name)) {
        return vec![];
    }
    let message = |reference: &PathReference| {
        let does_io = IO_PATHS.iter().any(|prefix| has_prefix(&reference.path, prefix))
            || reference.path.iter().any(|name| IO_NAMES.contains(&name.as_str()));
        does_io.then(|| {
            format!("`{reference}` does input or output in pure code; take the value as an argument, or return an effect")
        })
    };
    let references: Vec<PathReference> = source
        .references
        .iter()
        .filter(|reference| reference.line <= source.last_code_line)
        .cloned()
        .collect();
    find_violations(source, &references, message)
}

fn find_violations(
    source: &Source,
    references: &[PathReference],
    message: impl Fn(&PathReference) -> Option<String>,
) -> Vec<Violation> {
    let mut violations: Vec<Violation> = references
        .iter()
        .filter_map(|reference| Some(Violation::at(source, reference.line, message(reference)?)))
        .collect();
    violations.dedup();
    violations
}

fn has_prefix(path: &[String], prefix: &[&str]) -> bool {
    path.len() >= prefix.len() && path.iter().zip(prefix).all(|(a, b)| a == b)
}

fn check_layout(source: &Source) -> Vec<Violation> {
    if source.crate_name().is_some_and(|name| JSON_CRATES.contains(&name)) {
        return vec![];
    }
    let violation = |(offset, _)| {
        let (before, rest) = source.text.split_at(offset);
        let mut words = rest.split(")]").next()?.split(['(', ',', ' ', '\n']);
        let word = words.find(|word| JSON_ATTRIBUTES.contains(word))?;
        let message = format!("postcard cannot read a type with `{word}`; remove the attribute");
        Some(Violation::at(source, before.matches('\n').count() + 1, message))
    };
    source.text.match_indices("#[serde(").filter_map(violation).collect()
}

fn check_module_doc(source: &Source) -> Vec<Violation> {
    let has_module_doc = source.text.starts_with("//! ");
    let message = "begin with `//!`: what this file does, and what it is based on";
    (!has_module_doc).then(|| Violation::at(source, 1, message.to_owned())).into_iter().collect()
}

fn check_size(source: &Source) -> Vec<Violation> {
    let lines = source.code_lines();
    if lines <= CODE_LINES_MAX || source.is_test() {
        return vec![];
    }
    let message = format!("{lines} lines of code, {CODE_LINES_MAX} at most; split it by topic");
    vec![Violation::at(source, source.last_code_line, message)]
}

/// Finds postponed work, ignored tests, and paths of this machine: those below one of `checkout_paths`.
fn check_leftovers(source: &Source, checkout_paths: &[String]) -> Vec<Violation> {
    let mut violations = vec![];
    for (number, line) in (1..).zip(source.text.lines()) {
        let has_word = |word: &str| {
            let mut words = line.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '!');
            line.contains(word) && words.any(|other| other == word)
        };
        for marker in [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("X", "XX")] {
            if has_word(marker) {
                let message = format!("`{marker}`: do it now, or file an issue");
                violations.push(Violation::at(source, number, message));
            }
        }
        for macro_name in [concat!("to", "do!"), concat!("unimple", "mented!")] {
            if has_word(macro_name) {
                let message = format!("`{macro_name}` panics later; write it now, or leave it out");
                violations.push(Violation::at(source, number, message));
            }
        }
        if line.trim_start().starts_with(concat!("#[", "ignore")) {
            let message = "this test never runs; make it run, or delete it".to_owned();
            violations.push(Violation::at(source, number, message));
        }
        if checkout_paths.iter().any(|path| line.contains(path)) {
            let message = "a path of this machine; make it relative, or an argument".to_owned();
            violations.push(Violation::at(source, number, message));
        }
    }
    violations
}

fn check_top_level_name(name: &str) -> Option<Violation> {
    let is_known = name.starts_with('.') || TOP_LEVEL.contains(&name);
    (!is_known)
        .then(|| Violation::new(name, "does not belong at the top level; put it in a folder"))
}

/// The absolute paths of what the checkout has at its top level. The checkout's own path may be one that examples also use,
/// such as `/srv/fizz`.
fn checkout_paths() -> Vec<String> {
    let root = fs::canonicalize(".").unwrap();
    // A folder directly below `/`, such as `/app`, is part of too many other paths.
    if root.parent() == Some(Path::new("/")) {
        return vec![];
    }
    let entries = fs::read_dir(root).unwrap();
    entries.map(|entry| entry.unwrap().path().display().to_string()).collect()
}

/// All text files that people write.
static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);

fn read_sources() -> Vec<Source> {
    const EXTENSIONS: &[&str] =
        &["rs", "sh", "md", "toml", "yaml", "yml", "py", "c", "h", "service", "js", "ts", "tsx"];
    let mut files = vec![];
    find_files(Path::new("."), &mut files);
    files.sort();
    let files = files.into_iter().filter(|file| match file.extension() {
        Some(extension) => EXTENSIONS.iter().any(|known| extension == *known),
        None => {
            file.parent().is_some_and(|parent| parent.file_name().is_some_and(|name| name == ".ci"))
        }
    });
    files
        .map(|file| {
            let text = fs::read_to_string(&file).unwrap();
            Source::parse(file.strip_prefix(".").unwrap_or(&file), text)
        })
        .collect()
}

fn find_files(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        let file_type = entry.file_type().unwrap();
        let is_skipped =
            ["target", ".git", "node_modules"].iter().any(|name| entry.file_name() == *name);
        if file_type.is_dir() && !is_skipped {
            find_files(&entry.path(), files);
        } else if file_type.is_file() {
            files.push(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, text: &str) -> Source {
        Source::parse(Path::new(path), text.to_owned())
    }

    fn messages(violations: &[Violation]) -> String {
        violations.iter().map(|violation| format!("{violation}\n")).collect()
    }

    #[test]
    fn input_and_output_are_found_in_pure_crates_and_accepted_in_others() {
        for code in [
            "use std::fs;",
            "use std::{collections::BTreeMap, env, fmt};",
            "fn f() { std::process::exit(1) }",
            "use std::time::{Duration, Instant};",
            "use std::{net::{IpAddr, UdpSocket}};",
            "use tokio::sync::mpsc;",
            "fn f() { println!(\"text\"); }",
            "fn f() { eprint!(\"text\"); }",
            "fn f(path: &Path) { path.canonicalize(); }",
        ] {
            let text = format!("//! A module.\n{code}\n");
            assert_eq!(check_purity(&file("src/node/src/check.rs", &text)).len(), 1, "{code}");
            assert_eq!(check_purity(&file("src/daemon/src/check.rs", &text)).len(), 0, "{code}");
            assert_eq!(check_purity(&file(PURE_FILES[0], &text)).len(), 1, "{code}");
        }
        for code in [
            "use std::{net::IpAddr, time::Duration};",
            "use crate::compose::env;",
            "fn f() { fingerprint!(1); }",
            "#[cfg(test)]\nmod tests {\n    use std::fs;\n}",
        ] {
            let text = format!("//! A module.\n{code}\n");
            assert_eq!(
                messages(&check_purity(&file("src/node/src/check.rs", &text))),
                "",
                "{code}"
            );
        }
    }

    #[test]
    fn a_route_is_found_in_the_command_line_and_accepted_in_the_daemon() {
        let text = "use fizz_client::{Client, Route};\n";
        assert_eq!(check_routes(&file("src/cli/src/version.rs", text)).len(), 1);
        assert_eq!(check_routes(&file("src/daemon/src/version.rs", text)), []);
    }

    #[test]
    fn a_field_may_be_left_out_only_in_json() {
        let text = "#[serde(rename = \"tag\")]\n#[serde(\n    default,\n    skip_serializing_if = \"f\"\n)]\n";
        let violations = check_layout(&file("src/model/src/id.rs", text));
        assert_eq!(
            Vec::from_iter(violations.iter().map(|it| &it.place)),
            ["src/model/src/id.rs:2"]
        );
        assert_eq!(check_layout(&file("src/wire/src/id.rs", text)), []);
    }

    #[test]
    fn a_long_file_is_reported_and_comments_and_tests_do_not_count() {
        let code = "fn f() {}\n".repeat(CODE_LINES_MAX);
        let tests = "#[cfg(test)]\nmod tests {\n    fn g() {}\n}\n";
        let short =
            file("src/model/src/id.rs", &format!("//! IDs.\n\n/// A comment.\n{code}{tests}"));
        assert_eq!(check_size(&short), []);
        let long = file("src/model/src/id.rs", &format!("//! IDs.\n{code}fn g() {{}}\n{tests}"));
        assert_eq!(check_size(&long).len(), 1);
        assert_eq!(check_module_doc(&long), []);
        assert_eq!(check_module_doc(&file("src/model/src/id.rs", "use std::fmt;\n")).len(), 1);
    }

    #[test]
    fn leftovers_and_paths_of_this_machine_are_found() {
        let checkout_paths = ["/srv/build/fizz/target".to_owned()];
        for text in [
            concat!("// TO", "DO: later"),
            concat!("    to", "do!()"),
            concat!("#[", "ignore = \"slow\"]"),
            "cp /srv/build/fizz/target/debug/fizz .",
        ] {
            assert_eq!(
                check_leftovers(&file("src/x.rs", text), &checkout_paths).len(),
                1,
                "{text}"
            );
        }
        assert_eq!(
            check_leftovers(&file("x.sh", "mktemp -d /tmp/fizz.XXXXXX"), &checkout_paths),
            []
        );
        assert!(
            check_top_level_name("Makefile").is_some() && check_top_level_name(".ci").is_none()
        );
    }
}
