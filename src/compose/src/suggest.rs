//! Suggestions for misspelled words.

/// The maximum length of a word that gets a suggestion. Longer ones are no typing mistake, and would make the search
/// slow.
const WORD_BYTES_MAX: usize = 40;

/// The known word with the smallest edit distance, if that is small enough for a typing mistake.
#[must_use]
pub fn nearest<'a>(unknown: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if unknown.len() > WORD_BYTES_MAX {
        return None;
    }
    // At least one letter must match.
    let distance_max = (unknown.len() / 3).clamp(1, 3).min(unknown.len().saturating_sub(1));
    known
        .map(|word| (distance(unknown, word), word))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, word)| word)
}

/// The end of a message about an unknown word: `; did you mean ...?`, or nothing without a similar known word.
#[must_use]
pub fn did_you_mean<'a>(unknown: &str, known: impl Iterator<Item = &'a str>) -> String {
    nearest(unknown, known).map(|word| format!("; did you mean `{word}`?")).unwrap_or_default()
}

/// The advice in a message about an unknown word: the nearest known word, else all known words.
pub(super) fn correction(unknown: &str, known: &[&str]) -> String {
    if let Some(word) = nearest(unknown, known.iter().copied()) {
        return format!("did you mean `{word}`?");
    }
    let quoted: Vec<String> = known.iter().map(|word| format!("`{word}`")).collect();
    format!("use {}", quoted.join(", "))
}

/// The edit distance (Damerau-Levenshtein): the number of letters to change, insert, delete or swap with the next one.
/// Letter case, and `-` instead of `_`, do not count.
fn distance(from: &str, to: &str) -> usize {
    let normalise = |text: &str| -> Vec<u8> {
        text.bytes()
            .map(|byte| if byte == b'-' { b'_' } else { byte.to_ascii_lowercase() })
            .collect()
    };
    let from = normalise(from);
    let to = normalise(to);
    let mut previous_row = vec![0; to.len() + 1];
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for i in 1..=from.len() {
        let mut next_row = vec![i; to.len() + 1];
        for j in 1..=to.len() {
            let substitution_cost = usize::from(from[i - 1] != to[j - 1]);
            next_row[j] = (row[j - 1] + substitution_cost).min(row[j] + 1).min(next_row[j - 1] + 1);
            let is_swapped = i > 1 && j > 1 && from[i - 1] == to[j - 2] && from[i - 2] == to[j - 1];
            if is_swapped {
                next_row[j] = next_row[j].min(previous_row[j - 2] + 1);
            }
        }
        previous_row = std::mem::replace(&mut row, next_row);
    }
    row[to.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORDS: [&str; 5] = ["depends_on", "environment", "image", "ports", "volumes"];

    #[test]
    fn an_unknown_word_suggests_the_nearest_or_all() {
        assert_eq!(correction("prots", &WORDS[3..]), "did you mean `ports`?");
        assert_eq!(correction("x", &WORDS[3..]), "use `ports`, `volumes`");
    }

    #[test]
    fn typing_mistakes_suggest_the_known_key() {
        for (unknown, known) in [
            ("enviroment", Some("environment")),
            ("image_", Some("image")),
            ("iamge", Some("image")),
            ("depends-on", Some("depends_on")),
            ("Ports", Some("ports")),
            ("volume", Some("volumes")),
            ("something_else", None),
            ("", None),
        ] {
            assert_eq!(nearest(unknown, WORDS.into_iter()), known, "{unknown}");
        }
        assert_eq!(nearest(&"x".repeat(1 << 20), WORDS.into_iter()), None);
        assert_eq!(nearest("c", ["a", "b"].into_iter()), None);
    }
}
