//! Resolves plain scalars like go-yaml version 3: by the core schema of YAML 1.2, with those parts of YAML 1.1 that
//! Compose files rely on. `0755` is octal, `1_000` a number, and `yes` a string.

use super::super::tree::{Scalar, ScalarKind, Value};

/// The value of an unquoted, untagged scalar.
pub(super) fn resolve(text: &str) -> Value {
    match kind(text) {
        Some(kind) => Value::Scalar(Scalar { text: text.into(), kind }),
        None => Value::Null,
    }
}

/// Whether an unquoted, untagged scalar is a string.
pub(super) fn is_text(text: &str) -> bool {
    kind(text) == Some(ScalarKind::String)
}

/// The kind of an unquoted, untagged scalar; null has none.
fn kind(text: &str) -> Option<ScalarKind> {
    let kind = match text.bytes().next()? {
        b'+' | b'-' | b'0'..=b'9' => number(text),
        b'.' => special_float(text).or_else(|| decimal(text)),
        b'n' | b'N' | b'~' if matches!(text, "~" | "null" | "Null" | "NULL") => return None,
        b't' | b'T' | b'f' | b'F' => boolean(text),
        _ => None,
    };
    Some(kind.unwrap_or(ScalarKind::String))
}

/// `true` and `false` in the three spellings of the core schema.
pub(super) fn boolean(text: &str) -> Option<ScalarKind> {
    match text {
        "true" | "True" | "TRUE" => Some(ScalarKind::Bool(true)),
        "false" | "False" | "FALSE" => Some(ScalarKind::Bool(false)),
        _ => None,
    }
}

/// An integer in any of YAML's bases, or a decimal number.
pub(super) fn number(text: &str) -> Option<ScalarKind> {
    if let Some(special) = special_float(text) {
        return Some(special);
    }
    let digits = text.replace('_', "");
    match integer(&digits) {
        Some(integer) => Some(match i64::try_from(integer) {
            Ok(number) => ScalarKind::Int(number),
            // Beyond a signed 64-bit integer, only the scalar's text has the exact digits.
            Err(_) => ScalarKind::Float(digits.parse().unwrap_or(f64::INFINITY)),
        }),
        None => decimal(&digits),
    }
}

/// Whether a text without quotes is parsed as a string by this parser and by those for YAML 1.1. For the latter, `yes`,
/// `1:30` and `2001-01-01` are no strings.
pub(super) fn is_string(text: &str) -> bool {
    is_text(text)
        && !matches!(text, "<<" | "=")
        && !is_yaml_1_1_boolean(text)
        && !is_yaml_1_1_number(text)
}

fn is_yaml_1_1_boolean(text: &str) -> bool {
    matches!(text.to_ascii_lowercase().as_str(), "y" | "yes" | "on" | "n" | "no" | "off")
}

/// Whether a text is a sexagesimal number or a date in YAML 1.1.
fn is_yaml_1_1_number(text: &str) -> bool {
    is_sexagesimal(text) || is_date(text)
}

fn is_sexagesimal(text: &str) -> bool {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let Some((first, rest)) = unsigned.split_once(':') else { return false };
    is_digits(&first.replace('_', "")) && rest.split(':').all(is_sexagesimal_digit)
}

fn is_sexagesimal_digit(text: &str) -> bool {
    let whole = text.split('.').next().unwrap_or_default();
    is_digits(whole) && (whole.len() == 1 || whole.len() == 2 && whole < "60")
}

fn is_date(text: &str) -> bool {
    let fields: Vec<&str> = text.splitn(3, '-').collect();
    let [year, month, day] = fields[..] else { return false };
    is_date_field(year, 4..=4) && is_date_field(month, 1..=2) && is_date_field(day, 1..=2)
}

fn is_date_field(field: &str, length: std::ops::RangeInclusive<usize>) -> bool {
    let number = field.split(['T', 't', ' ']).next().unwrap_or_default();
    is_digits(number) && length.contains(&number.len())
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn integer(plain: &str) -> Option<i128> {
    let (sign, digits) = match plain.as_bytes().first()? {
        b'-' => (-1, &plain[1..]),
        b'+' => (1, &plain[1..]),
        _ => (1, plain),
    };
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    if !digits.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return None;
    }
    let magnitude = i128::from(u64::from_str_radix(digits, radix).ok()?);
    let in_range = sign == 1 || magnitude <= -i128::from(i64::MIN);
    in_range.then_some(sign * magnitude)
}

fn decimal(plain: &str) -> Option<ScalarKind> {
    let unsigned = plain.strip_prefix(['-', '+']).unwrap_or(plain);
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (unsigned, None),
    };
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let number = digits(whole) && digits(fraction) && !(whole.is_empty() && fraction.is_empty());
    let exponent = exponent.is_none_or(|text| {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        !unsigned.is_empty() && digits(unsigned)
    });
    if !number || !exponent {
        return None;
    }
    plain.parse().ok().filter(|value: &f64| value.is_finite()).map(ScalarKind::Float)
}

fn special_float(text: &str) -> Option<ScalarKind> {
    let (sign, name) = match text.as_bytes().first()? {
        b'-' => (-1.0, &text[1..]),
        b'+' => (1.0, &text[1..]),
        _ => (1.0, text),
    };
    match name {
        ".inf" | ".Inf" | ".INF" => Some(ScalarKind::Float(sign * f64::INFINITY)),
        ".nan" | ".NaN" | ".NAN" if name.len() == text.len() => Some(ScalarKind::Float(f64::NAN)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(text: &str) -> Option<ScalarKind> {
        match resolve(text) {
            Value::Scalar(scalar) => Some(scalar.kind),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }

    #[test]
    fn integers_can_have_all_bases_of_yaml_1_1_and_1_2() {
        for (text, number) in [
            ("0", 0),
            ("12", 12),
            ("+12", 12),
            ("-7", -7),
            ("0755", 493),
            ("0o755", 493),
            ("0x1F", 31),
            ("-0x10", -16),
            ("0b101", 5),
            ("1_000", 1000),
            ("9223372036854775807", i64::MAX),
            ("-9223372036854775808", i64::MIN),
        ] {
            assert_eq!(kind(text), Some(ScalarKind::Int(number)), "{text}");
        }
    }

    #[test]
    fn invalid_numbers_are_strings() {
        for (text, number) in [("1.5", 1.5), (".5", 0.5), ("1.", 1.0), ("1e3", 1000.0), ("08", 8.0)]
        {
            assert_eq!(kind(text), Some(ScalarKind::Float(number)), "{text}");
        }
        for text in
            ["1.2.3", "0xZZ", "1e", "-", "+", ".", "1:2", "1e400", "--1", "0x", "yes", "off", "y"]
        {
            assert_eq!(kind(text), Some(ScalarKind::String), "{text}");
        }
        assert_eq!(kind("18446744073709551615"), Some(ScalarKind::Float(18446744073709551615.0)));
        assert_eq!(kind("-.inf"), Some(ScalarKind::Float(f64::NEG_INFINITY)));
    }

    #[test]
    fn nulls_and_booleans_have_three_spellings() {
        for text in ["", "~", "null", "Null", "NULL"] {
            assert_eq!(resolve(text), Value::Null, "{text}");
        }
        assert_eq!(kind("True"), Some(ScalarKind::Bool(true)));
        assert_eq!(kind("FALSE"), Some(ScalarKind::Bool(false)));
        assert_eq!(kind("nUll"), Some(ScalarKind::String));
    }
}
