//! The states of sources, and the problems of automatic deployments.

use fizz_cluster::state::{FailedRolloutRecord, Failures};
use fizz_model::{Millis, ProjectName, WallTime};
use fizz_node::{
    NodeView,
    sources::{AutomaticRollout, FollowedImage, Hold, Source, SourceState},
};
use fizz_wire::AlertKind;

use crate::{
    Assessment, Condition, SubjectPrefix,
    assessment::{Deadline, Verdict},
};

/// How long a forge or a registry may be unavailable before that is a problem.
const OUTAGE_TIME_MAX: Millis = Millis::from_secs(15 * 60);

/// Longer than the deadlines of a fetch and a build together.
const PREPARING_TIME_MAX: Millis = Millis::from_secs(3_600);

pub(super) fn assess(view: &NodeView, now: WallTime, assessment: &mut Assessment) {
    for source in view.sources() {
        assessment.source(
            SubjectPrefix::Source.subject(source.project),
            source.project,
            verdict(view, &source, now),
        );
    }
    let failed = view.state.failed_rollouts().iter().filter_map(|(project, _)| {
        let is_reported = view
            .source(project)
            .is_some_and(|it| matches!(it.state(), SourceState::RolloutFailed(_)));
        if is_reported {
            return None;
        }
        Some(failed_rollout(view, project, view.failed_rollout(project)?))
    });
    assessment.problems(failed);
    assessment
        .problems(view.followed_images().iter().filter_map(|image| image_problem(image, now)));
}

fn problem(
    kind: AlertKind,
    subject: String,
    topic: &str,
    project: &ProjectName,
    title: String,
) -> Condition {
    let mut condition = Condition::new(kind, subject, topic, title);
    condition.alert.project = Some(project.to_string());
    condition
}

fn verdict(view: &NodeView, source: &Source<'_>, now: WallTime) -> Verdict {
    let project = source.project;
    let problem = |what: &str| {
        let title = format!("the source of {project} {what}");
        problem(
            AlertKind::SourceFailing,
            SubjectPrefix::Source.subject(project),
            "deployment",
            project,
            title,
        )
    };
    let see_logs = format!("see `fizz git logs {project}`");
    let outage = |failures: &Failures| {
        let hint = format!("the nodes keep trying; {see_logs}");
        is_lasting(failures, now)
            .then(|| problem("is unavailable").because(&*failures.reason, hint).into())
    };
    match source.state() {
        // The service that crashes has the problem, for as long as it does.
        SourceState::Current | SourceState::Overridden | SourceState::Crashing(..) => Verdict::Ok,
        SourceState::Paused => Verdict::Stopped("paused"),
        SourceState::RollingOut => Verdict::Changing("rolling out".to_owned(), None),
        SourceState::Preparing => source.failures().and_then(outage).unwrap_or_else(|| {
            let overdue =
                problem("is not deployed").because("no node has finished preparing it", &*see_logs);
            let progress = (source.status.map(|it| it.started).unwrap_or_default(), 0);
            Verdict::changing(
                "preparing a deployment".to_owned(),
                Deadline { limit: PREPARING_TIME_MAX, progress, overdue },
            )
        }),
        SourceState::Retrying(failures) => outage(failures).unwrap_or_else(|| {
            Verdict::Changing(format!("retrying: {}", one_line(&failures.reason)), None)
        }),
        SourceState::AwaitingApproval(_, changes) => problem("waits for approval")
            .because(one_line(changes), format!("fizz git approve {project}"))
            .into(),
        SourceState::Failed(reason) => {
            problem("can't be deployed").because(one_line(reason), &*see_logs).into()
        }
        SourceState::RolloutFailed(failure) => failed_rollout(view, project, failure).into(),
    }
}

fn is_lasting(failures: &Failures, now: WallTime) -> bool {
    now >= failures.since + OUTAGE_TIME_MAX
}

fn one_line(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join("; ")
}

fn failed_rollout(
    view: &NodeView,
    project: &ProjectName,
    failure: &FailedRolloutRecord,
) -> Condition {
    let outcome =
        failure.returned_to.map(|version| format!(", and was rolled back to version {version}"));
    let title = format!(
        "{project} could not be updated to {}{}",
        failure.subject,
        outcome.unwrap_or_default()
    );
    // An update that was refused has no version.
    let failed = view.state.revisions_of(project).find(|(key, revision)| {
        key.version == failure.version
            && AutomaticRollout::of(&revision.model, key.version)
                .is_some_and(|it| it.subject == failure.subject)
    });
    let hint = match failed {
        Some((key, _)) => {
            let version = view.version_name(key);
            format!("see `fizz history {project} --logs {version}`, then deploy a fix")
        }
        None => "deploy a fix".to_owned(),
    };
    problem(
        AlertKind::RolloutFailed,
        SubjectPrefix::Source.subject(project),
        "rollout",
        project,
        title,
    )
    .because(&*failure.reason, hint)
}

fn image_problem(image: &FollowedImage<'_>, now: WallTime) -> Option<Condition> {
    let subject =
        SubjectPrefix::Image.subject(format!("{}/{}", image.project, image.services.first()?.name));
    let problem =
        |title| problem(AlertKind::ImageOutdated, subject, "update", image.project, title);
    if let Some(failures) = image.check()?.failure.as_ref().filter(|it| is_lasting(it, now)) {
        let title = format!("Fizz can't look for updates of {}", image.image);
        return Some(problem(title).because(&*failures.reason, "fizz image outdated"));
    }
    let update = image.update(now)?;
    let cause = match update.hold? {
        Hold::Notify => "its action is `notify`".to_owned(),
        Hold::HasData(service) => {
            format!("{service} has data, so it is updated only with `x-fizz.update.snapshot`")
        }
        Hold::TooYoung(_) | Hold::RolledBack | Hold::Busy | Hold::Schedule => return None,
    };
    let title = format!("{} has a newer image with the tag {}", image.image, update.image.tag);
    Some(
        problem(title)
            .because(cause, "set that tag in the Compose file, and run `fizz up --pull always`"),
    )
}
