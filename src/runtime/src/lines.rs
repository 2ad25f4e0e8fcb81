//! Splits long lines of output into parts, between characters.

/// The longest part of a line that is kept in memory. A longer line is split into several [`super::LogLine`]s.
pub(super) const LINE_BYTES_MAX: usize = 64 * 1024;

/// The length in bytes of a text without an incomplete UTF-8 character at its end.
pub(super) fn complete_utf8_bytes(text: &[u8]) -> usize {
    for (index, byte) in text.iter().rev().take(3).enumerate() {
        let character_bytes = match byte {
            0x80..=0xBF => continue,
            0xC0..=0xDF => 2,
            0xE0..=0xEF => 3,
            0xF0..=0xF7 => 4,
            0x00..=0x7F | 0xF8..=0xFF => 1,
        };
        let available = index + 1;
        return text.len() - if available < character_bytes { available } else { 0 };
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_cut_between_characters() {
        for character in ["a", "ä", "€", "🦀"] {
            let text = format!("x{character}");
            for end in 1..text.len() {
                assert_eq!(complete_utf8_bytes(&text.as_bytes()[..end]), 1, "{end} of {text}");
            }
            assert_eq!(complete_utf8_bytes(text.as_bytes()), text.len(), "{text}");
        }
        assert_eq!(complete_utf8_bytes(b""), 0);
        assert_eq!(complete_utf8_bytes(&[0x80; 9]), 9, "text that is not UTF-8 is cut anywhere");
    }
}
