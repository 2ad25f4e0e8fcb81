//! One entry of a container's log: `2026-07-01T12:00:00.123456789Z stdout F text`.

use bytes::Bytes;

use crate::StreamKind;

/// The tag of an entry, which tells whether its text ends a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum EntryTag {
    /// `F`: the text ends its line.
    Full,
    /// `P`: the line continues in the next entry.
    Partial,
    /// `E`: the process's output has ended, and with it an unfinished line.
    EndOfOutput,
}

/// An entry of a log: a line, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct Entry {
    pub(in super::super) at_ns: u64,
    pub(in super::super) stream: StreamKind,
    pub(in super::super) tag: EntryTag,
    pub(in super::super) text: Bytes,
}

/// Formats an entry, with its line feed.
pub(super) fn format_entry(
    timestamp: jiff::Timestamp,
    stream: StreamKind,
    tag: EntryTag,
    text: &[u8],
) -> Vec<u8> {
    let stream = match stream {
        StreamKind::Stdout => "stdout",
        StreamKind::Stderr => "stderr",
    };
    let tag = match tag {
        EntryTag::Full => 'F',
        EntryTag::Partial => 'P',
        EntryTag::EndOfOutput => 'E',
    };
    let mut entry = format!("{timestamp:.9} {stream} {tag} ").into_bytes();
    entry.extend_from_slice(text);
    entry.push(b'\n');
    entry
}

/// Parses an entry without its line feed. `None` for invalid text, which a power failure may leave behind.
pub(super) fn parse_entry(entry: &Bytes) -> Option<Entry> {
    let mut fields = entry.splitn(4, |byte| *byte == b' ');
    let timestamp = std::str::from_utf8(fields.next()?).ok()?.parse::<jiff::Timestamp>().ok()?;
    let stream = match fields.next()? {
        b"stdout" => StreamKind::Stdout,
        b"stderr" => StreamKind::Stderr,
        _ => return None,
    };
    let tag = match fields.next()? {
        b"F" => EntryTag::Full,
        b"P" => EntryTag::Partial,
        b"E" => EntryTag::EndOfOutput,
        _ => return None,
    };
    let text = entry.slice_ref(fields.next()?);
    Some(Entry { at_ns: u64::try_from(timestamp.as_nanosecond()).unwrap_or(0), stream, tag, text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_entries_round_trip() {
        let timestamp: jiff::Timestamp = "2026-07-01T12:00:00.000000007Z".parse().unwrap();
        let line = format_entry(timestamp, StreamKind::Stderr, EntryTag::Partial, b"a  b\xff");
        assert!(line.starts_with(b"2026-07-01T12:00:00.000000007Z stderr P a"));
        let entry = parse_entry(&Bytes::copy_from_slice(&line[..line.len() - 1])).unwrap();
        assert_eq!(
            (entry.at_ns % 10, entry.stream, entry.tag),
            (7, StreamKind::Stderr, EntryTag::Partial)
        );
        assert_eq!(&entry.text[..], b"a  b\xff");
        assert_eq!(parse_entry(&Bytes::from_static(b"\0\0\0")), None);
    }
}
