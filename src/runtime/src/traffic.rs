//! The network traffic of a container, from the kernel's counters (proc(5), `/proc/net/dev`).

use std::{fmt::Display, fs};

/// The bytes that were received and sent in the network namespace of a process, without those over loopback.
pub(crate) fn of_process(pid: impl Display) -> (u64, u64) {
    parse(&fs::read_to_string(format!("/proc/{pid}/net/dev")).unwrap_or_default())
}

fn parse(text: &str) -> (u64, u64) {
    let devices = text.lines().filter_map(|line| {
        let (name, numbers) = line.split_once(':')?;
        let numbers: Vec<u64> =
            numbers.split_whitespace().filter_map(|number| number.parse().ok()).collect();
        (name.trim() != "lo").then_some((*numbers.first()?, *numbers.get(8)?))
    });
    devices.fold((0, 0), |(rx, tx), (received, sent)| (rx + received, tx + sent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_not_counted() {
        let text = "Inter-| Receive\n face |bytes\n    lo: 5 1 0 0 0 0 0 0 5 1 0 0 0 0 0 0\n  eth0: 7 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n";
        assert_eq!(parse(text), (7, 9));
    }
}
