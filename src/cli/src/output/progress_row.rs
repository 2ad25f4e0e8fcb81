//! A row of a progress display.

/// The severity of a row's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    /// In progress.
    Working,
    /// In the wanted state.
    Done,
    /// In a state that the user should check.
    Warning,
    /// Failed.
    Failed,
}

/// A row: a resource and its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    /// The kind of the resource: `Container`, `Service`, `Network`, `Volume` or `Image`.
    pub(crate) kind: &'static str,
    /// The name of the resource.
    pub(crate) name: String,
    /// The operation in progress, or the state, like `Starting`, `Healthy` or `Exited (0)`.
    pub(crate) status: String,
    /// The severity of the state.
    pub(crate) severity: Severity,
}

impl Row {
    /// The row of a dry run. `done` is what would be done, such as `removed`.
    pub(crate) fn planned(kind: &'static str, name: &str, done: &str) -> Self {
        let status = format!("Would be {done}");
        Self { kind, name: name.to_owned(), status, severity: Severity::Done }
    }

    /// The row as a plain line.
    #[must_use]
    pub(crate) fn text(&self) -> String {
        format!(" {} {}  {}", self.kind, self.name, self.status)
    }
}
