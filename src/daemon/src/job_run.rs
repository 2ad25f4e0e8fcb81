//! Runs a user's job once on this node, as `fizz run` would, for a task of the daemon.

use std::{sync::Arc, time::Duration};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerId, NodeId, RuntimeId, ServiceKey};
use fizz_node::{NodeView, Refusal, Request, Response, RunRequest};
use fizz_runtime::{LogsRequest, Runtime};
use futures_util::StreamExt;
use serde_json::{Map, Value};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::{node_handle::NodeHandle, redaction::Redactor, shared_vault::SharedVault};

/// How long one run may take.
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_secs(180);

/// How many of the last lines of a failed run are quoted, and how long the runtime may take for them.
const QUOTED_LINES: u64 = 3;
const LOGS_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a run did not succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JobError {
    /// The job can run only on another node, which has its image or its data.
    #[error("it can run only on node {0}")]
    Elsewhere(NodeId),
    #[error("{0}")]
    Failed(String),
}

/// A job, and the services that run it.
pub(crate) struct JobRun<'a> {
    pub(crate) job: &'a ServiceKey,
    pub(crate) node: &'a NodeHandle,
    pub(crate) runtime: &'a dyn Runtime,
    pub(crate) vault: &'a SharedVault,
}

impl JobRun<'_> {
    /// Runs the job until it ends or `stop` is cancelled, and removes its container. `edit` changes its definition.
    pub(crate) async fn run(
        &self,
        edit: impl FnOnce(&mut Map<String, Value>),
        stop: &CancellationToken,
    ) -> Result<(), JobError> {
        let failed = |why: &dyn std::fmt::Display| JobError::Failed(format!("{}: {why}", self.job));
        let request = self.request(edit).ok_or_else(|| failed(&"it is not deployed"))?;
        let container = match self.node.request(Request::Run(Box::new(request))).await {
            Ok(Response::Recorded(container)) => container,
            Ok(_) => return Err(failed(&"the node returned no container id")),
            Err(Refusal::Elsewhere(node)) => return Err(JobError::Elsewhere(node)),
            Err(error) => return Err(failed(&error)),
        };
        let result = stop.run_until_cancelled(self.wait_for_success(container)).await;
        let removal = Request::Remove { container, force: true, volumes: true };
        if let Err(error) = self.node.request(removal).await {
            warn!(%error, %container, job = %self.job, "can't remove a job's container");
        }
        result.unwrap_or_else(|| Err("it was stopped".to_owned())).map_err(|why| failed(&why))
    }

    fn request(&self, edit: impl FnOnce(&mut Map<String, Value>)) -> Option<RunRequest> {
        let mut definition: Value =
            self.node.view().one_off_template(self.job)?.definition.parse().ok()?;
        let keys = definition.as_object_mut()?;
        keys.retain(|key, _| !["container_name", "ports"].contains(&key.as_str()));
        edit(keys);
        let ServiceKey { project, service } = self.job.clone();
        let name = None;
        let no_deps = false;
        let remove = false;
        let waits_for_attach = false;
        Some(RunRequest { project, service, name, definition, no_deps, remove, waits_for_attach })
    }

    /// Waits until a container has ended. The error says how it failed.
    async fn wait_for_success(&self, id: ContainerId) -> Result<(), String> {
        let has_ended = |view: &Arc<NodeView>| {
            view.state.container(id).is_none_or(|container| container.state.has_ended())
        };
        if timeout(RUN_TIMEOUT, self.node.views.clone().wait_for(has_ended)).await.is_err() {
            return Err(format!("it did not finish within {} s", RUN_TIMEOUT.as_secs()));
        }
        let container =
            self.node.view().state.container(id).cloned().ok_or("its container was removed")?;
        match container.exit_code {
            Some(0) => Ok(()),
            Some(status) => {
                let lines = self.last_lines(&container).await;
                Err(format!("it exited with status {status}: {lines}"))
            }
            None => Err(container.reason.as_deref().unwrap_or("it did not start").to_owned()),
        }
    }

    async fn last_lines(&self, container: &ContainerRecord) -> String {
        let Some(runtime_id) = &container.runtime_id else { return String::new() };
        let redactor =
            Redactor::for_project(&self.node.view(), self.vault, &container.service.project);
        last_lines(self.runtime, runtime_id, &redactor).await
    }
}

/// The end of a container's output, as one line without secrets.
pub(crate) async fn last_lines(
    runtime: &dyn Runtime,
    id: &RuntimeId,
    redactor: &Redactor,
) -> String {
    let request = LogsRequest { follow: false, tail: Some(QUOTED_LINES), since: None, until: None };
    let lines = timeout(LOGS_TIMEOUT, runtime.logs(id, request).collect::<Vec<_>>()).await;
    let mut text = String::new();
    for line in lines.unwrap_or_default().into_iter().flatten() {
        text.push_str(&String::from_utf8_lossy(&line.line));
        // A secret may span the parts of a long line.
        text.extend((!line.partial).then_some(' '));
    }
    redactor.redact(&mut text);
    text.trim_end().to_owned()
}
