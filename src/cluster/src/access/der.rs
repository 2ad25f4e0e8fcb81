//! Writes the ASN.1 types that certificates consist of, in the distinguished encoding rules (DER, X.690).

/// Tags of the types.
pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_ID: u8 = 0x06;
pub(super) const UTF8_STRING: u8 = 0x0c;
pub(super) const UTC_TIME: u8 = 0x17;
pub(super) const GENERALIZED_TIME: u8 = 0x18;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;

/// A context-specific tag: the number of a field in place of its type. With `is_explicit`, the value with its own tag
/// follows inside.
pub(super) const fn context_tag(number: u8, is_explicit: bool) -> u8 {
    0x80 | number | if is_explicit { 0x20 } else { 0 }
}

/// An encoded value: tag, length, content.
pub(super) fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let zeros = length.iter().take_while(|byte| **byte == 0).count();
    let length = length.get(zeros..).unwrap_or_default();
    let mut bytes = vec![tag];
    match length {
        [] => bytes.push(0),
        [byte] if *byte < 0x80 => bytes.push(*byte),
        length_bytes => {
            // At most eight bytes.
            bytes.push(0x80 | length_bytes.len() as u8);
            bytes.extend_from_slice(length_bytes);
        }
    }
    bytes.extend_from_slice(content);
    bytes
}

/// A constructed value, such as a sequence, of encoded values.
pub(super) fn encode_all<const N: usize>(tag: u8, values: [Vec<u8>; N]) -> Vec<u8> {
    encode(tag, &values.concat())
}

/// Whole bytes as a bit string.
pub(super) fn encode_bits(bytes: &[u8]) -> Vec<u8> {
    // No bit of the last byte is unused.
    let mut content = vec![0];
    content.extend_from_slice(bytes);
    encode(BIT_STRING, &content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_has_the_fewest_bytes_that_hold_it() {
        assert_eq!(encode(SEQUENCE, &[]), [0x30, 0]);
        assert_eq!(encode(OCTET_STRING, &[7])[..], [4, 1, 7]);
        assert_eq!(encode(OCTET_STRING, &[7; 127])[..2], [4, 127]);
        assert_eq!(encode(OCTET_STRING, &[7; 128])[..3], [4, 0x81, 128]);
        assert_eq!(encode(OCTET_STRING, &[7; 256])[..4], [4, 0x82, 1, 0]);
    }
}
