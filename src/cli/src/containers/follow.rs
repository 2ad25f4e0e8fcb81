//! Prints the log lines of containers, each after the name of its container, in a colour for each container.

use std::collections::BTreeMap;

use fizz_client::Lines;
use fizz_wire::{LogLine, LogStream};

use crate::{
    error::CliError,
    output::{Output, Style, format::rfc3339_ns, styled},
};

/// The colours of containers, in the order of their first output.
const COLOURS: [Style; 10] = [
    Style("36"),
    Style("33"),
    Style("32"),
    Style("35"),
    Style("34"),
    Style("96"),
    Style("93"),
    Style("92"),
    Style("95"),
    Style("94"),
];

/// How many bytes of lines are collected before they are written.
const BATCH_BYTES: usize = 64 << 10;

/// The longest line that is joined from its parts.
const LINE_BYTES_MAX: usize = 16 << 20;

/// The format of log lines.
#[derive(Clone, Debug, Default)]
pub(crate) struct LineStyle {
    /// Whether the container's name stands before each line.
    pub(crate) prefix: bool,
    /// Whether the time stands before each line.
    pub(crate) timestamps: bool,
    /// Whether the names are coloured.
    pub(crate) colour: bool,
    /// The name of the project, which is left out of the containers' names.
    pub(crate) project: String,
}

/// Joins long lines, which the daemon sends in parts.
#[derive(Debug, Default)]
pub(crate) struct PartialLines {
    /// The incomplete lines, by container and stream.
    incomplete: BTreeMap<(String, LogStream), LogLine>,
}

impl PartialLines {
    /// Adds a line or a part of one. Returns the lines that are finished: at most two, as the previous line may have
    /// lost its end.
    pub(crate) fn join(&mut self, mut line: LogLine) -> [Option<LogLine>; 2] {
        if self.incomplete.is_empty() && !line.partial {
            return [None, Some(line)];
        }
        let key = (line.container.clone(), line.stream.clone());
        let mut unfinished = None;
        match self.incomplete.remove(&key) {
            Some(mut start) if start.at_ns == line.at_ns => {
                start.line.push_str(&line.line);
                line = LogLine { partial: line.partial, ..start };
            }
            previous => unfinished = previous,
        }
        if line.partial && line.line.len() < LINE_BYTES_MAX {
            self.incomplete.insert(key, line);
            return [unfinished, None];
        }
        [unfinished, Some(line)]
    }

    /// Takes the incomplete lines at the end of the stream.
    pub(crate) fn take_incomplete(&mut self) -> impl Iterator<Item = LogLine> + use<> {
        std::mem::take(&mut self.incomplete).into_values()
    }
}

/// Formats log lines. It assigns the colours of containers, and aligns the lines after their names.
#[derive(Debug, Default)]
pub(crate) struct LineWriter {
    style: LineStyle,
    partial: PartialLines,
    colours: BTreeMap<String, Style>,
    width: usize,
}

impl LineWriter {
    /// A writer with a column that is wide enough for the names of these containers.
    #[must_use]
    pub(crate) fn new<'a>(style: LineStyle, names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut writer = Self { style, ..Self::default() };
        for name in names {
            let width = short_name(&writer.style.project, name).chars().count();
            writer.width = writer.width.max(width);
        }
        writer
    }

    /// Formats a line, with its line ending.
    pub(crate) fn format(&mut self, line: &LogLine) -> String {
        let mut text = String::new();
        if self.style.prefix {
            let name = short_name(&self.style.project, &line.name);
            self.width = self.width.max(name.chars().count());
            let next_colour = COLOURS.get(self.colours.len() % COLOURS.len()).copied();
            let colour =
                *self.colours.entry(line.name.clone()).or_insert(next_colour.unwrap_or(Style("0")));
            let width = self.width;
            text = styled(self.style.colour, colour, &format!("{name:width$}  | "));
        }
        if self.style.timestamps {
            text.push_str(&rfc3339_ns(&line.at_ns));
            text.push(' ');
        }
        text.push_str(&line.line);
        text.push('\n');
        text
    }
}

/// A container's name without that of its project: `shop-web-1` is `web-1` in the project `shop`.
pub(crate) fn short_name<'a>(project: &str, name: &'a str) -> &'a str {
    name.strip_prefix(project).and_then(|rest| rest.strip_prefix('-')).unwrap_or(name)
}

/// Waits for a line, and prints it with all further lines that have arrived. Returns false at the end of the stream.
pub(crate) async fn print_lines(
    lines: &mut Lines<LogLine>,
    writer: &mut LineWriter,
    output: &Output,
) -> Result<bool, CliError> {
    let next = lines.next().await;
    let Ok(Some(mut line)) = next else {
        for line in writer.partial.take_incomplete() {
            output.logs(&writer.format(&line))?;
        }
        return next.map(|_| false);
    };
    let mut batch = String::new();
    loop {
        // A warning that a node did not answer, which belongs to no container.
        if line.stream == LogStream::Warning {
            output.warn(&line.line);
        } else {
            for line in writer.partial.join(line).iter().flatten() {
                batch.push_str(&writer.format(line));
            }
        }
        match lines.next_buffered()? {
            Some(next) if batch.len() < BATCH_BYTES => line = next,
            Some(next) => {
                output.logs(&batch)?;
                batch.clear();
                line = next;
            }
            None => break,
        }
    }
    output.logs(&batch)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(name: &str, text: &str) -> LogLine {
        LogLine {
            container: "c".into(),
            name: name.into(),
            service: "s".into(),
            stream: "stdout".into(),
            at_ns: "1000000005".into(),
            line: text.into(),
            partial: false,
        }
    }

    #[test]
    fn the_parts_of_a_line_are_joined() {
        let part = |name: &str, text: &str| LogLine {
            container: name.into(),
            partial: true,
            ..line(name, text)
        };
        let end = |name: &str, text: &str| LogLine { partial: false, ..part(name, text) };
        let mut partial = PartialLines::default();
        let mut texts = |line: LogLine| -> Vec<String> {
            partial.join(line).into_iter().flatten().map(|line| line.line).collect()
        };
        assert!(texts(part("a", "1")).is_empty());
        assert_eq!(texts(end("b", "other")), ["other"]);
        assert!(texts(part("a", "2")).is_empty());
        assert_eq!(texts(end("a", "3")), ["123"]);
        assert!(texts(part("a", "never ended")).is_empty());
        let later = LogLine { at_ns: "2000000000".into(), ..end("a", "next") };
        assert_eq!(texts(later), ["never ended", "next"]);
        assert!(texts(part("a", "left")).is_empty());
        assert_eq!(partial.take_incomplete().map(|line| line.line).collect::<Vec<_>>(), ["left"]);
    }

    #[test]
    fn names_are_aligned_and_have_their_own_colours() {
        let style = LineStyle { prefix: true, project: "shop".into(), ..LineStyle::default() };
        let mut writer = LineWriter::new(style.clone(), ["shop-web-1", "shop-database-1"]);
        assert_eq!(writer.format(&line("shop-web-1", "hello")), "web-1       | hello\n");
        assert_eq!(writer.format(&line("custom", "hi")), "custom      | hi\n");
        let mut coloured = LineWriter::new(LineStyle { colour: true, ..style }, []);
        assert_eq!(coloured.format(&line("shop-a-1", "x")), "\x1b[36ma-1  | \x1b[0mx\n");
        assert_eq!(coloured.format(&line("shop-b-1", "x")), "\x1b[33mb-1  | \x1b[0mx\n");
        assert_eq!(coloured.format(&line("shop-a-1", "y")), "\x1b[36ma-1  | \x1b[0my\n");
    }

    #[test]
    fn without_a_prefix_a_line_is_unchanged() {
        let mut bare = LineWriter::new(LineStyle::default(), []);
        assert_eq!(bare.format(&line("shop-web-1", "  x ")), "  x \n");
        let style = LineStyle { timestamps: true, ..LineStyle::default() };
        let text = LineWriter::new(style, []).format(&line("shop-web-1", "x"));
        assert_eq!(text, "1970-01-01T00:00:01.000000005Z x\n");
    }
}
