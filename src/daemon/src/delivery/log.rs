//! The output of an attempt to deploy a source. Only its node has it, in memory.

use std::{collections::VecDeque, sync::Mutex};

use fizz_io::lock;
use fizz_model::WallTime;
use fizz_wire::SourceLog;

const LINES_MAX: usize = 1_000;
const LINE_CHARS_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Log {
    started: WallTime,
    /// The last lines, and the number of those before them.
    lines: Mutex<(VecDeque<String>, u64)>,
}

impl Log {
    pub(super) fn new(started: WallTime) -> Self {
        Self { started, ..Self::default() }
    }

    /// Adds lines, without the characters that would control a terminal.
    pub(super) fn add(&self, text: &str) {
        let (lines, dropped) = &mut *lock(&self.lines);
        for line in text.lines() {
            lines.push_back(
                line.chars()
                    .filter(|c| *c == '\t' || !c.is_control())
                    .take(LINE_CHARS_MAX)
                    .collect(),
            );
            if lines.len() > LINES_MAX {
                lines.pop_front();
                *dropped += 1;
            }
        }
    }

    pub(super) fn read(&self, since: u64) -> SourceLog {
        let (lines, dropped) = &*lock(&self.lines);
        let skipped = usize::try_from(since.saturating_sub(*dropped)).unwrap_or(usize::MAX);
        SourceLog {
            started_ms: self.started.0,
            lines: lines.iter().skip(skipped).cloned().collect(),
            next: dropped + lines.len() as u64,
        }
    }
}
