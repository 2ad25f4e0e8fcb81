//! Decodes text files: UTF-8 with or without a byte order mark, and UTF-16 with one, which PowerShell's `>` writes.

use std::borrow::Cow;

/// The replacement for bytes that are not valid text. It is a noncharacter, which Unicode reserves for internal use.
pub const INVALID_BYTES_MARKER: char = '\u{ffff}';

/// The error message for a text with [`INVALID_BYTES_MARKER`] characters.
pub const NOT_TEXT: &str = "this is not valid UTF-8; save the file as UTF-8";

/// A position in a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextPosition {
    /// The line, from one.
    pub line: usize,
    /// The column in characters, from one.
    pub column: usize,
}

impl TextPosition {
    /// Converts a byte offset in a text to a position.
    #[must_use]
    pub fn of(text: &str, offset: usize) -> Self {
        let preceding = &text[..offset];
        let line = preceding.bytes().filter(|byte| *byte == b'\n').count() + 1;
        let column = preceding.rsplit('\n').next().map_or(0, |start| start.chars().count()) + 1;
        Self { line, column }
    }
}

/// Decodes a file, with [`INVALID_BYTES_MARKER`] in place of invalid bytes. Formats with comments use this, as the bytes can be
/// in a comment and then do not matter.
#[must_use]
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let to_code_unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return decode_utf8(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)),
    };
    let (units, odd_byte) = bytes[2..].as_chunks::<2>();
    let units = units.iter().map(|pair| to_code_unit(*pair));
    let mut text: String =
        char::decode_utf16(units).map(|c| c.unwrap_or(INVALID_BYTES_MARKER)).collect();
    text.extend((!odd_byte.is_empty()).then_some(INVALID_BYTES_MARKER));
    text.into()
}

/// Decodes a file that must be valid as a whole. The error is the position of the first invalid byte.
pub fn decode_whole(bytes: &[u8]) -> Result<Cow<'_, str>, TextPosition> {
    let text = decode(bytes);
    match text.find(INVALID_BYTES_MARKER) {
        Some(offset) => Err(TextPosition::of(&text, offset)),
        None => Ok(text),
    }
}

fn decode_utf8(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return text.into();
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend((!chunk.invalid().is_empty()).then_some(INVALID_BYTES_MARKER));
    }
    text.into()
}

#[cfg(test)]
mod tests {
    use fizz_testing::utf16;

    use super::*;

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let big_endian = "\u{feff}ü😀".encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in ["ü😀".into(), "\u{feff}ü😀".into(), utf16("ü😀"), big_endian] {
            assert_eq!(decode(&bytes), "ü😀", "{bytes:?}");
        }
        assert_eq!(decode(b""), "");
    }

    #[test]
    fn invalid_bytes_are_replaced_in_place() {
        assert_eq!(decode(b"K\xfcche"), format!("K{INVALID_BYTES_MARKER}che"));
        assert_eq!(decode_whole(b"a\nb\xff\n"), Err(TextPosition { line: 2, column: 2 }));
        let mut truncated = utf16("ab");
        truncated.pop();
        assert_eq!(decode(&truncated), format!("a{INVALID_BYTES_MARKER}"));
        let lone_surrogate = [0xff, 0xfe, 0x00, 0xd8];
        assert_eq!(decode_whole(&lone_surrogate), Err(TextPosition { line: 1, column: 1 }));
    }
}
