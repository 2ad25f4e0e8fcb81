//! The clock of the client, and durations in messages.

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
