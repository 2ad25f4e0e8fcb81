//! Parses and formats the timestamps of the engine (RFC 3339).

use fizz_model::{WallTime, days_since_epoch};

/// Parses `2026-07-01T12:00:00.123456789Z`, also with an offset such as `+02:00`, into nanoseconds since the Unix
/// epoch. Times before the epoch, such as the engine's zero time `0001-01-01T00:00:00Z`, become 0.
pub(super) fn parse_nanos(text: &str) -> Option<u64> {
    let (date, rest) = text.split_once(['T', ' '])?;
    let mut date = date.splitn(3, '-').map(str::parse::<i64>);
    let year = date.next()?.ok()?;
    let month = date.next()?.ok()?;
    let day = date.next()?.ok()?;
    let zone = rest.find(['Z', 'z', '+', '-'])?;
    let (clock, zone) = rest.split_at(zone);
    let (time, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let mut time = time.splitn(3, ':').map(str::parse::<i64>);
    let hour = time.next()?.ok()?;
    let minute = time.next()?.ok()?;
    let second = time.next()?.ok()?;
    let is_valid = (1..=12).contains(&month)
        && (1..=31).contains(&day)
        && (0..24).contains(&hour)
        && (0..60).contains(&minute)
        && (0..=60).contains(&second);
    if !is_valid {
        return None;
    }
    let seconds = days_since_epoch(year, month, day) * 86_400 + hour * 3600 + minute * 60 + second
        - offset_seconds(zone)?;
    let nanos = i128::from(seconds) * 1_000_000_000 + i128::from(fraction_nanos(fraction)?);
    u64::try_from(nanos.max(0)).ok()
}

/// Parses a timestamp into milliseconds since the Unix epoch.
pub(super) fn parse_wall_time(text: &str) -> Option<WallTime> {
    parse_nanos(text).map(|nanos| WallTime(nanos / 1_000_000))
}

/// A timestamp in the format of the engine's query parameters: seconds with a fraction.
pub(super) fn format_query(time: WallTime) -> String {
    format!("{}.{:03}000000", time.0 / 1000, time.0 % 1000)
}

fn fraction_nanos(digits: &str) -> Option<u32> {
    if digits.bytes().any(|byte| !byte.is_ascii_digit()) {
        return None;
    }
    let digits = &digits[..digits.len().min(9)];
    format!("{digits:0<9}").parse().ok()
}

fn offset_seconds(zone: &str) -> Option<i64> {
    if zone.eq_ignore_ascii_case("z") {
        return Some(0);
    }
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;
    Some(sign * (hours.parse::<i64>().ok()? * 3600 + minutes.parse::<i64>().ok()? * 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_counts_from_the_epoch() {
        assert_eq!(parse_nanos("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(parse_nanos("1970-01-02T00:00:01.5Z"), Some(86_401_500_000_000));
        assert_eq!(parse_nanos("2024-02-29T12:34:56.123456789Z"), Some(1_709_210_096_123_456_789));
        assert_eq!(
            parse_nanos("2024-02-29T14:34:56.123456789+02:00"),
            parse_nanos("2024-02-29T12:34:56.123456789Z")
        );
        assert_eq!(
            parse_wall_time("2024-02-29T12:34:56.123456789Z"),
            Some(WallTime(1_709_210_096_123))
        );
    }

    #[test]
    fn the_engines_zero_time_is_zero_and_invalid_text_is_none() {
        assert_eq!(parse_nanos("0001-01-01T00:00:00Z"), Some(0));
        for text in [
            "",
            "yesterday",
            "2024-13-01T00:00:00Z",
            "2024-01-01T00:00:00",
            "2024-01-01T00:00:00.xZ",
        ] {
            assert_eq!(parse_nanos(text), None, "{text}");
        }
    }

    #[test]
    fn a_query_has_seconds_and_their_fraction() {
        assert_eq!(format_query(WallTime(1_709_210_096_023)), "1709210096.023000000");
    }
}
