//! `docs/ARCHITECTURE.md` has a row for each crate of the workspace, in the order of `Cargo.toml`.

use super::page::read;

#[test]
fn the_code_map_has_every_crate_in_order() {
    let (manifest, page) = (read("Cargo.toml"), read("docs/ARCHITECTURE.md"));
    let crates =
        manifest.lines().filter_map(|line| line.strip_prefix("fizz-")?.split_once(" = { path"));
    let (_, map) = page.split_once("## Code map").unwrap();
    let (map, _) = map.split_once("Beside `src/`").unwrap();
    let rows = map.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    assert_eq!(rows.collect::<Vec<_>>(), crates.map(|(name, _)| name).collect::<Vec<_>>());
}
