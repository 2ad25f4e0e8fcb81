//! The names of signals, as Docker accepts them.

use std::str::FromStr;

use nix::sys::signal::Signal;

/// The number of a signal: `SIGTERM`, `TERM`, `15`, `SIGRTMIN+3`.
#[must_use]
pub fn signal_number(text: &str) -> Option<u32> {
    if let Ok(number) = text.parse::<u32>() {
        return (1..=64).contains(&number).then_some(number);
    }
    let upper = text.to_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    if let Some(rest) = name.strip_prefix("RTMIN") {
        return offset_signal(rest, 34);
    }
    if let Some(rest) = name.strip_prefix("RTMAX") {
        return offset_signal(rest, 64);
    }
    let name = match name {
        "CLD" => "CHLD",
        "IOT" => "ABRT",
        "POLL" => "IO",
        name => name,
    };
    Signal::from_str(&format!("SIG{name}")).ok().map(|signal| signal as u32)
}

/// The real-time signal at an offset from `base`. `rest` is the offset, such as `+3`, or is empty.
fn offset_signal(rest: &str, base: u32) -> Option<u32> {
    match rest {
        "" => Some(base),
        rest => {
            let offset: i64 = rest.parse().ok()?;
            u32::try_from(i64::from(base) + offset).ok().filter(|n| (34..=64).contains(n))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_parsed_by_name_and_number() {
        for (text, number) in [
            ("SIGTERM", Some(15)),
            ("kill", Some(9)),
            ("3", Some(3)),
            ("SIGRTMIN+3", Some(37)),
            ("SIGNOT", None),
            ("65", None),
        ] {
            assert_eq!(signal_number(text), number, "{text}");
        }
    }
}
