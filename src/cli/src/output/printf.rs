//! Prints values as Go does: by themselves, and with the verbs of `printf` (<https://pkg.go.dev/fmt>).

use serde_json::Value;

/// The largest width and precision of a directive.
const WIDTH_MAX: usize = 1000;

/// A value as Go prints it: `[a b]`, `{a b}`.
#[must_use]
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(items) => format!("[{}]", join(items.iter())),
        Value::Object(fields) => format!("{{{}}}", join(fields.values())),
    }
}

/// Values as text, with spaces between them.
fn join<'a>(values: impl Iterator<Item = &'a Value>) -> String {
    values.map(text).collect::<Vec<_>>().join(" ")
}

/// Formats values like Go's `printf`. The first value is the format; if it is no text, the result is `None`. As in Go,
/// a value that does not fit its verb is reported in the result, like `%!d(string=web)`. With `are_headings`, the
/// values are headings of a table, which fit every verb.
#[must_use]
pub(crate) fn printf(values: &[Value], are_headings: bool) -> Option<String> {
    let (format, values) = values.split_first()?;
    let mut rest = format.as_str()?;
    let mut values = values.iter();
    let mut printed = String::new();
    while let Some((before, after)) = rest.split_once('%') {
        printed.push_str(before);
        let Some((directive, after)) = Directive::parse(after) else {
            return Some(printed + "%!(NOVERB)");
        };
        rest = after;
        if directive.verb == '%' {
            printed.push('%');
            continue;
        }
        printed.push_str(&match values.next() {
            None => format!("%!{}(MISSING)", directive.verb),
            Some(value) if are_headings => directive.pad(&text(value)),
            Some(value) => directive.print(value),
        });
    }
    printed.push_str(rest);
    let unused: Vec<String> = values.map(with_type).collect();
    if !unused.is_empty() {
        printed.push_str(&format!("%!(EXTRA {})", unused.join(", ")));
    }
    Some(printed)
}

/// A directive of a format, like `%-8.3s`, without its `%`.
struct Directive<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
    verb: char,
}

impl<'a> Directive<'a> {
    /// Parses a directive after its `%`. Also returns the text after it.
    fn parse(text: &'a str) -> Option<(Self, &'a str)> {
        let end = text.find(|letter: char| !"+-# 0".contains(letter))?;
        let (flags, rest) = text.split_at(end);
        let (width, rest) = number(rest);
        let (precision, rest) = match rest.strip_prefix('.').map(number) {
            Some((digits, rest)) => (Some(digits), rest),
            None => (None, rest),
        };
        let verb = rest.chars().next()?;
        Some((Self { flags, width, precision, verb }, rest.strip_prefix(verb)?))
    }

    /// Formats a value.
    fn print(&self, value: &Value) -> String {
        let integer = value.as_i64().map(i128::from).or_else(|| value.as_u64().map(i128::from));
        let number =
            |digits: String| self.with_sign(integer.is_some_and(i128::is_negative), &digits);
        let magnitude = integer.map(i128::unsigned_abs);
        let printed = match (self.verb, value, magnitude) {
            ('v' | 's', Value::String(text), _) => self.truncate(text),
            ('d' | 'v', _, Some(magnitude)) => number(magnitude.to_string()),
            ('v' | 's', ..) => text(value),
            ('q', Value::String(text), _) => Value::from(self.truncate(text)).to_string(),
            ('t', Value::Bool(value), _) => value.to_string(),
            ('b', _, Some(magnitude)) => number(format!("{magnitude:b}")),
            ('o', _, Some(magnitude)) => number(format!("{magnitude:o}")),
            ('x', _, Some(magnitude)) => number(format!("{magnitude:x}")),
            ('X', _, Some(magnitude)) => number(format!("{magnitude:X}")),
            ('x', Value::String(text), _) => hex::encode(text),
            ('f', Value::Number(decimal), _) => {
                let decimal = decimal.as_f64().unwrap_or_default();
                let digits = self.precision.unwrap_or(6);
                self.with_sign(decimal < 0.0, &format!("{:.digits$}", decimal.abs()))
            }
            _ => return format!("%!{}({})", self.verb, with_type(value)),
        };
        self.pad(&printed)
    }

    /// Digits with their sign, and with leading zeros up to the width if the flags ask for them.
    fn with_sign(&self, is_negative: bool, digits: &str) -> String {
        let sign = if is_negative {
            "-"
        } else if self.flags.contains('+') {
            "+"
        } else if self.flags.contains(' ') {
            " "
        } else {
            ""
        };
        let has_zeros = self.flags.contains('0') && !self.flags.contains('-');
        let width = if has_zeros { self.width.saturating_sub(sign.len()) } else { 0 };
        format!("{sign}{digits:0>width$}")
    }

    /// A text with at most as many characters as the precision.
    fn truncate(&self, text: &str) -> String {
        text.chars().take(self.precision.unwrap_or(usize::MAX)).collect()
    }

    /// A text with spaces up to the width.
    fn pad(&self, text: &str) -> String {
        let width = self.width;
        if self.flags.contains('-') { format!("{text:<width$}") } else { format!("{text:>width$}") }
    }
}

/// The number at the beginning of a text, or 0, and the rest of the text.
fn number(text: &str) -> (usize, &str) {
    let end = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    (digits.parse().unwrap_or(0).min(WIDTH_MAX), rest)
}

/// A value with its type, as Go reports one that does not fit its verb.
fn with_type(value: &Value) -> String {
    let name = match value {
        Value::Null => "nil",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int",
        Value::String(_) => "string",
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
    };
    format!("{name}={}", text(value))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn verbs_print_as_in_go() {
        for (values, expected) in [
            (json!(["%s is %v, %d%%", "web", true, 7]), "web is true, 7%"),
            (json!(["%-5s|%5s|%.2s|%5.1s|", "web", "db", "cache", "é"]), "web  |   db|ca|    é|"),
            (json!(["%05d|%+d|% d|%-4d|%4d|", -42, 7, 7, 7, -7]), "-0042|+7| 7|7   |  -7|"),
            (json!(["%x %X %o %b %x", 255, 255, 8, 5, "hi"]), "ff FF 10 101 6869"),
            (json!(["%q %t %v", "a \"b\"", false, ["a", 1]]), r#""a \"b\"" false [a 1]"#),
            (json!(["%f %.2f %06.1f", 1.5, 2, -2.25]), "1.500000 2.00 -002.2"),
            (json!(["%v %s", 18_446_744_073_709_551_615_u64, 3]), "18446744073709551615 3"),
            (json!(["no verb"]), "no verb"),
        ] {
            assert_eq!(printf(values.as_array().unwrap(), false).as_deref(), Some(expected));
        }
    }

    #[test]
    fn values_that_do_not_fit_are_reported_in_the_text() {
        for (values, expected) in [
            (json!(["%d", "web"]), "%!d(string=web)"),
            (json!(["%s %s", "web"]), "web %!s(MISSING)"),
            (json!(["%s", "web", 1, "db"]), "web%!(EXTRA int=1, string=db)"),
            (json!(["%z", 1]), "%!z(int=1)"),
            (json!(["100%"]), "100%!(NOVERB)"),
            (json!(["100%-"]), "100%!(NOVERB)"),
        ] {
            assert_eq!(printf(values.as_array().unwrap(), false).as_deref(), Some(expected));
        }
        assert_eq!(printf(&[json!(1)], false), None);
        assert_eq!(printf(&[], false), None);
        let wide = printf(&[json!("%99999999999999999999d|%5000d"), json!(1), json!(1)], false);
        assert_eq!(wide.unwrap().len(), "1|".len() + WIDTH_MAX);
    }

    #[test]
    fn headings_fit_every_verb() {
        let values = [json!("%-6s %05d"), json!("NAME"), json!("EXIT")];
        assert_eq!(printf(&values, true).as_deref(), Some("NAME    EXIT"));
    }
}
