//! Removes known values of secrets from text.

use std::ops::Range;

use zeroize::Zeroizing;

use crate::spec::SecretReference;

const REPLACEMENT: &str = "[secret]";

/// Shorter values would match ordinary text.
const VALUE_BYTES_MIN: usize = 4;

/// The same for the lines of a value that has several.
const LINE_BYTES_MIN: usize = 8;

/// The forms in which some secrets can appear in a line of text.
pub struct SecretTexts(Vec<Zeroizing<String>>);

impl SecretTexts {
    /// The texts of these values.
    pub fn of_values<'a>(values: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut texts = Vec::new();
        for value in values {
            let value = Zeroizing::new(String::from_utf8_lossy(value).into_owned());
            let lines = || value.lines().map(str::trim).filter(|line| !line.is_empty());
            let bytes_min = if lines().count() == 1 { VALUE_BYTES_MIN } else { LINE_BYTES_MIN };
            texts.extend(
                lines()
                    .filter(|line| line.len() >= bytes_min)
                    .map(|line| Zeroizing::new(line.to_owned())),
            );
            let in_url = Zeroizing::new(SecretReference::url_value(&value));
            texts.extend(
                (value.trim().len() >= VALUE_BYTES_MIN && in_url.contains('%')).then_some(in_url),
            );
        }
        Self(texts)
    }

    /// Adds the texts of more values.
    pub fn add_values<'a>(&mut self, values: impl Iterator<Item = &'a [u8]>) {
        self.0.extend(Self::of_values(values).0);
    }

    /// Replaces each secret in a text.
    pub fn redact(&self, text: &mut String) {
        self.replace(text, vec![]);
    }

    /// Redacts the beginning of a longer text, which may end in the middle of a secret.
    pub fn redact_beginning(&self, text: &mut String) {
        text.truncate(text.trim_end_matches(char::REPLACEMENT_CHARACTER).len());
        let cut_secrets = self.0.iter().filter_map(|secret| {
            let mut parts =
                (1..secret.len().min(text.len() + 1)).rev().filter_map(|end| secret.get(..end));
            parts.find(|part| text.ends_with(part)).map(|part| text.len() - part.len()..text.len())
        });
        let ranges = cut_secrets.collect();
        self.replace(text, ranges);
    }

    /// Replaces these ranges and all secrets. They are all found first, as they may overlap.
    fn replace(&self, text: &mut String, mut ranges: Vec<Range<usize>>) {
        for secret in &self.0 {
            let found = text.match_indices(secret.as_str());
            ranges.extend(found.map(|(start, _)| start..start + secret.len()));
        }
        if ranges.is_empty() {
            return;
        }
        ranges.sort_by_key(|range| range.start);
        let mut redacted = String::new();
        let mut end = 0;
        for range in ranges {
            if let Some(kept) = text.get(end..range.start) {
                redacted.extend([kept, REPLACEMENT]);
            }
            end = end.max(range.end);
        }
        redacted.push_str(text.get(end..).unwrap_or_default());
        *text = redacted;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_their_lines_are_removed() {
        let values: [&[u8]; 4] =
            [b"hunter2\n", b"hunter2-and-more", b"{\r\n  \"key\": \"abcdef\"\r\n}", b"1"];
        let mut text = "1: {hunter2-and-more} hunter2 \"key\": \"abcdef\"".to_owned();
        SecretTexts::of_values(values.into_iter()).redact(&mut text);
        assert_eq!(text, "1: {[secret]} [secret] [secret]");
    }

    #[test]
    fn no_part_of_a_secret_remains_wherever_a_text_is_cut() {
        let values = ["1234é5678", "78900", "34é5"];
        let secrets = SecretTexts::of_values(values.into_iter().map(str::as_bytes));
        let output = "a 1234é5678900 b 1234é5678".as_bytes();
        for end in 0..=output.len() {
            let mut text = String::from_utf8_lossy(&output[..end]).into_owned();
            secrets.redact_beginning(&mut text);
            assert!("a [secret] b [secret]".starts_with(&text), "{end}: {text}");
        }
    }
}
