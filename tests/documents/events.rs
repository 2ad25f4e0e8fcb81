//! The table of events in `docs/guide/api.md`, generated from the OpenAPI document. The code sends all of them, and no others.

use std::{collections::BTreeSet, fs, path::Path};

use super::page::{assert_generated, cell};

/// Each event kind with its description.
fn event_kinds() -> Vec<(String, String)> {
    let document = serde_json::to_value(fizz_api::document()).unwrap();
    let description =
        document["components"]["schemas"]["EventKind"]["description"].as_str().unwrap();
    let kinds = description.lines().filter_map(|line| line.strip_prefix("- `")?.split_once("`: "));
    kinds.map(|(kind, description)| (kind.to_owned(), description.to_owned())).collect()
}

#[test]
fn the_guide_has_every_event() {
    let mut text = String::from("| Event | When | `state` |\n|---|---|---|\n");
    for (kind, description) in event_kinds() {
        let (when, state) =
            description.split_once(" State: ").unwrap_or((description.as_str(), ""));
        let (when, state) = (when.trim_end_matches('.'), state.trim_end_matches('.'));
        text.push_str(&format!("| `{kind}` | {} | {} |\n", cell(when), cell(state)));
    }
    assert_generated(
        "docs/guide/api.md",
        "src/wire/src/events.rs by tests/documents.rs",
        text.trim_end(),
    );
}

/// The text of all source files below a folder, without tests.
fn read_sources(folder: &Path) -> String {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let entries = entries.filter(|path| !path.ends_with("tests") && !path.ends_with("tests.rs"));
    let texts = entries.map(|path| {
        if path.is_dir() { read_sources(&path) } else { fs::read_to_string(&path).unwrap() }
    });
    texts.collect()
}

#[test]
fn the_code_sends_every_documented_event_and_no_other() {
    let read = |folder: &str| {
        read_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(folder))
    };
    let (node, others) = (read("node/src"), read("daemon/src") + &read("api/src/routes"));
    let kinds: BTreeSet<String> = event_kinds().into_iter().map(|(kind, _)| kind).collect();
    for kind in &kinds {
        let words = kind.split(['.', '_']);
        let variant: String = words.map(|word| word[..1].to_uppercase() + &word[1..]).collect();
        let names = [format!("\"{kind}\""), format!("EventKind::{variant}")];
        let is_sent = names.iter().any(|name| node.contains(name) || others.contains(name));
        assert!(is_sent, "the code does not send `{kind}`");
    }
    let is_kind = |text: &str| {
        let is_word = |word: &str| {
            !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c == '_')
        };
        text.split_once('.').is_some_and(|(subject, event)| is_word(subject) && is_word(event))
    };
    let sent = node.split('"').filter(|text| is_kind(text));
    let unknown: Vec<&str> = sent.filter(|text| !kinds.contains(*text)).collect();
    assert!(unknown.is_empty(), "the document lacks {unknown:?}");
}
