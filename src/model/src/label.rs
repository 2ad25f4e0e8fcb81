//! Validation of node labels.

/// The maximum length of a value.
const VALUE_BYTES_MAX: usize = 256;

/// Checks the key of a label, and its value if there is one.
pub fn check_label(key: &str, value: Option<&str>) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '/');
    if key.is_empty() || key.len() > 128 || !key.chars().all(is_allowed) {
        return Err(format!(
            "`{key}` can't be a label key: use 1 to 128 letters, digits, `.`, `-`, `_` and `/`"
        ));
    }
    match value {
        Some(value) if VALUE_BYTES_MAX < value.len() || value.contains(char::is_control) => {
            Err(format!(
                "the value of label `{key}` is over {VALUE_BYTES_MAX} bytes or is not plain text: shorten it"
            ))
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_one_word_and_a_value_one_line() {
        assert_eq!(check_label("zone", Some("größer, heller")), Ok(()));
        assert_eq!(check_label("a.b/c-d_e", None), Ok(()));
        for (key, value) in [("", None), ("a b", None), ("a", Some("x\ny"))] {
            assert!(check_label(key, value).is_err(), "{key:?} {value:?}");
        }
        assert!(check_label(&"k".repeat(129), None).is_err());
        assert!(check_label("k", Some(&"v".repeat(257))).is_err());
    }
}
