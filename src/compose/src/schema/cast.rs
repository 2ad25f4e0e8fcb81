//! Converts scalars to the types in the schema.
//!
//! Interpolation results in strings, and users quote numbers, so strings are accepted in place of other types. Which
//! strings are valid follows `docker compose`.

use super::language::ScalarType;
use crate::{
    tree::{Scalar, ScalarKind},
    units,
};

/// The converted scalar, or an error message.
pub(super) type Cast = Result<Scalar, String>;

/// Converts a boolean. `yes`, `no`, `on` and the like are accepted as in `docker compose`. The second result is a
/// warning about them.
pub(super) fn flag(scalar: &Scalar) -> Result<(Scalar, Option<String>), String> {
    let value = match (scalar.kind, scalar.text.to_ascii_lowercase().as_str()) {
        (ScalarKind::Bool(value), _) => return Ok((bool_scalar(value), None)),
        (ScalarKind::String, "true") => return Ok((bool_scalar(true), None)),
        (ScalarKind::String, "false") => return Ok((bool_scalar(false), None)),
        (ScalarKind::String, "y" | "yes" | "on") => true,
        (ScalarKind::String, "n" | "no" | "off") => false,
        _ => return Err(format!("{:?} is not a boolean; write true or false", scalar.text)),
    };
    let warning = format!("{:?} is not a boolean in YAML 1.2; write {value}", scalar.text);
    Ok((bool_scalar(value), Some(warning)))
}

/// Converts an integer between two bounds.
pub(super) fn integer(scalar: &Scalar, min: i64, max: i64) -> Cast {
    let number = match scalar.kind {
        ScalarKind::Int(number) => Some(number),
        ScalarKind::Float(number) => to_integer(number),
        ScalarKind::String => scalar.text.parse().ok(),
        ScalarKind::Bool(_) => None,
    };
    let number = number.ok_or_else(|| format!("{:?} is not an integer", scalar.text))?;
    if number < min {
        return Err(format!("{number} is too small; it must be at least {min}"));
    }
    if number > max {
        return Err(format!("{number} is too large; it must be at most {max}"));
    }
    Ok(int_scalar(number))
}

/// Converts a number.
pub(super) fn number(scalar: &Scalar) -> Cast {
    let number = match scalar.kind {
        ScalarKind::Int(_) => return Ok(scalar.clone()),
        ScalarKind::Float(number) => Some(number),
        ScalarKind::String => scalar.text.parse::<f64>().ok(),
        ScalarKind::Bool(_) => None,
    };
    match number.filter(|number| number.is_finite()) {
        Some(number) => Ok(to_integer(number).map_or_else(
            || Scalar { text: number.to_string(), kind: ScalarKind::Float(number) },
            int_scalar,
        )),
        None => Err(format!("{:?} is not a number", scalar.text)),
    }
}

/// Converts a duration to its canonical text.
pub(super) fn duration(scalar: &Scalar) -> Cast {
    match (scalar.kind, units::parse_duration(&scalar.text)) {
        (ScalarKind::String, Some(length)) => Ok(string_scalar(units::format_duration(length))),
        _ => Err(format!(
            "{:?} is not a duration; write a number with a unit, such as 1m30s",
            scalar.text
        )),
    }
}

/// Converts a number of bytes to decimal text.
pub(super) fn bytes(scalar: &Scalar, min: i64) -> Cast {
    let size = match scalar.kind {
        ScalarKind::Int(number) => Some(number),
        ScalarKind::Float(number) => to_integer(number),
        ScalarKind::String => units::parse_bytes(&scalar.text),
        ScalarKind::Bool(_) => None,
    };
    match size {
        Some(size) if size < min => Err(format!("{size} is too small; it must be at least {min}")),
        Some(size) => Ok(string_scalar(size.to_string())),
        None => Err(format!(
            "{:?} is not a size; write a number of bytes, or a size such as 512m",
            scalar.text
        )),
    }
}

/// Converts a file mode to octal text. An unquoted `0440` was already parsed as octal by the YAML reader.
pub(super) fn mode(scalar: &Scalar) -> Cast {
    let mode = match scalar.kind {
        ScalarKind::Int(mode) => Some(mode),
        ScalarKind::String => i64::from_str_radix(&scalar.text, 8).ok(),
        ScalarKind::Bool(_) | ScalarKind::Float(_) => None,
    };
    match mode.filter(|mode| *mode >= 0) {
        Some(mode) => Ok(string_scalar(format!("0{mode:o}"))),
        None => {
            Err(format!("{:?} is not a file mode; write it in octal, such as 0440", scalar.text))
        }
    }
}

/// Converts a number of devices; -1 means all of them.
pub(super) fn devices(scalar: &Scalar) -> Cast {
    if scalar.kind == ScalarKind::String && scalar.text.eq_ignore_ascii_case("all") {
        return Ok(int_scalar(-1));
    }
    integer(scalar, -1, i64::MAX).map_err(|_| {
        format!("{:?} is not a number of devices; write an integer or all", scalar.text)
    })
}

/// Converts a scalar of one of these types to a string.
pub(super) fn to_string_scalar(scalar: &Scalar, types: &[ScalarType]) -> Option<Scalar> {
    is_string_or(scalar, types).then(|| string_scalar(format_scalar(scalar)))
}

/// Whether a scalar is a string or has one of these types.
pub(super) fn is_string_or(scalar: &Scalar, types: &[ScalarType]) -> bool {
    match scalar.kind {
        ScalarKind::String => true,
        ScalarKind::Bool(_) => types.contains(&ScalarType::Bool),
        ScalarKind::Int(_) => {
            types.contains(&ScalarType::Integer) || types.contains(&ScalarType::Number)
        }
        ScalarKind::Float(_) => types.contains(&ScalarType::Number),
    }
}

/// Formats a scalar like `docker compose` where a string is expected.
fn format_scalar(scalar: &Scalar) -> String {
    match scalar.kind {
        ScalarKind::String => scalar.text.clone(),
        ScalarKind::Bool(value) => value.to_string(),
        ScalarKind::Int(number) => number.to_string(),
        ScalarKind::Float(number) => format_float(number),
    }
}

/// Formats a number with the fewest digits that identify it, and with an exponent below 1e-4 and from 1e6 on.
fn format_float(number: f64) -> String {
    if number.is_nan() {
        return "NaN".to_owned();
    }
    if number.is_infinite() {
        return if number > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    let magnitude = number.abs();
    if magnitude == 0.0 || (1e-4..1e6).contains(&magnitude) {
        return number.to_string();
    }
    let text = format!("{number:e}");
    match text.split_once('e') {
        Some((digits, exponent)) => {
            let (sign, exponent) =
                exponent.strip_prefix('-').map_or(("+", exponent), |digits| ("-", digits));
            format!("{digits}e{sign}{exponent:0>2}")
        }
        None => text,
    }
}

/// Converts a number without a fraction to an integer.
fn to_integer(number: f64) -> Option<i64> {
    // A float represents integers up to 2^53 exactly.
    (number.fract() == 0.0 && number.abs() <= 9_007_199_254_740_992.0).then_some(number as i64)
}

fn bool_scalar(value: bool) -> Scalar {
    Scalar { text: value.to_string(), kind: ScalarKind::Bool(value) }
}

fn int_scalar(number: i64) -> Scalar {
    Scalar { text: number.to_string(), kind: ScalarKind::Int(number) }
}

fn string_scalar(text: String) -> Scalar {
    Scalar { text, kind: ScalarKind::String }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Scalar {
        string_scalar(text.to_owned())
    }

    fn float(number: f64) -> Scalar {
        Scalar { text: number.to_string(), kind: ScalarKind::Float(number) }
    }

    #[test]
    fn strings_are_converted_to_booleans() {
        for (word, value) in [("true", true), ("FALSE", false), ("yes", true), ("Off", false)] {
            assert_eq!(flag(&text(word)).unwrap().0.kind, ScalarKind::Bool(value), "{word}");
        }
        assert!(flag(&text("true")).unwrap().1.is_none());
        assert!(flag(&text("yes")).unwrap().1.unwrap().contains("write true"));
        assert!(flag(&text("maybe")).is_err());
        assert!(flag(&int_scalar(1)).is_err());
    }

    #[test]
    fn strings_are_converted_to_numbers() {
        assert_eq!(integer(&text("80"), 0, 100).unwrap(), int_scalar(80));
        assert_eq!(integer(&float(3.0), 0, 100).unwrap(), int_scalar(3));
        assert!(integer(&text("101"), 0, 100).unwrap_err().contains("at most 100"));
        assert!(integer(&text("-1"), 0, 100).unwrap_err().contains("at least 0"));
        assert!(integer(&text("8o"), 0, 100).is_err());
        assert_eq!(number(&text("0.5")).unwrap().kind, ScalarKind::Float(0.5));
        assert_eq!(number(&text("2.0")).unwrap(), int_scalar(2));
        assert!(number(&text("inf")).is_err());
    }

    #[test]
    fn file_modes_are_octal() {
        assert_eq!(mode(&int_scalar(0o440)).unwrap().text, "0440");
        assert_eq!(mode(&text("0440")).unwrap().text, "0440");
        assert_eq!(mode(&text("440")).unwrap().text, "0440");
        assert!(mode(&text("0880")).is_err());
        assert!(mode(&int_scalar(-1)).is_err());
    }

    #[test]
    fn device_counts_are_numbers_or_all() {
        assert_eq!(devices(&text("all")).unwrap(), int_scalar(-1));
        assert_eq!(devices(&text("2")).unwrap(), int_scalar(2));
        assert!(devices(&text("some_string")).unwrap_err().contains("all"));
    }

    #[test]
    fn numbers_are_formatted_like_in_go() {
        for (number, printed) in [
            (1.5, "1.5"),
            (1000.0, "1000"),
            (1e21, "1e+21"),
            (1.5e-7, "1.5e-07"),
            (0.0001, "0.0001"),
            (-0.00001, "-1e-05"),
            (1e100, "1e+100"),
        ] {
            assert_eq!(format_scalar(&float(number)), printed);
        }
    }
}
