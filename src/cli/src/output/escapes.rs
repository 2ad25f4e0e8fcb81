//! Keeps text from containers and users from controlling the terminal. An escape sequence (ECMA-48, section 5) can
//! overwrite earlier lines, set the window's title, or write to the clipboard.

use std::{borrow::Cow, fmt::Write};

const ESCAPE: char = '\x1b';

/// Removes escape sequences and carriage returns, and writes other control characters as JSON does, so that JSON stays
/// valid. Line breaks and tabs stay. With `keeps_colours`, so do the sequences that set colours.
pub(crate) fn sanitize(text: &str, keeps_colours: bool) -> Cow<'_, str> {
    let is_unsafe = |character: char| character.is_control() && !matches!(character, '\n' | '\t');
    if !text.contains(is_unsafe) {
        return text.into();
    }
    let mut clean = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        let sequence = control_sequence(rest);
        match sequence {
            Some(sequence) if keeps_colours && sets_colour(sequence) => clean.push_str(sequence),
            Some(_) => {}
            None if character == '\r' => {}
            None if is_unsafe(character) => drop(write!(clean, "\\u{:04x}", u32::from(character))),
            None => clean.push(character),
        }
        rest = &rest[sequence.map_or(character.len_utf8(), str::len)..];
    }
    clean.into()
}

/// The complete control sequence with which a text begins: `ESC [`, parameters, and a final character.
fn control_sequence(text: &str) -> Option<&str> {
    let rest = text.strip_prefix(ESCAPE)?.strip_prefix('[')?;
    let rest = rest.trim_start_matches(|character| (' '..='?').contains(&character));
    let rest = rest.strip_prefix(|character| ('@'..='~').contains(&character))?;
    Some(&text[..text.len() - rest.len()])
}

fn sets_colour(sequence: &str) -> bool {
    let rest = sequence[2..].trim_start_matches(|c: char| c.is_ascii_digit() || ";:".contains(c));
    rest == "m"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_colours_can_reach_the_terminal() {
        for (text, plain, coloured) in [
            ("a\tb\nö", "a\tb\nö", "a\tb\nö"),
            ("x\x1b[1;31mred\x1b[0m", "xred", "x\x1b[1;31mred\x1b[0m"),
            ("a\x1b[2J\x1b[1A\rb", "ab", "ab"),
            ("\x1b[>4;2m", "", ""),
            ("\x1b]52;c;YQ==\x07", r"\u001b]52;c;YQ==\u0007", r"\u001b]52;c;YQ==\u0007"),
            ("\u{9b}2J\x1b[", r"\u009b2J\u001b[", r"\u009b2J\u001b["),
            ("\x1b\x1b[0m[2J", r"\u001b[2J", "\\u001b\x1b[0m[2J"),
        ] {
            assert_eq!((&*sanitize(text, false), &*sanitize(text, true)), (plain, coloured));
        }
    }

    #[test]
    fn json_keeps_its_value() {
        let text: String = ('\0'..='\u{ff}').collect();
        let json = serde_json::to_string(&text).unwrap();
        let clean = sanitize(&json, true);
        assert!(!clean.contains(char::is_control), "{clean:?}");
        assert_eq!(serde_json::from_str::<String>(&clean).unwrap(), text);
    }
}
