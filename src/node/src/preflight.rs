//! Errors that prevent a deployment from running, found before it is applied.

use std::fmt;

use super::Refusal;

/// The reason why a part of a Compose model cannot run in the cluster's current state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldError {
    /// The path of the value in the model: `services`, `web`, `ports`.
    pub path: Vec<String>,
    /// The problem and its solution, as text for users.
    pub message: String,
}

impl FieldError {
    /// An error about the value at this path of the model.
    #[must_use]
    pub fn new(path: &[&str], message: String) -> Self {
        Self { path: path.iter().map(|text| (*text).to_owned()).collect(), message }
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.join("."), self.message)
    }
}

/// Refuses a change if there are errors.
pub(super) fn refuse_errors(errors: &[FieldError]) -> Result<(), Refusal> {
    let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
    if lines.is_empty() { Ok(()) } else { Err(Refusal::Conflict(lines.join("\n"))) }
}
