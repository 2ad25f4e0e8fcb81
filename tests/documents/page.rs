//! Reading pages, and comparing their generated parts with the code.

use std::{env, fs, path::Path};

const END: &str = "<!-- end -->\n";

/// The top level of this checkout. The tests of member crates use this module, too.
fn root() -> &'static Path {
    let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    folders.find(|folder| folder.join("Cargo.lock").is_file()).unwrap()
}

/// Reads a file of this checkout.
pub(super) fn read(path: &str) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Asserts that the part of a page between `<!-- begin: made from ORIGIN -->` and `<!-- end -->` is `expected`. With
/// `UPDATE` set, writes it.
pub(super) fn assert_generated(page: &str, origin: &str, expected: &str) {
    let text = read(page);
    let begin = format!("<!-- begin: made from {origin} -->\n");
    let parts =
        text.split_once(&begin).and_then(|(head, rest)| Some((head, rest.split_once(END)?)));
    let Some((head, (_, tail))) = parts else { panic!("{page} lacks {begin}or {END}") };
    let updated = format!("{head}{begin}\n{expected}\n{END}{tail}");
    if text == updated {
        return;
    }
    assert!(
        env::var_os("UPDATE").is_some(),
        "run with UPDATE=1, or put this between the markers of {page}:\n{expected}"
    );
    fs::write(root().join(page), updated).unwrap();
}

/// A text as a cell of a Markdown table.
pub(super) fn cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}
