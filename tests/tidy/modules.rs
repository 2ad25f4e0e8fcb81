//! Finds Rust files that the compiler never reads.

use std::{
    collections::BTreeSet,
    path::{Component, Path, PathBuf},
};

use super::{Violation, source::Source};

/// The Rust files that no `mod` item declares and that no manifest names.
pub(crate) fn check_declared(sources: &[Source]) -> Vec<Violation> {
    let declared: BTreeSet<PathBuf> = sources.iter().flat_map(declared_files).collect();
    let files = sources.iter().map(|source| &source.file);
    files
        .filter(|file| file.extension() == Some("rs".as_ref()) && !declared.contains(*file))
        .map(|file| {
            let message = "nothing declares this file; add a `mod` item, or delete it";
            Violation::new(file.display().to_string(), message)
        })
        .collect()
}

/// The files that a source may declare: by `mod NAME;`, by `#[path = "FILE"]`, or as a manifest.
fn declared_files(source: &Source) -> Vec<PathBuf> {
    let folder = source.file.parent().unwrap();
    let files_of_line = |line: &str| {
        let item = line.trim().rsplit_once("mod ").map(|(_, rest)| rest);
        if let Some(name) = item.and_then(|rest| rest.strip_suffix(';')) {
            return vec![format!("{name}.rs"), format!("{name}/mod.rs")];
        }
        let value = line.split_once("path = \"").or_else(|| line.split_once("build = \""));
        value.and_then(|(_, rest)| rest.split('"').next()).map(str::to_owned).into_iter().collect()
    };
    let mut files: Vec<String> = source.text.lines().flat_map(files_of_line).collect();
    if source.file.ends_with("Cargo.toml") {
        files.extend(["src/main.rs", "src/lib.rs"].map(str::to_owned));
    }
    files.iter().map(|file| normalized(&folder.join(file))).collect()
}

/// A path without `..`.
fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            result.pop();
        } else {
            result.push(component);
        }
    }
    result
}

#[test]
fn a_file_without_a_declaration_is_reported() {
    let sources = [
        ("Cargo.toml", "path = \"tests/e2e/main.rs\""),
        ("tests/e2e/main.rs", "pub(crate) mod used;\n#[path = \"../shared.rs\"]\nmod shared;"),
        ("tests/e2e/used.rs", ""),
        ("tests/e2e/forgotten.rs", ""),
        ("tests/shared.rs", ""),
    ];
    let sources = sources.map(|(file, text)| Source::parse(Path::new(file), text.to_owned()));
    let places: Vec<String> =
        check_declared(&sources).into_iter().map(|found| found.place).collect();
    assert_eq!(places, ["tests/e2e/forgotten.rs"]);
}
