//! The versions of the stored and sent formats in `docs/PROTOCOL.md` match the code, and change only with Fizz's version.

use std::collections::BTreeMap;

use fizz_cluster::state::EncodingVersion;

use super::page::read;

const RELEASES: &str = "tests/released/formats.tsv";

/// A row of the page's table.
struct Format {
    name: String,
    documented_version: String,
    version_in_code: String,
}

fn formats() -> Vec<Format> {
    let mut formats = vec![];
    for row in read("docs/PROTOCOL.md").lines() {
        let cells: Vec<&str> = row.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let &[_, name, version, _, place, _, _] = cells.as_slice() else { continue };
        let version_in_code = if place == "EncodingVersion::NEWEST" {
            EncodingVersion::NEWEST.0.to_string()
        } else if place.starts_with("src/") {
            let source = read(place);
            let constant = source.lines().find(|line| line.contains("VERSION: ")).unwrap();
            constant.rsplit(' ').next().unwrap().trim_matches([';', '"']).to_owned()
        } else {
            continue;
        };
        let documented_version = version.to_owned();
        formats.push(Format { name: name.to_owned(), documented_version, version_in_code });
    }
    formats
}

#[test]
fn the_protocol_page_has_the_version_of_every_format() {
    let formats = formats();
    for format in &formats {
        assert_eq!(format.documented_version, format.version_in_code, "{}", format.name);
    }
    assert_eq!(formats.len(), 19, "formats");
}

/// Messages name the release that a feature needs, such as 0.6, so all builds of a release must read the same formats.
#[test]
fn a_format_changes_only_with_the_version_of_fizz() {
    let release = concat!(env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"));
    let table = read(RELEASES);
    let mut rows = table.lines().map(|line| line.split('\t').collect::<Vec<_>>());
    let column = rows.next().unwrap().iter().position(|heading| *heading == release);
    let column = column.unwrap_or_else(|| panic!("add a column for {release} to {RELEASES}"));
    let recorded: BTreeMap<_, _> = rows.map(|row| (row[0], row[column])).collect();
    for format in formats() {
        assert_eq!(
            recorded.get(format.name.as_str()),
            Some(&format.version_in_code.as_str()),
            "the format \"{}\" differs from that of {release}; raise the version in Cargo.toml, and add its column to {RELEASES}",
            format.name
        );
    }
}
