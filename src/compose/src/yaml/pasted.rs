//! Detects characters from YAML that was copied from a web page or a chat: characters that look like a space but are
//! none in YAML, and Markdown fences.

use super::super::text::TextPosition;

const FENCE: &str =
    "this is a Markdown code fence, not YAML; remove both the opening and the closing fence";

/// Whether a character looks like a space, or is invisible, but is part of the text in YAML.
pub(crate) fn is_space_lookalike(c: char) -> bool {
    lookalike_name(c).is_some()
}

/// The name of a space lookalike in messages.
fn lookalike_name(c: char) -> Option<&'static str> {
    match c {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => Some("a no-break space"),
        '\u{3000}' => Some("an ideographic space"),
        '\u{200b}' => Some("a zero-width space"),
        '\u{2000}'..='\u{2006}' | '\u{2008}'..='\u{200a}' | '\u{205f}' => {
            Some("a typographic space")
        }
        _ => None,
    }
}

/// Finds a space lookalike where the structure needs a space: before an item, after its dash, or after the colon of its
/// key. Returns its offset in characters, and the character.
pub(super) fn find_in_structure(text: &str) -> Option<(usize, char)> {
    let item = text.trim_start_matches([' ', '-']);
    let is_key = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
    let after_key = item.trim_start_matches(is_key);
    let remaining =
        if after_key.len() == item.len() { item } else { after_key.strip_prefix(':')? };
    let c = remaining.chars().next().filter(|c| is_space_lookalike(*c))?;
    Some((text[..text.len() - remaining.len()].chars().count(), c))
}

/// The message for a space lookalike in the structure.
pub(super) fn structure_message(c: char) -> String {
    let name = lookalike_name(c).unwrap_or("an unusual space");
    format!(
        "found {name} (often pasted from web pages), which YAML treats as text; replace every occurrence with a regular \
         space"
    )
}

/// Finds a space lookalike before a `#`, which therefore begins no comment. Returns its offset in bytes, and a message.
pub(crate) fn find_before_comment(text: &str) -> Option<(usize, String)> {
    text.match_indices('#').find_map(|(offset, _)| {
        let c = text[..offset].chars().next_back()?;
        let message = format!(
            "found {} (often pasted from web pages), so the comment after it is part of the value; use a regular space, \
             or quote the value",
            lookalike_name(c)?
        );
        Some((offset - c.len_utf8(), message))
    })
}

/// The message for a space lookalike at an end of a value.
pub(super) fn trimmed_message(c: char) -> String {
    let name = lookalike_name(c).unwrap_or("an unusual space");
    format!(
        "ignoring {name} (often pasted from web pages); remove it, or quote the value to keep it"
    )
}

/// Explains a syntax error by pasted characters in its line or the one before, if there are any. `line` counts from 1.
pub(super) fn explain_syntax_error(text: &str, line: usize) -> Option<(TextPosition, String)> {
    let lines = text.lines().enumerate().take(line).skip(line.saturating_sub(2));
    let explanations = lines.filter_map(|(index, content)| {
        if index + 1 == line && content.trim_start().starts_with("```") {
            return Some((TextPosition { line, column: 1 }, FENCE.to_owned()));
        }
        let (offset, c) = find_in_structure(content).or_else(|| lookalike_at_end(content))?;
        Some((TextPosition { line: index + 1, column: offset + 1 }, structure_message(c)))
    });
    explanations.last()
}

/// The last character of a line and its offset, if it only looks like a space.
fn lookalike_at_end(line: &str) -> Option<(usize, char)> {
    let c = line.chars().next_back().filter(|c| is_space_lookalike(*c))?;
    Some((line.chars().count() - 1, c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_space_lookalike_is_found_only_in_the_structure() {
        for (text, offset) in [
            ("\u{a0}web", Some(0)),
            ("  \u{a0}web", Some(2)),
            ("-\u{a0}80:80", Some(1)),
            ("image:\u{a0}nginx", Some(6)),
            ("- x-y.z:\u{3000}1", Some(8)),
            ("image: nginx\u{a0}", None),
            ("GREETING=Note:\u{a0}x", None),
            ("10\u{a0}km", None),
            ("", None),
            ("-", None),
        ] {
            assert_eq!(find_in_structure(text).map(|pair| pair.0), offset, "{text}");
        }
    }
}
