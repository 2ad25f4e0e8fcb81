//! The clock of the client, and durations as text.

use fizz_model::{Millis, WallTime};

/// The current time.
#[must_use]
pub fn now() -> WallTime {
    #[allow(
        clippy::disallowed_methods,
        reason = "this is the clock of the client, which is no pure layer"
    )]
    let now = std::time::SystemTime::now();
    let since_epoch = now.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}

/// A duration in one unit, in the words of `docker ps`: `5 seconds`, `About a minute`, `3 weeks`.
#[must_use]
pub fn human_duration(duration: Millis) -> String {
    let seconds = duration.0 / 1000;
    let minutes = seconds / 60;
    let hours = (seconds + 1800) / 3600;
    let days = seconds / 86_400;
    match seconds {
        0 => "Less than a second".into(),
        1 => "1 second".into(),
        2..60 => format!("{seconds} seconds"),
        60..120 => "About a minute".into(),
        120..3600 => format!("{minutes} minutes"),
        3600..5400 => "About an hour".into(),
        5400..172_800 => format!("{hours} hours"),
        172_800..1_209_600 => format!("{days} days"),
        1_209_600..5_184_000 => format!("{} weeks", days / 7),
        5_184_000..63_072_000 => format!("{} months", days / 30),
        _ => format!("{} years", days / 365),
    }
}

/// Parses a duration in the format of Go: `1h30m`, `250ms`, `1.5s`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Millis> {
    let mut rest = text;
    let mut total = 0_u64;
    while !rest.is_empty() {
        let number_length = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, unparsed) = rest.split_at_checked(number_length)?;
        let unit = unparsed.find(|c: char| c.is_ascii_digit()).unwrap_or(unparsed.len());
        let (unit, unparsed) = unparsed.split_at_checked(unit)?;
        let scale = match unit {
            "ms" => 1,
            "s" => 1000,
            "m" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            _ => return None,
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let duration_ms = whole.parse::<u64>().ok()?.checked_mul(scale)?;
        total =
            total.checked_add(duration_ms)?.checked_add(parse_millis(fraction)? * scale / 1000)?;
        rest = unparsed;
    }
    (!text.is_empty()).then_some(Millis(total))
}

/// Parses the digits after a decimal point as thousandths.
#[must_use]
pub fn parse_millis(fraction: &str) -> Option<u64> {
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    format!("{fraction:0<3}").get(..3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_the_words_of_docker() {
        let texts = [0, 1_000, 59_000, 60_000, 150_000, 3_700_000, 90_000_000, 1_300_000_000]
            .map(|ms| human_duration(Millis(ms)));
        let expected = [
            "Less than a second",
            "1 second",
            "59 seconds",
            "About a minute",
            "2 minutes",
            "About an hour",
            "25 hours",
            "2 weeks",
        ];
        assert_eq!(texts, expected);
    }
}
