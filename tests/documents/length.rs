//! The guide stays short.

use std::{fs, path::Path};

const WORDS_MAX: usize = 45_000;

/// The words of a page outside its generated parts, counted as by `wc -w`.
fn written_words(page: &str) -> usize {
    let parts = page.split("<!-- end -->").filter_map(|part| part.split("<!-- begin:").next());
    parts.flat_map(str::split_whitespace).count()
}

#[test]
fn the_guide_is_short() {
    let pages = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/guide")).unwrap();
    let texts = pages.map(|page| fs::read_to_string(page.unwrap().path()).unwrap());
    let words: usize = texts.map(|text| written_words(&text)).sum();
    assert!(
        words <= WORDS_MAX,
        "the guide has {words} words, and may have {WORDS_MAX}; move internals to docs/protocol"
    );
}
