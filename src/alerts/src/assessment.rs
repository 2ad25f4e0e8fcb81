//! The state of everything in a cluster, and the deadlines of changes.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{Millis, MonotonicTime, NodeId, ProjectName, ServiceKey, WallTime};
use fizz_wire::{Alert, AlertKind, AlertSeverity, Subject, SubjectKind, SubjectState};

use crate::{Condition, condition::shorten};

/// What a node finds at one moment.
#[derive(Debug, Default)]
pub struct Assessment {
    conditions: Vec<Condition>,
    subjects: BTreeMap<String, Subject>,
    deadlines: Vec<Deadline>,
    /// The deadlines after which only the state of a subject changes.
    silent_deadlines: Vec<Deadline>,
    firsthand: BTreeSet<String>,
}

/// The state of a subject.
pub(crate) enum Verdict {
    Ok,
    /// What is happening. A change has no deadline only if another rule turns it into a problem.
    Changing(String, Option<Box<Deadline>>),
    Stopped(&'static str),
    Problem(Box<Condition>),
}

/// When a change becomes a problem.
#[derive(Debug)]
pub(crate) struct Deadline {
    /// How long it may go on without progress.
    pub(crate) limit: Millis,
    pub(crate) progress: Progress,
    pub(crate) overdue: Condition,
}

/// A value that differs after each step of a change: the time of its last one, and a number of containers.
pub(crate) type Progress = (WallTime, usize);

impl Verdict {
    pub(crate) fn changing(summary: String, deadline: Deadline) -> Self {
        Self::Changing(summary, Some(Box::new(deadline)))
    }
}

impl From<Condition> for Verdict {
    fn from(condition: Condition) -> Self {
        Self::Problem(Box::new(condition))
    }
}

impl Assessment {
    /// Adds a node.
    pub(crate) fn node(&mut self, subject: String, verdict: Verdict) {
        self.add(subject, SubjectKind::Node, None, verdict);
    }

    /// Adds a floating address.
    pub(crate) fn address(&mut self, subject: String, verdict: Verdict) {
        self.add(subject, SubjectKind::Address, None, verdict);
    }

    /// Adds a DNS zone.
    pub(crate) fn dns_zone(&mut self, subject: String, verdict: Verdict) {
        self.add(subject, SubjectKind::Dns, None, verdict);
    }

    /// Adds the source of a project.
    pub(crate) fn source(&mut self, subject: String, project: &ProjectName, verdict: Verdict) {
        self.add(subject, SubjectKind::Source, Some(project), verdict);
    }

    /// Adds a service or an import.
    pub(crate) fn member_of_project(
        &mut self,
        key: &ServiceKey,
        kind: SubjectKind,
        verdict: Verdict,
    ) {
        self.add(key.to_string(), kind, Some(&key.project), verdict);
    }

    /// Adds the redundancy of a service.
    pub(crate) fn redundancy(&mut self, subject: String, project: &ProjectName, verdict: Verdict) {
        self.add(subject, SubjectKind::Redundancy, Some(project), verdict);
    }

    fn add(
        &mut self,
        name: String,
        kind: SubjectKind,
        project: Option<&ProjectName>,
        verdict: Verdict,
    ) {
        let (state, summary) = match verdict {
            Verdict::Ok => (SubjectState::Ok, String::new()),
            Verdict::Stopped(summary) => (SubjectState::Stopped, summary.to_owned()),
            Verdict::Changing(summary, deadline) => {
                self.deadlines.extend(deadline.map(|deadline| *deadline));
                (SubjectState::Changing, summary)
            }
            Verdict::Problem(condition) => {
                let title = condition.alert.title.clone();
                self.conditions.push(*condition);
                (SubjectState::Problem, title)
            }
        };
        let project = project.map(ToString::to_string);
        self.subjects.insert(name.clone(), Subject { name, kind, project, state, summary });
    }

    /// Adds problems beside those of the verdicts.
    pub(crate) fn problems(&mut self, conditions: impl IntoIterator<Item = Condition>) {
        self.conditions.extend(conditions);
    }

    /// Adds problems that only this node can see.
    pub(crate) fn own_problems(&mut self, me: NodeId, found: impl IntoIterator<Item = Condition>) {
        for condition in found {
            self.firsthand.insert(condition.alert.id.clone());
            self.conditions.push(Condition { observer: Some(me), ..condition });
        }
    }

    /// Drops the problems of some projects. Their subjects keep their states.
    pub(crate) fn drop_problems_of(&mut self, is_dropped: impl Fn(&str) -> bool) {
        let is_kept = |it: &Condition| !it.alert.project.as_deref().is_some_and(&is_dropped);
        self.conditions.retain(is_kept);
        self.silent_deadlines.extend(self.deadlines.extract_if(.., |it| !is_kept(&it.overdue)));
    }

    /// Notes that this node knows more about a subject or an alert than the others do.
    pub(crate) fn mark_firsthand(&mut self, name_or_id: String) {
        self.firsthand.insert(name_or_id);
    }

    /// Has the function remove a project's secrets from every text that may quote its containers, and shortens them.
    pub fn redact(&mut self, mut edit: impl FnMut(&str, &mut String)) {
        for Condition { alert, .. } in &mut self.conditions {
            // These quote no container. Their project may not be deployed, and then its secrets are unknown.
            let has_no_quotes = [
                AlertKind::WritesLost,
                AlertKind::StartedEmpty,
                AlertKind::SourceFailing,
                AlertKind::RestoreFailed,
                AlertKind::RepositoryDamaged,
            ]
            .contains(&alert.kind);
            if !has_no_quotes && let Some(project) = &alert.project {
                edit(project, &mut alert.cause);
            }
            shorten(&mut alert.cause);
        }
        for subject in self.subjects.values_mut().filter(|it| it.state == SubjectState::Changing) {
            // Like its alert, the summary of a source quotes no container.
            if subject.kind != SubjectKind::Source
                && let Some(project) = &subject.project
            {
                edit(project, &mut subject.summary);
            }
            shorten(&mut subject.summary);
        }
    }

    /// Takes the problems, for a [`Tracker`](crate::Tracker).
    pub fn take_conditions(&mut self) -> Vec<Condition> {
        std::mem::take(&mut self.conditions)
    }

    /// Combines the subjects with the alerts that the conditions have become.
    #[must_use]
    pub fn into_report(self, problems: Vec<Alert>) -> Report {
        Report { problems, subjects: self.subjects, firsthand: self.firsthand }
    }
}

/// Since when each change has made no progress. A change with another limit is another change.
#[derive(Debug, Default)]
pub struct Deadlines(BTreeMap<String, ((Millis, Progress), MonotonicTime)>);

impl Deadlines {
    /// Adds a problem for each change that is overdue. Call it every few seconds.
    pub fn enforce(&mut self, assessment: &mut Assessment, now: MonotonicTime) {
        let before = std::mem::take(&mut self.0);
        let mut if_overdue = |Deadline { limit, progress, overdue }| {
            let unchanged =
                before.get(&overdue.alert.id).filter(|(last, _)| *last == (limit, progress));
            let since = unchanged.map_or(now, |(_, since)| *since);
            self.0.insert(overdue.alert.id.clone(), ((limit, progress), since));
            (now - since >= limit).then_some(overdue)
        };
        assessment.conditions.extend(assessment.deadlines.drain(..).filter_map(&mut if_overdue));
        for Condition { alert, .. } in assessment.silent_deadlines.drain(..).filter_map(if_overdue)
        {
            if let Some(subject) = assessment.subjects.get_mut(&alert.subject) {
                subject.state = SubjectState::Problem;
                subject.summary = alert.title;
            }
        }
    }
}

/// The problems and the subjects that one node knows of, or several.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The problems.
    pub problems: Vec<Alert>,
    subjects: BTreeMap<String, Subject>,
    /// The ids of the alerts and the names of the subjects about which the node knows more than the others.
    firsthand: BTreeSet<String>,
}

impl From<Vec<Alert>> for Report {
    fn from(problems: Vec<Alert>) -> Self {
        Self { problems, ..Self::default() }
    }
}

impl Report {
    /// Every subject with its state. One with an alert is a problem, whatever else is known about it.
    #[must_use]
    pub fn subjects(&self) -> Vec<Subject> {
        let mut subjects = self.subjects.clone();
        // The most urgent problem comes last, and so stays.
        for alert in self.problems.iter().rev() {
            let subject = subjects.entry(alert.subject.clone()).or_insert_with(|| Subject {
                name: alert.subject.clone(),
                kind: alert.subject.split_once(':').map_or("", |(kind, _)| kind).into(),
                project: alert.project.clone(),
                ..Subject::default()
            });
            subject.state = SubjectState::Problem;
            subject.summary.clone_from(&alert.title);
        }
        subjects.into_values().collect()
    }

    /// What other nodes need for [`Self::merge`]: the problems and the changes of which this one knows more.
    #[must_use]
    pub fn into_firsthand(mut self) -> (Vec<Alert>, Vec<Subject>) {
        self.problems.retain(|alert| self.firsthand.contains(&alert.id));
        let news = self
            .subjects
            .into_values()
            .filter(|it| it.state == SubjectState::Changing && self.firsthand.contains(&it.name));
        (self.problems, news.collect())
    }

    /// Adds what another node knows first-hand.
    pub fn merge(&mut self, problems: Vec<Alert>, changes: Vec<Subject>) {
        for alert in problems {
            let is_news = self.firsthand.insert(alert.id.clone());
            match self.problems.iter_mut().find(|known| known.id == alert.id) {
                None => self.problems.push(alert),
                Some(known) if is_news => known.cause = alert.cause,
                Some(known) if alert.severity == AlertSeverity::Critical => *known = alert,
                Some(_) => {}
            }
        }
        for change in changes {
            let known = self.subjects.get_mut(&change.name);
            if let Some(known) = known.filter(|it| it.state != SubjectState::Stopped) {
                *known = change;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overdue_change_of_a_dropped_project_is_no_longer_changing_and_raises_no_alert() {
        let project: ProjectName = "preview".parse().unwrap();
        let mut deadlines = Deadlines::default();
        let states = [0, 2_000].map(|now| {
            let overdue = Condition::new(
                AlertKind::SourceFailing,
                "source:preview".into(),
                "slow",
                "stuck".into(),
            );
            let overdue = overdue.in_project(&project);
            let deadline = Deadline { limit: Millis(1_000), progress: (WallTime(0), 0), overdue };
            let mut assessment = Assessment::default();
            let verdict = Verdict::changing("deploying".to_owned(), deadline);
            assessment.source("source:preview".to_owned(), &project, verdict);
            assessment.drop_problems_of(|_| true);
            deadlines.enforce(&mut assessment, MonotonicTime(now));
            assert!(assessment.conditions.is_empty());
            assessment.subjects["source:preview"].state.clone()
        });
        assert_eq!(states, [SubjectState::Changing, SubjectState::Problem]);
    }
}
