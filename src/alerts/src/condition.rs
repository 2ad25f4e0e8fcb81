//! A problem that exists now, and the facts that a node needs to find its own.

use fizz_doctor::FileSystem;
use fizz_model::{Millis, NodeId, ProjectName, ServiceKey, TemplateHash};
use fizz_wire::{Alert, AlertKind, AlertSeverity};

/// How long a problem must last before it fires.
const PENDING_TIME: Millis = Millis::from_secs(30);

/// How long a container may take to start, and any other change for its next step. Kubernetes has the same default for
/// `progressDeadlineSeconds`.
pub(crate) const STEP_TIME_MAX: Millis = Millis::from_secs(600);

/// How long a change may wait for a person, for a job, or for data to be copied. A copy fails by itself if it stalls.
pub(crate) const COPY_TIME_MAX: Millis = Millis::from_secs(24 * 3_600);

/// The maximum length of a cause, which may quote the output of a program.
const CAUSE_CHARS_MAX: usize = 400;

/// A problem that exists now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its description. The [`Tracker`](crate::Tracker) adds the fields about time.
    pub alert: Alert,
    /// The only node that can see it, if others can't.
    pub observer: Option<NodeId>,
    /// How long it must last before it fires.
    pub pending_time: Millis,
    /// If containers are failing: their service and its version. Several short failures of one version fire, too.
    pub failing_version: Option<(ServiceKey, TemplateHash)>,
}

/// What a node knows about itself, beyond its view.
#[derive(Clone, Debug, Default)]
pub struct LocalFacts {
    /// The file systems to which the daemon, the runtime and services write.
    pub disks: Vec<FileSystem>,
    /// What is wrong with the history, and what to do about it.
    pub history_problem: Option<(String, String)>,
}

impl Condition {
    /// A warning. `topic` distinguishes the problems that one subject can have at the same time.
    pub(crate) fn new(
        kind: impl Into<AlertKind>,
        subject: String,
        topic: &str,
        title: String,
    ) -> Self {
        let kind = kind.into();
        let id = format!("{subject} {topic}");
        let severity = AlertSeverity::Warning;
        let alert = Alert { id, kind, severity, subject, title, ..Alert::default() };
        Self { alert, observer: None, pending_time: PENDING_TIME, failing_version: None }
    }

    pub(crate) fn critical_if(mut self, is_critical: bool) -> Self {
        if is_critical {
            self.alert.severity = AlertSeverity::Critical;
        }
        self
    }

    pub(crate) fn in_project(mut self, project: &ProjectName) -> Self {
        self.alert.project = Some(project.to_string());
        self
    }

    pub(crate) fn because(mut self, cause: impl Into<String>, hint: impl Into<String>) -> Self {
        self.alert.cause = cause.into();
        self.alert.hint = hint.into();
        self
    }

    /// Shortens the cause. This follows the removal of secrets, which would not be recognised once they are cut.
    pub fn shorten(&mut self) {
        shorten(&mut self.alert.cause);
    }
}

pub(crate) fn shorten(text: &mut String) {
    if let Some((end, _)) = text.char_indices().nth(CAUSE_CHARS_MAX) {
        text.replace_range(end.., "…");
    }
}
