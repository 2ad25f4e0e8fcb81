//! The output of all commands: results on standard output, progress and errors on standard error. Colours are used only
//! on a terminal, unless an option says otherwise. Lines are [sanitized](escapes); only the methods for bytes write
//! their argument unchanged.

mod escapes;
pub(crate) mod format;
pub(crate) mod printf;
pub(crate) mod progress_display;
pub(crate) mod progress_row;
pub(crate) mod rows;
pub(crate) mod table;
pub(crate) mod template;
pub(crate) mod template_functions;
pub(crate) mod template_parser;
pub(crate) mod terminal;

use std::io::{self, IsTerminal, Write};

use fizz_client::{Notice, Notifier};

use super::error::{CliError, message};
use escapes::sanitize;

/// When to colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Ansi {
    /// Never.
    Never,
    /// Always, even in files and pipes.
    Always,
    /// On a terminal, unless `NO_COLOR` is set.
    #[default]
    Auto,
}

/// How progress is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ProgressMode {
    /// Live updates on a terminal, plain lines elsewhere.
    #[default]
    Auto,
    /// Live updates.
    Tty,
    /// One line for each change.
    Plain,
    /// Only failures.
    Quiet,
}

/// How a listing is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ListFormat {
    /// Aligned columns.
    #[default]
    #[value(alias = "pretty")]
    Table,
    /// A JSON array.
    Json,
}

/// Moves the cursor to the top left, and clears the screen (ECMA-48, CUP and ED).
pub(super) const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

/// The option for the format of a list.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub(super) struct Listing {
    /// Output format
    #[arg(
        short = 'o',
        long = "output",
        visible_alias = "format",
        value_name = "FORMAT",
        default_value = "table"
    )]
    pub(super) format: ListFormat,
}

/// A colour or weight, as a "select graphic rendition" number (ECMA-48, 8.3.117).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Style(pub(super) &'static str);

/// For errors and removals.
pub(super) const RED: Style = Style("31");
/// For successes and additions.
pub(super) const GREEN: Style = Style("32");
/// For changes and warnings.
pub(super) const YELLOW: Style = Style("33");
/// For secondary text.
pub(super) const FAINT: Style = Style("2");
/// For headings.
pub(super) const BOLD: Style = Style("1");

/// Text with the escape sequences of a style, if `is_enabled`.
#[must_use]
pub(super) fn styled(is_enabled: bool, style: Style, text: &str) -> String {
    if is_enabled { format!("\x1b[{}m{text}\x1b[0m", style.0) } else { text.to_owned() }
}

/// The output of a command.
#[derive(Clone, Copy, Debug)]
pub(super) struct Output {
    /// Whether standard output has colours.
    pub(super) colour: bool,
    /// Whether standard error has colours.
    pub(super) colour_err: bool,
    /// How progress is shown; never [`ProgressMode::Auto`].
    pub(super) progress: ProgressMode,
}

impl Output {
    /// Selects colours and progress by the options, the terminal and the environment.
    #[must_use]
    pub(super) fn new(ansi: Ansi, progress: ProgressMode) -> Self {
        terminal::enable_escape_sequences();
        let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_dumb = std::env::var_os("TERM").is_some_and(|value| value == "dumb");
        let has_colour = |is_terminal: bool| match ansi {
            Ansi::Never => false,
            Ansi::Always => true,
            Ansi::Auto => is_terminal && !no_colour && !is_dumb,
        };
        let stderr_is_terminal = io::stderr().is_terminal();
        let can_redraw = stderr_is_terminal && !is_dumb && ansi != Ansi::Never;
        let progress = match progress {
            ProgressMode::Auto if can_redraw => ProgressMode::Tty,
            ProgressMode::Auto => ProgressMode::Plain,
            ProgressMode::Tty | ProgressMode::Plain | ProgressMode::Quiet => progress,
        };
        Self {
            colour: has_colour(io::stdout().is_terminal()),
            colour_err: has_colour(stderr_is_terminal),
            progress,
        }
    }

    /// Prints a line of the result.
    pub(super) fn line(&self, text: &str) -> Result<(), CliError> {
        self.bytes(format!("{}\n", sanitize(text, self.colour)).as_bytes())
    }

    /// Prints the logs of containers. A terminal gets their colours but no other escape sequences. A file or a pipe gets
    /// them unchanged.
    pub(super) fn logs(&self, text: &str) -> Result<(), CliError> {
        if io::stdout().is_terminal() {
            self.bytes(sanitize(text, self.colour).as_bytes())
        } else {
            self.bytes(text.as_bytes())
        }
    }

    /// Prints a part of the result without changes.
    pub(super) fn bytes(&self, bytes: &[u8]) -> Result<(), CliError> {
        let mut out = io::stdout().lock();
        out.write_all(bytes).and_then(|()| out.flush()).map_err(stdout_error)
    }

    /// Prints the result as indented JSON.
    pub(super) fn json<T: serde::Serialize + ?Sized>(&self, value: &T) -> Result<(), CliError> {
        let text =
            serde_json::to_string_pretty(value).map_err(|error| stdout_error(error.into()))?;
        self.line(&text)
    }

    /// Prints a value as JSON, or else its text.
    pub(super) fn listing(
        &self,
        format: ListFormat,
        value: &impl serde::Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), CliError> {
        match format {
            ListFormat::Json => self.json(value),
            ListFormat::Table => self.line(&text()),
        }
    }

    /// Prints a line on standard error. Errors are ignored, so that a closed pipe does not end the command's work.
    pub(super) fn note(&self, text: &str) {
        self.note_bytes(format!("{}\n", sanitize(text, self.colour_err)).as_bytes());
    }

    /// Writes bytes to standard error.
    pub(super) fn note_bytes(&self, bytes: &[u8]) {
        let mut err = io::stderr().lock();
        drop(err.write_all(bytes).and_then(|()| err.flush()));
    }

    /// Prints a warning.
    pub(super) fn warn(&self, text: &str) {
        self.note(&format!("{} {text}", styled(self.colour_err, YELLOW, "warning:")));
    }

    /// Prints the notices of a client.
    pub(super) fn notifier(self) -> Notifier {
        Notifier::new(move |notice| self.notice(notice))
    }

    /// Prints a notice of a client.
    pub(super) fn notice(&self, notice: Notice<'_>) {
        match notice {
            Notice::Warning(text) | Notice::Unreached(text) => self.warn(text),
            Notice::Waiting(text) => self.note(text),
        }
    }

    /// Prints an error, if it has a message.
    pub(super) fn error(&self, error: &CliError) {
        if let Some(message) = message(error) {
            self.note(&format!("{} {message}", styled(self.colour_err, RED, "error:")));
        }
    }

    /// Prints the errors of transfers, except the last, which it returns. Ignored ones are printed as warnings.
    pub(super) fn failures(
        &self,
        errors: impl Iterator<Item = CliError>,
        are_ignored: bool,
    ) -> Result<(), CliError> {
        let mut errors: Vec<CliError> = errors.collect();
        if are_ignored {
            for error in errors.drain(..) {
                self.warn(&error.to_string());
            }
        }
        let last = errors.pop();
        for error in &errors {
            self.error(error);
        }
        last.map_or(Ok(()), Err)
    }

    /// Asks a question, and returns whether the answer is yes. The answer is a
    /// line of standard input; at its end it is no, as in `docker compose`.
    pub(super) fn confirm(&self, question: &str) -> Result<bool, CliError> {
        self.note_bytes(format!("{} [y/N] ", sanitize(question, self.colour_err)).as_bytes());
        let mut answer = String::new();
        io::stdin().read_line(&mut answer).map_err(CliError::io("can't read the answer"))?;
        if answer.is_empty() {
            self.note("");
        }
        Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
    }
}

/// Distinguishes a closed pipe from a full disk.
fn stdout_error(error: io::Error) -> CliError {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return CliError::BrokenPipe;
    }
    CliError::Io { message: "can't write to standard output".into(), error }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn text_is_styled_only_if_enabled() {
        assert_eq!(styled(true, RED, "no"), "\x1b[31mno\x1b[0m");
        assert_eq!(styled(false, RED, "no"), "no");
    }

    #[test]
    fn a_broken_pipe_has_no_message_but_a_full_disk_has() {
        assert_matches!(stdout_error(io::ErrorKind::BrokenPipe.into()), CliError::BrokenPipe);
        assert!(message(&stdout_error(io::ErrorKind::StorageFull.into())).is_some());
    }
}
