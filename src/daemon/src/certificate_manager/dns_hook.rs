//! Runs the user's job that publishes the TXT record of a DNS-01 challenge (RFC 8555, section 8.4).
//!
//! The job runs as with `fizz run JOB present NAME VALUE`, and afterwards with `cleanup`. These are the arguments of
//! the `exec` provider of the ACME client lego, so that its scripts work unchanged.

use std::{path::Path, sync::Arc, time::Duration};

use fizz_certificates::acme::ChallengeDns;
use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerId, HostName, NodeId, ServiceKey};
use fizz_network::dns::read_resolvers;
use fizz_node::{NodeView, Refusal, Request, Response, RunRequest};
use fizz_runtime::LogsRequest;
use futures_util::StreamExt;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::store::CertificateStore;
use crate::{mesh::RESOLV_CONF, redaction::Redactor};

/// How long one run may take. The wait until the record is on all name servers ends at the same time.
const RUN_TIMEOUT: Duration = Duration::from_secs(180);

/// How many of the last lines of a failed run are quoted, and how long the runtime may take for them.
const QUOTED_LINES: u64 = 3;
const LOGS_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a run did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HookError {
    /// The job can run only on another node, which has its image or its data.
    #[error("it can run only on node {0}")]
    Elsewhere(NodeId),
    #[error("{0}")]
    Failed(String),
}

/// The TXT record of a challenge, and the job that manages it.
pub(super) struct DnsRecord {
    job: ServiceKey,
    /// The record's name, with a final dot.
    name: String,
    value: String,
    dns: ChallengeDns,
}

impl DnsRecord {
    /// The record for a host. As with lego, it belongs at the target if `_acme-challenge.HOST` is an alias.
    pub(super) async fn new(job: &ServiceKey, host: &HostName, value: String) -> Self {
        let dns = ChallengeDns::new(read_resolvers(Path::new(RESOLV_CONF)).unwrap_or_default());
        let name = format!("_acme-challenge.{}.", host.wildcard_domain().unwrap_or(host.as_str()));
        Self { job: job.clone(), name: dns.follow_aliases(&name).await, value, dns }
    }

    /// Publishes the record, and waits until its name servers have it.
    pub(super) async fn present(&self, store: &CertificateStore) -> Result<(), HookError> {
        let started = Instant::now();
        self.run(store, "present").await?;
        let limit = RUN_TIMEOUT.saturating_sub(started.elapsed());
        if !self.dns.wait_for_record(&self.name, &self.value, limit).await {
            warn!(
                record = self.name,
                "not all name servers have a challenge's DNS record; asking the CA anyway"
            );
        }
        Ok(())
    }

    /// Removes the record.
    pub(super) async fn clean_up(&self, store: &CertificateStore) {
        if let Err(error) = self.run(store, "cleanup").await {
            warn!(%error, record = self.name, "can't remove a challenge's DNS record");
        }
    }

    async fn run(&self, store: &CertificateStore, verb: &str) -> Result<(), HookError> {
        let failed =
            |why: &dyn std::fmt::Display| HookError::Failed(format!("{}: {why}", self.job));
        let request =
            self.request(&store.node.view(), verb).ok_or_else(|| failed(&"it is not deployed"))?;
        let container = match store.node.request(Request::Run(Box::new(request))).await {
            Ok(Response::Recorded(container)) => container,
            Ok(_) => return Err(failed(&"the node returned no container id")),
            Err(Refusal::Elsewhere(node)) => return Err(HookError::Elsewhere(node)),
            Err(error) => return Err(failed(&error)),
        };
        let result = wait_for_success(store, container).await;
        let removal = Request::Remove { container, force: true, volumes: true };
        if let Err(error) = store.node.request(removal).await {
            warn!(%error, %container, "can't remove the DNS job's container");
        }
        result.map_err(|why| failed(&why))
    }

    fn request(&self, view: &NodeView, verb: &str) -> Option<RunRequest> {
        let mut definition: Value =
            view.state.services().get(&self.job)?.template.definition.parse().ok()?;
        let keys = definition.as_object_mut()?;
        keys.retain(|key, _| !["container_name", "ports"].contains(&key.as_str()));
        keys.insert("command".to_owned(), json!([verb, self.name, self.value]));
        let ServiceKey { project, service } = self.job.clone();
        let (name, no_deps, remove, waits_for_attach) = (None, false, false, false);
        Some(RunRequest { project, service, name, definition, no_deps, remove, waits_for_attach })
    }
}

/// Waits until a container has ended. The error says how it failed.
async fn wait_for_success(store: &CertificateStore, id: ContainerId) -> Result<(), String> {
    let has_ended = |view: &Arc<NodeView>| {
        view.state.container(id).is_none_or(|container| container.state.has_ended())
    };
    if timeout(RUN_TIMEOUT, store.node.views.clone().wait_for(has_ended)).await.is_err() {
        return Err(format!("it did not finish within {} s", RUN_TIMEOUT.as_secs()));
    }
    let container =
        store.node.view().state.container(id).cloned().ok_or("its container was removed")?;
    match container.exit_code {
        Some(0) => Ok(()),
        Some(status) => {
            Err(format!("it exited with status {status}: {}", last_lines(store, &container).await))
        }
        None => Err(container.reason.as_deref().unwrap_or("it did not start").to_owned()),
    }
}

async fn last_lines(store: &CertificateStore, container: &ContainerRecord) -> String {
    let Some(runtime_id) = &container.runtime_id else { return String::new() };
    let request = LogsRequest { follow: false, tail: Some(QUOTED_LINES), since: None, until: None };
    let lines =
        timeout(LOGS_TIMEOUT, store.runtime.logs(runtime_id, request).collect::<Vec<_>>()).await;
    let lines = lines.unwrap_or_default().into_iter().flatten();
    let mut text = String::new();
    for line in lines {
        text.push_str(&String::from_utf8_lossy(&line.line));
        // A secret may span the parts of a long line.
        text.extend((!line.partial).then_some(' '));
    }
    Redactor::for_project(&store.node.view(), &store.vault, &container.service.project)
        .redact(&mut text);
    text.trim_end().to_owned()
}
