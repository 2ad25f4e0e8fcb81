//! Validation of node labels.

use std::net::IpAddr;

/// The maximum length of a value.
const VALUE_BYTES_MAX: usize = 256;

/// The label with the addresses at which visitors reach a node.
pub const PUBLIC_ADDRESS_LABEL: &str = "fizz.public-address";

/// Parses the value of [`PUBLIC_ADDRESS_LABEL`].
pub fn parse_public_addresses(value: &str) -> Result<Vec<IpAddr>, String> {
    if value == "none" {
        return Ok(Vec::new());
    }
    let parts = value.split(',');
    parts.map(|part| part.trim().parse()).collect::<Result<_, _>>().map_err(|_| {
        format!(
            "label `{PUBLIC_ADDRESS_LABEL}` must be `none`, or IP addresses separated by commas"
        )
    })
}

/// Checks the key of a label, and its value if there is one.
pub fn check_label(key: &str, value: Option<&str>) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '/');
    if key.is_empty() || key.len() > 128 || !key.chars().all(is_allowed) {
        return Err(format!(
            "`{key}` can't be a label key: use 1 to 128 letters, digits, `.`, `-`, `_` and `/`"
        ));
    }
    match value {
        Some(value) if value.len() > VALUE_BYTES_MAX || value.contains(char::is_control) => {
            Err(format!(
                "the value of label `{key}` is over {VALUE_BYTES_MAX} bytes or is not plain text: shorten it"
            ))
        }
        Some(value) if key == PUBLIC_ADDRESS_LABEL => parse_public_addresses(value).map(drop),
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

    #[test]
    fn the_public_address_is_a_list_of_addresses_or_none() {
        assert_eq!(parse_public_addresses("none"), Ok(vec![]));
        assert_eq!(parse_public_addresses("192.0.2.1, 2001:db8::1").unwrap().len(), 2);
        for value in ["", "example.com", "192.0.2.1/32"] {
            assert!(check_label(PUBLIC_ADDRESS_LABEL, Some(value)).is_err(), "{value}");
        }
    }
}
