//! The result of a check: findings, each with its severity, an explanation and the steps that fix it (`cure`).

/// A fact, or the reason why it could not be determined.
pub type FactResult<T> = Result<T, String>;

/// The severity of a finding or a check, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// There is no problem.
    Ok,
    /// The facts could not be determined.
    Unchecked,
    /// It works, but not as well as it could, or perhaps not for long.
    Warning,
    /// Something does not work.
    Failed,
}

impl Severity {
    /// The name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Unchecked => "unchecked",
            Self::Warning => "warning",
            Self::Failed => "failed",
        }
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The name of the check, such as `udp`.
    pub name: &'static str,
    /// The severity of the worst finding. Without findings, [`Severity::Ok`] or [`Severity::Unchecked`].
    pub severity: Severity,
    /// The result in one line.
    pub summary: String,
    /// The findings, the worst first.
    pub findings: Vec<Finding>,
}

impl Check {
    /// The result with these findings. `ok_summary`: the summary if there are none.
    pub(super) fn new(
        name: &'static str,
        ok_summary: impl Into<String>,
        mut findings: Vec<Finding>,
    ) -> Self {
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
        let worst = findings.first();
        let severity = worst.map_or(Severity::Ok, |finding| finding.severity);
        let summary = worst.map_or_else(|| ok_summary.into(), |finding| finding.fault.clone());
        Self { name, severity, summary, findings }
    }

    /// The same check with further findings.
    pub(super) fn with(self, further: impl IntoIterator<Item = Finding>) -> Self {
        let findings = further.into_iter().chain(self.findings).collect();
        Self::new(self.name, self.summary, findings)
    }

    pub(super) fn unchecked(name: &'static str, reason: impl Into<String>) -> Self {
        Self { name, severity: Severity::Unchecked, summary: reason.into(), findings: vec![] }
    }
}

/// A problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The severity.
    pub severity: Severity,
    /// What is wrong, in one line.
    pub fault: String,
    /// The observation that shows the problem.
    pub seen: String,
    /// Why it matters.
    pub why: String,
    /// What to do: steps, or alternatives.
    pub cure: Vec<String>,
}

impl Finding {
    pub(super) fn failed(fault: impl Into<String>) -> Self {
        Self::new(Severity::Failed, fault.into())
    }

    pub(super) fn warning(fault: impl Into<String>) -> Self {
        Self::new(Severity::Warning, fault.into())
    }

    /// A part of a check whose facts could not be determined.
    pub(super) fn unchecked(fault: impl Into<String>) -> Self {
        Self::new(Severity::Unchecked, fault.into())
    }

    fn new(severity: Severity, fault: String) -> Self {
        Self { severity, fault, seen: String::new(), why: String::new(), cure: vec![] }
    }

    pub(super) fn seen(mut self, seen: impl Into<String>) -> Self {
        self.seen = seen.into();
        self
    }

    pub(super) fn why(mut self, why: impl Into<String>) -> Self {
        self.why = why.into();
        self
    }

    pub(super) fn fix(mut self, step: impl Into<String>) -> Self {
        self.cure.push(step.into());
        self
    }
}

/// Joins names for a sentence: `a`, `a and b`, `a, b and c`.
pub(super) fn join_names<T: AsRef<str>>(names: &[T]) -> String {
    match names {
        [] => "none".to_owned(),
        [name] => name.as_ref().to_owned(),
        [first @ .., last] => {
            let first: Vec<&str> = first.iter().map(AsRef::as_ref).collect();
            format!("{} and {}", first.join(", "), last.as_ref())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_has_the_severity_and_summary_of_its_worst_finding() {
        let check = Check::new("x", "well", vec![Finding::warning("w"), Finding::failed("f")]);
        assert_eq!((check.severity, check.summary.as_str()), (Severity::Failed, "f"));
        assert_eq!(check.findings[1].fault, "w");
        let check = Check::new("x", "well", vec![]);
        assert_eq!((check.severity, check.summary.as_str()), (Severity::Ok, "well"));
        assert!(Severity::Unchecked < Severity::Warning && Severity::Warning < Severity::Failed);
    }

    #[test]
    fn names_are_joined_for_a_sentence() {
        assert_eq!(join_names(&["a"]), "a");
        assert_eq!(join_names(&["a", "b", "c"]), "a, b and c");
        assert_eq!(join_names::<&str>(&[]), "none");
    }
}
