//! How far a client has read a container's log, so that a reopened stream neither repeats nor loses lines.

use std::cmp::Ordering;

use bytes::Bytes;
use fizz_runtime::LogLine;

/// The last line that was sent. Its time alone does not identify it: Podman's times are in whole seconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogPosition {
    /// The line's time, in nanoseconds since the Unix epoch.
    pub(crate) at_ns: u64,
    /// How many lines with this time were sent. The log has more of them if `tail` or `since` left some out.
    count: usize,
    text: Bytes,
}

impl LogPosition {
    /// Records that a line was sent.
    pub(crate) fn advance(&mut self, line: &LogLine) {
        let count = if line.at_ns == self.at_ns { self.count + 1 } else { 1 };
        *self = Self { at_ns: line.at_ns, count, text: line.line.clone() };
    }

    /// A filter for the lines of a reopened stream, in their order. It accepts those after this position.
    pub(crate) fn into_filter(mut self) -> impl FnMut(&LogLine) -> bool {
        let mut is_passed = false;
        move |line| match line.at_ns.cmp(&self.at_ns) {
            Ordering::Less => false,
            Ordering::Equal if !is_passed => {
                self.count = self.count.saturating_sub(1);
                is_passed = self.count == 0 && line.line == self.text;
                false
            }
            Ordering::Equal | Ordering::Greater => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use fizz_runtime::StreamKind;

    use super::*;

    type Lines<'a> = &'a [(u64, &'static str)];

    fn line(&(at_ns, text): &(u64, &'static str)) -> LogLine {
        LogLine { stream: StreamKind::Stdout, at_ns, line: text.into(), partial: false }
    }

    /// The lines of a log that a client gets after it has got `sent`.
    fn remaining(sent: Lines<'_>, log: Lines<'_>) -> Vec<(u64, &'static str)> {
        let mut position = LogPosition::default();
        for entry in sent {
            position.advance(&line(entry));
        }
        let mut is_new = position.into_filter();
        log.iter().filter(|entry| is_new(&line(entry))).copied().collect()
    }

    #[test]
    fn a_reopened_log_continues_after_the_last_line_also_among_equal_times_and_texts() {
        let log = [(1, "a"), (2, "a"), (2, "a"), (2, "b"), (2, "a"), (3, "a")];
        for count in 1..=log.len() {
            assert_eq!(remaining(&log[..count], &log), log[count..], "after {count} lines");
        }
    }

    #[test]
    fn lines_that_tail_left_out_stay_out() {
        let log = [(2, "a"), (2, "b"), (2, "c"), (2, "d")];
        assert_eq!(remaining(&log[2..3], &log), [(2, "d")]);
    }
}
