//! The problems (errors and warnings) of a Compose project. All are reported at once, each with its position and a
//! solution.

use std::{collections::BTreeMap, fmt};

use super::tree::{Path, PathSegment, Position, SourceId};

/// The maximum number of problems to keep. Further ones are only counted, so that hostile input cannot fill the memory.
pub const PROBLEMS_MAX: usize = 200;

/// The smallest path length at which an error of a value also covers the values inside it, as with
/// `services.web.ports[0]`. Above that depth, for example at a service, inner values can have independent errors.
const COVERING_PATH_LENGTH_MIN: usize = 4;

/// How serious a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The file is refused.
    Error,
    /// The file is accepted, but the value works differently or has no effect. `--strict` makes it an error.
    Warning,
}

/// A problem of a project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Whether it is an error or a warning.
    pub severity: Severity,
    /// The position in the source, if the value was written there.
    pub position: Position,
    /// The path of the value in the tree.
    pub path: Path,
    /// The message: what is wrong, why, and how to correct it: `"80:http" is not a port; use HOST:CONTAINER numbers`.
    pub message: String,
}

/// All problems of one load, and the names of the sources (files) that positions refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems {
    sources: Vec<String>,
    /// The problems, in the order in which they are reported.
    by_position: BTreeMap<(Severity, Position), Vec<Problem>>,
    /// The number of problems in `by_position`, at most [`PROBLEMS_MAX`].
    count: usize,
    /// The number of problems that were dropped because the list was full.
    omitted_count: usize,
}

impl Problems {
    /// Registers a source under the name that messages use, and returns its id. Sources after the 65,535th share the
    /// last id.
    pub fn add_source(&mut self, name: impl Into<String>) -> SourceId {
        let id = u16::try_from(self.sources.len()).unwrap_or(u16::MAX);
        if id < u16::MAX {
            self.sources.push(name.into());
        }
        SourceId(id)
    }

    /// The name of a source, if it was registered.
    #[must_use]
    pub fn source_name(&self, id: SourceId) -> Option<&str> {
        self.sources.get(usize::from(id.0)).map(String::as_str)
    }

    /// An empty list with the same sources.
    #[must_use]
    pub fn empty_for_same_files(&self) -> Self {
        Self { sources: self.sources.clone(), ..Self::default() }
    }

    /// Adds an error.
    pub fn error(&mut self, position: Position, path: impl Into<Path>, message: impl Into<String>) {
        self.push(Severity::Error, position, path, message.into());
    }

    /// Adds a warning.
    pub fn warn(&mut self, position: Position, path: impl Into<Path>, message: impl Into<String>) {
        self.push(Severity::Warning, position, path, message.into());
    }

    /// Adds a problem unless it is a duplicate. Once the list is full, a problem at a new position is only counted, so
    /// that a file with 100,000 problems does not have each of them formatted and compared.
    fn push(
        &mut self,
        severity: Severity,
        position: Position,
        path: impl Into<Path>,
        message: String,
    ) {
        let is_full = self.count == PROBLEMS_MAX
            && !(severity == Severity::Error && self.drop_last_warning());
        let at_same_position = self.by_position.get(&(severity, position));
        if is_full && at_same_position.is_none() {
            self.omitted_count += 1;
            return;
        }
        let problem = Problem { severity, position, path: path.into(), message };
        if at_same_position.is_some_and(|problems| problems.contains(&problem)) {
            return;
        }
        if is_full {
            self.omitted_count += 1;
            return;
        }
        self.count += 1;
        self.by_position.entry((severity, position)).or_default().push(problem);
    }

    /// Removes the last warning, if there is one, to make room for an error. Returns whether it did.
    fn drop_last_warning(&mut self) -> bool {
        let entry =
            self.by_position.last_entry().filter(|entry| entry.key().0 == Severity::Warning);
        let Some(mut entry) = entry else { return false };
        entry.get_mut().pop();
        if entry.get().is_empty() {
            entry.remove();
        }
        self.count -= 1;
        self.omitted_count += 1;
        true
    }

    /// Moves the errors to `errors` and the warnings to `warnings`.
    pub(super) fn split_into(self, errors: &mut Self, warnings: &mut Self) {
        for problem in self.by_position.into_values().flatten() {
            let target = match problem.severity {
                Severity::Error => &mut *errors,
                Severity::Warning => &mut *warnings,
            };
            target.push(problem.severity, problem.position, problem.path, problem.message);
        }
        errors.omitted_count += self.omitted_count;
    }

    /// Adds all problems of another list as warnings.
    pub fn add_as_warnings(&mut self, other: &Self) {
        for problem in other.sorted() {
            self.warn(problem.position, &problem.path, &problem.message);
        }
        self.omitted_count += other.omitted_count;
    }

    /// Adds the problems of a later check, except those of values that already have an error.
    pub fn add_unless_reported(&mut self, later: Self) {
        let reported: Vec<Path> = self.errors().map(|problem| problem.path.clone()).collect();
        for problem in later.by_position.into_values().flatten() {
            if !reported.iter().any(|path| Self::covers(path, &problem.path)) {
                self.push(problem.severity, problem.position, problem.path, problem.message);
            }
        }
        self.omitted_count += later.omitted_count;
    }

    /// Whether an error at the path `reported` is also about the value at `path`.
    fn covers(reported: &Path, path: &Path) -> bool {
        reported == path
            || (reported.segments().len() >= COVERING_PATH_LENGTH_MIN
                && path.segments().starts_with(reported.segments()))
    }

    /// Whether an error kept parts of the project from being read, so that references to missing names may only follow
    /// from it. A service that could not be extended still has its `extends`.
    pub(super) fn is_partly_loaded(&self) -> bool {
        self.errors().any(|problem| match problem.path.segments() {
            // A problem without a position is about the project's name.
            [] => problem.position.line != 0,
            [PathSegment::Key(section)] if section == "services" => true,
            [PathSegment::Key(section), ..] => section == "include",
            _ => false,
        })
    }

    fn errors(&self) -> impl Iterator<Item = &Problem> {
        self.by_position.values().flatten().filter(|problem| problem.severity == Severity::Error)
    }

    /// Whether there is an error.
    #[must_use]
    pub fn has_errors(&self) -> bool {
        self.by_position.keys().next().is_some_and(|(severity, _)| *severity == Severity::Error)
    }

    /// Whether any problem has this message.
    pub(super) fn has_message(&self, message: &str) -> bool {
        self.by_position.values().flatten().any(|problem| problem.message == message)
    }

    /// The number of problems beyond the kept ones, if there are any.
    #[must_use]
    pub fn omitted_count(&self) -> Option<usize> {
        (self.omitted_count != 0).then_some(self.omitted_count)
    }

    /// Turns every warning into an error, for `--strict`.
    pub fn make_strict(&mut self) {
        for problem in std::mem::take(&mut self.by_position).into_values().flatten() {
            let problem = Problem { severity: Severity::Error, ..problem };
            self.by_position.entry((problem.severity, problem.position)).or_default().push(problem);
        }
    }

    /// The problems, errors first, then by position.
    #[must_use]
    pub fn sorted(&self) -> Vec<&Problem> {
        self.by_position.values().flatten().collect()
    }

    /// One problem as a line: `file:line:column: path: message`.
    #[must_use]
    pub fn format_line(&self, problem: &Problem) -> String {
        let mut line = String::new();
        if problem.position.line != 0
            && let Some(name) = self.source_name(problem.position.source)
        {
            line = format!("{name}:{}:{}: ", problem.position.line, problem.position.column);
        }
        if !problem.path.segments().is_empty() {
            line.push_str(&format!("{}: ", problem.path));
        }
        line.push_str(&problem.message);
        escape_control_characters(&line)
    }
}

/// Escapes control characters except line feeds, so that text from a file cannot control the user's terminal.
fn escape_control_characters(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if c.is_control() && c != '\n' {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for problem in self.sorted() {
            writeln!(f, "{}", self.format_line(problem))?;
        }
        if self.omitted_count != 0 {
            writeln!(f, "and {} more problems", self.omitted_count)?;
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(line: u32) -> Position {
        Position { line, ..Position::default() }
    }

    #[test]
    fn an_error_is_kept_when_warnings_fill_the_list() {
        let mut problems = Problems::default();
        let lines = 1..=u32::try_from(PROBLEMS_MAX).unwrap() + 1;
        lines.for_each(|line| problems.warn(position(line), Path::default(), "w"));
        assert!(!problems.has_errors());
        problems.error(position(500), Path::default(), "e");
        assert!(problems.has_errors());
        assert_eq!(problems.sorted().len(), PROBLEMS_MAX);
        assert_eq!(problems.sorted()[0].message, "e");
        assert_eq!(problems.omitted_count(), Some(2));
    }

    #[test]
    fn control_characters_of_a_file_are_escaped() {
        let mut problems = Problems::default();
        let path = Path::default().key("x\u{1b}[2J");
        problems.error(position(1), path, "no key `x\u{1b}[2J`\n  hint: größer");
        assert_eq!(problems.to_string(), "x\\u{1b}[2J: no key `x\\u{1b}[2J`\n  hint: größer\n");
    }

    #[test]
    fn problems_inside_a_value_with_an_error_are_not_reported() {
        let path_of = |path: &str| path.split('.').fold(Path::default(), |path, key| path.key(key));
        let mut problems = Problems::default();
        problems.error(position(1), path_of("services.web"), "a");
        problems.error(position(2), path_of("services.web.deploy.mode"), "b");
        let mut later = problems.empty_for_same_files();
        later.error(position(1), path_of("services.web"), "again");
        later.error(position(3), path_of("services.web.deploy.mode.x"), "again");
        later.error(position(4), path_of("services.web.restart"), "c");
        later.warn(position(5), path_of("services.web.deploy"), "d");
        problems.add_unless_reported(later);
        let messages: Vec<&str> =
            problems.sorted().iter().map(|problem| problem.message.as_str()).collect();
        assert_eq!(messages, ["a", "b", "c", "d"]);
    }

    #[test]
    fn an_unread_file_or_section_makes_the_project_incomplete() {
        for (path, is_incomplete) in [
            (Path::default().key("include").index(0), true),
            (Path::default().key("services"), true),
            (Path::default().key("services").key("a").key("extends"), false),
            (Path::default().key("services").key("a").key("image"), false),
        ] {
            let mut problems = Problems::default();
            problems.error(position(1), &path, "e");
            assert_eq!(problems.is_partly_loaded(), is_incomplete, "{path}");
        }
    }

    #[test]
    fn a_duplicate_problem_is_reported_once() {
        let mut problems = Problems::default();
        for message in ["a", "b", "a"] {
            problems.warn(position(1), Path::default(), message);
        }
        problems.make_strict();
        problems.error(position(1), Path::default(), "b");
        assert_eq!(problems.to_string(), "a\nb\n");
    }
}
