//! Shows the progress of a command. On a terminal, each resource has one line, which changes in place, as far as the
//! terminal has enough rows. Elsewhere, each change is a new line. In quiet mode, nothing is shown.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use fizz_io::lock;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::{
    FAINT, GREEN, Output, ProgressMode, RED, YELLOW,
    escapes::sanitize,
    progress_row::{Row, Severity},
    styled, terminal,
};

/// The interval of a spinner's animation.
const SPINNER_INTERVAL: Duration = Duration::from_millis(100);

/// The number of rows of a terminal that does not report it.
const ROWS_DEFAULT: u16 = 24;

/// A progress display.
pub(crate) struct ProgressDisplay {
    output: Output,
    live_display: Option<LiveDisplay>,
}

/// A display on a terminal, whose lines change in place.
struct LiveDisplay {
    bars: MultiProgress,
    lines: Mutex<Lines>,
}

/// The lines of a display.
#[derive(Default)]
struct Lines {
    /// The lines by the kind and the name of the resource.
    by_resource: BTreeMap<String, Line>,
    /// The line with the number of resources, if the terminal has too few rows for all.
    summary: Option<ProgressBar>,
}

struct Line {
    bar: ProgressBar,
    severity: Severity,
    is_shown: bool,
}

impl ProgressDisplay {
    /// Creates a display with the output's progress mode.
    #[must_use]
    pub(crate) fn new(output: Output) -> Self {
        let live_display = (output.progress == ProgressMode::Tty)
            .then(|| LiveDisplay { bars: MultiProgress::new(), lines: Mutex::default() });
        Self { output, live_display }
    }

    /// Shows a change.
    pub(crate) fn show(&self, row: &Row) {
        match &self.live_display {
            Some(display) => display.show(row, &self.output),
            None if self.output.progress == ProgressMode::Plain => self.output.note(&row.text()),
            None => {}
        }
    }

    /// Shows an intermediate step. Only a terminal shows it, as elsewhere each step would be a new line.
    pub(crate) fn step(&self, row: &Row) {
        if let Some(display) = &self.live_display {
            display.show(row, &self.output);
        }
    }

    /// Prints a warning above the lines. Unlike them, it is not cut to the width of the terminal.
    pub(crate) fn warn(&self, text: &str) {
        match &self.live_display {
            Some(display) => display.bars.suspend(|| self.output.warn(text)),
            None => self.output.warn(text),
        }
    }

    /// Keeps the lines as they are; later output is printed below.
    pub(crate) fn finish(&self) {
        if let Some(display) = &self.live_display {
            let mut lines = lock(&display.lines);
            let Lines { by_resource, summary } = std::mem::take(&mut *lines);
            let shown = by_resource.into_values().filter(|line| line.is_shown).map(|line| line.bar);
            for bar in shown.chain(summary) {
                bar.abandon();
            }
        }
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        self.finish();
    }
}

impl LiveDisplay {
    fn show(&self, row: &Row, output: &Output) {
        let mut lines = lock(&self.lines);
        let line =
            lines.by_resource.entry(format!("{} {}", row.kind, row.name)).or_insert_with(|| {
                let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::hidden());
                bar.enable_steady_tick(SPINNER_INTERVAL);
                Line { bar, severity: row.severity, is_shown: false }
            });
        line.severity = row.severity;
        let (mark, style) = match row.severity {
            Severity::Working => ("{spinner}", YELLOW),
            Severity::Done => ("✔", GREEN),
            Severity::Warning => ("!", YELLOW),
            Severity::Failed => ("✘", RED),
        };
        let time = styled(output.colour_err, FAINT, "{elapsed}");
        set_mark(&line.bar, &styled(output.colour_err, style, mark), &time);
        let status = styled(output.colour_err, style, &sanitize(&row.status, false));
        line.bar.set_message(format!("{} {}  {status}", row.kind, sanitize(&row.name, false)));
        match row.severity {
            Severity::Working => line.bar.enable_steady_tick(SPINNER_INTERVAL),
            // This also stops the elapsed time until the next change.
            Severity::Done | Severity::Warning | Severity::Failed => line.bar.disable_steady_tick(),
        }
        let rows = terminal::stderr_rows().unwrap_or(ROWS_DEFAULT);
        lines.fit(&self.bars, usize::from(rows), output);
        if let Some(line) = lines.by_resource.get(&format!("{} {}", row.kind, row.name)) {
            line.bar.tick();
        }
    }
}

impl Lines {
    /// Shows as many lines as the terminal has rows, and a summary if these are too few.
    fn fit(&mut self, bars: &MultiProgress, rows: usize, output: &Output) {
        let severities: Vec<Severity> =
            self.by_resource.values().map(|line| line.severity).collect();
        // The cursor is on the last row.
        let shown = select_lines(&severities, rows.saturating_sub(1));
        if shown.contains(&false) {
            let summary = self.summary.get_or_insert_with(|| bars.add(ProgressBar::new_spinner()));
            let done = severities.iter().filter(|severity| **severity == Severity::Done).count();
            let (mark, style) =
                if done == severities.len() { ("✔", GREEN) } else { ("{spinner}", YELLOW) };
            set_mark(summary, &styled(output.colour_err, style, mark), "");
            summary.set_message(format!("{done} of {} done", severities.len()));
        }
        for (line, is_shown) in self.by_resource.values_mut().zip(shown) {
            match (line.is_shown, is_shown, &self.summary) {
                (false, true, Some(summary)) => drop(bars.insert_before(summary, line.bar.clone())),
                (false, true, None) => drop(bars.add(line.bar.clone())),
                (true, false, _) => bars.remove(&line.bar),
                (true, true, _) | (false, false, _) => {}
            }
            line.is_shown = is_shown;
        }
    }
}

/// Selects the lines that are shown with a given number of rows: all, or else failures and warnings first, then
/// operations in progress. One row is left for the summary.
fn select_lines(severities: &[Severity], rows: usize) -> Vec<bool> {
    if severities.len() <= rows {
        return vec![true; severities.len()];
    }
    let mut shown = vec![false; severities.len()];
    let problems = severities
        .iter()
        .enumerate()
        .filter(|(_, severity)| matches!(severity, Severity::Failed | Severity::Warning));
    let working =
        severities.iter().enumerate().filter(|(_, severity)| **severity == Severity::Working);
    for (index, _) in problems.chain(working).take(rows.saturating_sub(1)) {
        shown[index] = true;
    }
    shown
}

/// Sets the mark and the time of a line. A template that cannot be parsed would be a bug, and changes nothing.
fn set_mark(bar: &ProgressBar, mark: &str, time: &str) {
    if let Ok(template) = ProgressStyle::with_template(&format!(" {mark} {{wide_msg}} {time} ")) {
        bar.set_style(template);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_too_few_rows_problems_and_operations_in_progress_are_shown() {
        use Severity::{Done, Failed, Working};
        assert_eq!(select_lines(&[Done, Working], 2), [true, true]);
        assert_eq!(select_lines(&[Done, Working, Done, Failed], 3), [false, true, false, true]);
        assert_eq!(select_lines(&[Working, Working, Failed], 2), [false, false, true]);
        assert_eq!(select_lines(&[Done; 150], 23), [false; 150]);
    }
}
