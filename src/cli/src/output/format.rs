//! Formats numbers, durations and times for users, and parses them.

use fizz_client::time::parse_millis;
pub(crate) use fizz_client::time::{human_duration, now, parse_duration};
use fizz_model::{Millis, WallTime, days_since_epoch};

use crate::error::CliError;

/// The time since an event: `5 seconds ago`.
#[must_use]
pub(crate) fn ago(now: WallTime, event_ms: u64) -> String {
    format!("{} ago", human_duration(Millis(now.0.saturating_sub(event_ms))))
}

/// A time before or after now: `in 2 hours`, `5 seconds ago`.
#[must_use]
pub(crate) fn relative_time(now: WallTime, time_ms: u64) -> String {
    match time_ms.checked_sub(now.0).filter(|remaining_ms| *remaining_ms > 0) {
        Some(remaining_ms) => format!("in {}", human_duration(Millis(remaining_ms)).to_lowercase()),
        None => ago(now, time_ms),
    }
}

/// A size in decimal units, for images: `187MB`.
#[must_use]
pub(crate) fn decimal_bytes(bytes: u64) -> String {
    scale_bytes(bytes, 1000, &["B", "kB", "MB", "GB", "TB", "PB", "EB"])
}

/// A size in binary units, for memory: `1.5GiB`.
#[must_use]
pub(crate) fn binary_bytes(bytes: u64) -> String {
    scale_bytes(bytes, 1024, &["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"])
}

/// A size with up to three or four significant digits in the largest unit that fits.
fn scale_bytes(bytes: u64, base: u64, units: &[&str]) -> String {
    let mut scale = 1_u64;
    let mut unit = units.first().copied().unwrap_or_default();
    for next_unit in units.iter().skip(1) {
        let Some(next_scale) = scale.checked_mul(base).filter(|next_scale| bytes >= *next_scale)
        else {
            break;
        };
        scale = next_scale;
        unit = next_unit;
    }
    let whole = bytes / scale;
    let hundredths = u128::from(bytes % scale) * 100 / u128::from(scale);
    let digits = match (whole, hundredths) {
        (_, 0) => whole.to_string(),
        (0..10, _) => format!("{whole}.{hundredths:02}"),
        (10..100, _) => format!("{whole}.{}", hundredths / 10),
        _ => whole.to_string(),
    };
    format!("{digits}{unit}")
}

/// The date (year, month, day) that is this number of days after 1970-01-01.
fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    let day_of_era = days.rem_euclid(146_097);
    let year = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year + year / 4 - year / 100);
    let shifted_month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted_month + 2) / 5 + 1;
    let month = (shifted_month + 2) % 12 + 1;
    (era * 400 + year + i64::from(month <= 2), month, day)
}

/// A time in UTC as RFC 3339. `fraction` is the fraction of the second with its point, or empty.
#[must_use]
pub(crate) fn rfc3339(seconds: u64, fraction: &str) -> String {
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    let (year, month, day) = civil_from_days(seconds / 86_400);
    let second_of_day = seconds % 86_400;
    let hour = second_of_day / 3600;
    let minute = second_of_day / 60 % 60;
    let second = second_of_day % 60;
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{fraction}Z")
}

/// A time in milliseconds since the epoch as RFC 3339.
#[must_use]
pub(crate) fn rfc3339_ms(ms: u64) -> String {
    rfc3339(ms / 1000, &format!(".{:03}", ms % 1000))
}

/// A time as RFC 3339, from a text with nanoseconds since the epoch.
#[must_use]
pub(crate) fn rfc3339_ns(ns: &str) -> String {
    match ns.parse::<u64>() {
        Ok(ns) => rfc3339(ns / 1_000_000_000, &format!(".{:09}", ns % 1_000_000_000)),
        Err(_) => ns.to_owned(),
    }
}

/// Parses a value of `--since` or `--until`: a date, a date and time (RFC 3339; UTC without a zone), seconds since the
/// epoch, or a duration before now (`42m`, `1h30m`).
pub(crate) fn parse_time(text: &str, now: WallTime) -> Result<WallTime, CliError> {
    let parsed = parse_epoch(text)
        .or_else(|| parse_date(text))
        .or_else(|| parse_duration(text).map(|duration| now.0.saturating_sub(duration.0)));
    parsed.map(WallTime).ok_or_else(|| {
        CliError::Usage(format!(
            "`{text}` is not a valid time; use 2026-01-02T13:23:37Z, a Unix timestamp, or a duration like 42m"
        ))
    })
}

fn parse_epoch(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    whole.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(parse_millis(fraction)?)
}

fn parse_date(text: &str) -> Option<u64> {
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00:00"));
    let mut parts = date.splitn(3, '-').map(|part| part.parse::<i64>().ok());
    let year = parts.next()??;
    let month = parts.next()??;
    let day = parts.next()??;
    let days = days_since_epoch(year, month, day);
    if civil_from_days(days) != (year, month, day) {
        return None;
    }
    let (time, offset) = split_zone(time)?;
    let (time_of_day, fraction) = time.split_once('.').unwrap_or((time, ""));
    let mut parts = time_of_day.splitn(3, ':').map(|part| part.parse::<i64>().ok());
    let hour = parts.next()??;
    let minute = parts.next().unwrap_or(Some(0))?;
    let second = parts.next().unwrap_or(Some(0))?;
    if hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    let seconds = days * 86_400 + hour * 3600 + minute * 60 + second - offset;
    u64::try_from(seconds).ok()?.checked_mul(1000)?.checked_add(parse_millis(fraction)?)
}

/// Splits a time such as `12:00Z` or `12:00+02:00` into the time and the offset of its zone in seconds.
fn split_zone(time: &str) -> Option<(&str, i64)> {
    if let Some(time) = time.strip_suffix('Z') {
        return Some((time, 0));
    }
    let Some(index) = time.rfind(['+', '-']) else { return Some((time, 0)) };
    let (time, zone) = time.split_at_checked(index)?;
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;
    let offset = hours.parse::<i64>().ok()? * 3600 + minutes.parse::<i64>().ok()? * 60;
    Some((time, if zone.starts_with('-') { -offset } else { offset }))
}

/// Truncates a text to `chars_max` characters. The last one is then an ellipsis.
#[must_use]
pub(crate) fn truncate(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    let mut truncated: String = text.chars().take(chars_max.saturating_sub(1)).collect();
    truncated.push('…');
    truncated
}

/// Joins the lines of a text for a listing, in which a further line would look like a further entry.
pub(crate) fn one_line(text: &str) -> String {
    text.trim_end().replace(['\n', '\r'], " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_keep_their_significant_digits() {
        assert_eq!(decimal_bytes(999), "999B");
        assert_eq!(decimal_bytes(187_400_000), "187MB");
        assert_eq!(decimal_bytes(4_310_000), "4.31MB");
        assert_eq!(binary_bytes(1 << 30), "1GiB");
        assert_eq!(binary_bytes((3 << 20) / 2), "1.50MiB");
        assert_eq!(binary_bytes(u64::MAX), "15.9EiB");
    }

    #[test]
    fn dates_are_formatted_and_parsed() {
        for (text, ms) in [
            ("1970-01-01T00:00:00.000Z", 0),
            ("2000-02-29T12:00:00.250Z", 951_825_600_250),
            ("2026-11-24T02:31:22.000Z", 1_795_487_482_000),
            ("2100-03-01T00:00:00.000Z", 4_107_542_400_000),
        ] {
            assert_eq!(rfc3339_ms(ms), text);
            assert_eq!(parse_time(text, WallTime(0)).unwrap(), WallTime(ms), "{text}");
        }
        assert_eq!(rfc3339_ns("1500000000000000001"), "2017-07-14T02:40:00.000000001Z");
    }

    #[test]
    fn times_have_several_formats() {
        let now = WallTime(10_000_000);
        for (text, ms) in [
            ("42m", 10_000_000 - 42 * 60_000),
            ("1h30m", 4_600_000),
            ("1.5s", 9_998_500),
            ("17", 17_000),
            ("17.25", 17_250),
            ("1970-01-02", 86_400_000),
            ("1970-01-01T02:00:00+02:00", 0),
            ("1970-01-01T00:00:01", 1000),
        ] {
            assert_eq!(parse_time(text, now).unwrap(), WallTime(ms), "{text}");
        }
        for text in ["", "yesterday", "1970-13-01", "1970-02-30", "5x", "1970-01-01T25:00:00Z", "m"]
        {
            assert!(parse_time(text, now).is_err(), "{text}");
        }
    }
}
