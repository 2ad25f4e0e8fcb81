//! Parses texts: durations, fixed-point numbers, file modes, signals, addresses and ports.

use std::net::IpAddr;

use fizz_model::Millis;

use crate::units;

/// Parses a duration, rounded up to milliseconds.
pub(crate) fn duration(text: &str) -> Option<Millis> {
    let nanoseconds = u64::try_from(units::parse_duration(text)?).ok()?;
    Some(Millis(nanoseconds.div_ceil(1_000_000)))
}

/// Parses a decimal number to a fixed-point one with this number of decimals, without using floats: `fixed("1.5", 9)`
/// is 1,500,000,000. An exponent is allowed. Further decimals are dropped.
pub(crate) fn fixed(text: &str, decimals: u32) -> Option<u64> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits: String = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let digit_count = i64::try_from(whole.len()).ok()? + i64::from(exponent) + i64::from(decimals);
    let kept_digits = usize::try_from(digit_count.max(0)).ok()?;
    let digits = digits.trim_start_matches('0');
    let leading_zeros = whole.len() + fraction.len() - digits.len();
    let kept_digits = kept_digits.saturating_sub(leading_zeros);
    match (digits.is_empty() || kept_digits == 0, kept_digits > 20) {
        (true, _) => Some(0),
        (_, true) => None,
        _ => format!("{digits:0<kept_digits$}")[..kept_digits].parse().ok(),
    }
}

/// Parses a file mode in octal.
pub(crate) fn octal_mode(text: &str) -> Option<u32> {
    let digits = text.strip_prefix("0o").unwrap_or(text);
    u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o7777)
}

/// The signals of Linux by name, in the order of their numbers from one.
const SIGNALS: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];

/// Whether a text is the name or number of a signal: `SIGTERM`, `term`, `15`, `SIGRTMIN+3`.
pub(crate) fn is_signal(text: &str) -> bool {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let is_real_time = |sign: &str, base: &str| {
        name.strip_prefix(base).is_some_and(|suffix| {
            let offset = suffix.strip_prefix(sign).and_then(|digits| digits.parse::<u8>().ok());
            suffix.is_empty() || offset.is_some_and(|n| n <= 15)
        })
    };
    let number = text.parse::<u8>().is_ok_and(|n| (1..=64).contains(&n));
    number || SIGNALS.contains(&name) || is_real_time("+", "RTMIN") || is_real_time("-", "RTMAX")
}

/// Parses an IP address.
pub(crate) fn address(text: &str) -> Option<IpAddr> {
    text.parse().ok()
}

/// Whether a text is a network in CIDR notation: `10.0.0.0/24`.
pub(crate) fn is_network(text: &str) -> bool {
    text.split_once('/').is_some_and(|(base, length)| {
        let bits =
            base.parse().map_or(0, |address: IpAddr| if address.is_ipv4() { 32 } else { 128 });
        bits != 0 && length.parse::<u8>().is_ok_and(|length| length <= bits)
    })
}

/// Whether a text is a MAC address: six pairs of hexadecimal digits.
pub(crate) fn is_mac(text: &str) -> bool {
    let pair = |text: &str| text.len() == 2 && text.bytes().all(|b| b.is_ascii_hexdigit());
    text.split([':', '-']).count() == 6 && text.split([':', '-']).all(pair)
}

/// Parses a port or an inclusive range of ports: `80`, `8080-8090`.
pub(crate) fn ports(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    if !first.bytes().chain(last.bytes()).all(|b| b.is_ascii_digit()) {
        return None;
    }
    let first = first.parse().ok()?;
    let last = last.parse().ok()?;
    (first <= last).then_some((first, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_whole_milliseconds_and_never_negative() {
        let cases = [("1m30s", Some(90_000)), ("10us", Some(1)), ("0s", Some(0)), ("-1s", None)];
        for (text, millis) in cases {
            assert_eq!(duration(text), millis.map(Millis), "{text}");
        }
    }

    #[test]
    fn decimal_numbers_keep_every_digit() {
        let cases = [
            ("0.1", Some(100_000_000)),
            ("1.5", Some(1_500_000_000)),
            ("0.0001", Some(100_000)),
            ("1e-5", Some(10_000)),
            ("1.25e1", Some(12_500_000_000)),
            ("2", Some(2_000_000_000)),
            (".5", Some(500_000_000)),
            ("00.5", Some(500_000_000)),
            ("0.12345678999", Some(123_456_789)),
            ("1e-20", Some(0)),
            ("0e99", Some(0)),
            ("0", Some(0)),
            ("1e12", None),
            ("1e2147483647", None),
            ("-1", None),
            ("", None),
            (".", None),
            ("1.2.3", None),
            ("half", None),
        ];
        for (text, nanos) in cases {
            assert_eq!(fixed(text, 9), nanos, "{text}");
        }
        assert_eq!(fixed("0.3", 6), Some(300_000));
    }

    #[test]
    fn modes_are_octal_and_fit_a_file() {
        assert_eq!(octal_mode("0440"), Some(0o440));
        assert_eq!(octal_mode("755"), Some(0o755));
        assert_eq!(octal_mode("0o644"), Some(0o644));
        assert_eq!(octal_mode("0480"), None);
        assert_eq!(octal_mode("77777"), None);
    }

    #[test]
    fn signals_have_names_and_numbers() {
        for signal in ["SIGTERM", "term", "15", "SIGRTMIN", "SIGRTMIN+3", "RTMAX-1"] {
            assert!(is_signal(signal), "{signal}");
        }
        for text in ["SIGTERMINATE", "0", "65", "SIGRTMIN+99", "SIG"] {
            assert!(!is_signal(text), "{text}");
        }
    }

    #[test]
    fn ports_addresses_and_networks_are_validated() {
        assert_eq!(ports("80"), Some((80, 80)));
        assert_eq!(ports("8080-8090"), Some((8080, 8090)));
        for text in ["90-80", "+80", "65536", "80-", "http", ""] {
            assert_eq!(ports(text), None, "{text}");
        }
        assert!(is_network("10.0.0.0/8") && is_network("fd00::/64"));
        assert!(!is_network("10.0.0.0") && !is_network("10.0.0.0/33") && !is_network("x/0"));
        assert!(is_mac("02:42:ac:11:65:43") && !is_mac("02:42:ac:11:65") && !is_mac("g2:42"));
    }
}
