//! Tells the forge of a repository how far each commit has come, if the repository's token allows that.

use std::{sync::Arc, time::Duration};

use fizz_cluster::state::{PreviewStage, SourceStage};
use fizz_io::lock;
use fizz_model::{Millis, ProjectName, git::GitUrl};
use fizz_node::{
    NodeView,
    sources::{Source, SourceState},
};
use hyper::StatusCode;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::{
    Delivery,
    forges::{CommitStatus, Forge, Verdict},
};
use crate::{duty::Duty, outgoing_request};

/// For how long after its attempt a commit is reported. A daemon that starts does not know what was sent before.
const REPORT_TIME: Millis = Millis::from_secs(24 * 3_600);

const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const REQUESTS_MAX: usize = 4;

const NOT_ALLOWED: &str = "The commit gets no status, as the server has no API for it that the repository's token may use.";

/// The duty to report the commits of the repositories that are this node's turn.
pub(crate) struct CommitStatuses(pub(crate) Arc<Delivery>);

/// What became of a report.
enum Outcome {
    Accepted,
    /// Another try would end in the same way.
    Refused,
    Unavailable(String),
}

impl Duty for CommitStatuses {
    type Item = (ProjectName, GitUrl, CommitStatus);

    const DEBOUNCE: Duration = Duration::from_millis(500);

    fn list(&self, view: &NodeView) -> Option<Vec<Self::Item>> {
        let now = self.0.now();
        let recent =
            view.sources().filter(|it| it.status.is_some_and(|it| now < it.started + REPORT_TIME));
        let items = recent.filter_map(|source| {
            let (url, _) = source.record.git.as_ref()?;
            if Forge::candidates(url).is_empty() || !view.has_delivery_turn(url.as_str(), None) {
                return None;
            }
            Some((source.project.clone(), url.clone(), status_of(view, &source)?))
        });
        Some(items.collect())
    }

    /// The statuses of a project arrive in their order.
    fn may_start((project, ..): &Self::Item, running: &[Self::Item]) -> bool {
        running.len() < REQUESTS_MAX && running.iter().all(|(other, ..)| other != project)
    }

    async fn run(
        &self,
        (project, url, status): &Self::Item,
        _: &CancellationToken,
    ) -> Option<Duration> {
        let Ok(keys) = self.0.keys(url) else { return Some(RETRY_INTERVAL) };
        match report(url, keys.token.as_deref()?, status).await {
            Outcome::Accepted => None,
            Outcome::Refused => {
                if status.verdict != Verdict::Pending
                    && let Some(log) = lock(&self.0.logs).get(project)
                {
                    log.add(NOT_ALLOWED);
                }
                None
            }
            Outcome::Unavailable(error) => {
                debug!(%project, error, "can't set the status of a commit; retrying");
                Some(RETRY_INTERVAL)
            }
        }
    }
}

async fn report(url: &GitUrl, token: &str, status: &CommitStatus) -> Outcome {
    for forge in Forge::candidates(url) {
        let Some(request) = forge.request(url, token, status) else { continue };
        let code = match outgoing_request::send(request, false).await {
            Ok(response) => response.status(),
            Err(error) => return Outcome::Unavailable(error),
        };
        // GitLab answers with 400 if the commit has this status already.
        if code.is_success() || (*forge == Forge::GitLab && code == StatusCode::BAD_REQUEST) {
            return Outcome::Accepted;
        }
        if code.is_server_error()
            || [StatusCode::CONFLICT, StatusCode::TOO_MANY_REQUESTS].contains(&code)
        {
            return Outcome::Unavailable(code.to_string());
        }
    }
    Outcome::Refused
}

/// The status of the commit of a source's current attempt. `None` if the source's state says nothing about that commit.
fn status_of(view: &NodeView, source: &Source<'_>) -> Option<CommitStatus> {
    let has_ended =
        source.record.preview().is_some_and(|it| matches!(it.stage, PreviewStage::Ending(_)));
    let attempt = if has_ended { source.status } else { source.current_attempt() }?;
    let (commit, _) = attempt.commit.clone()?;
    let (verdict, description) = match source.state() {
        _ if has_ended
            && matches!(attempt.stage, SourceStage::Preparing(_) | SourceStage::Retrying(_)) =>
        {
            (Verdict::Cancelled, "The preview was removed")
        }
        SourceState::Paused | SourceState::Overridden => return None,
        SourceState::Retrying(_) if attempt.stage == SourceStage::Done => return None,
        SourceState::Preparing | SourceState::Retrying(_) | SourceState::RollingOut => {
            (Verdict::Pending, "Deploying")
        }
        SourceState::AwaitingApproval(..) => (Verdict::Pending, "Waiting for approval"),
        SourceState::Failed(_) => (Verdict::Failure, "Can't be deployed"),
        SourceState::RolloutFailed(_) => (Verdict::Failure, "The rollout has failed"),
        SourceState::Crashing(..) => (Verdict::Failure, "A service keeps crashing"),
        SourceState::Current => (Verdict::Success, "Deployed"),
    };
    let project = source.project;
    let context = match source.record.preview() {
        Some(preview) => format!("fizz/{}/preview", preview.parent),
        None => format!("fizz/{project}"),
    };
    let site = if verdict == Verdict::Success { view.site_url(project) } else { None };
    let page = view.state.console().map(|it| format!("https://{}/projects/{project}", it.host));
    Some(CommitStatus { commit, context, verdict, description, link: site.or(page) })
}
