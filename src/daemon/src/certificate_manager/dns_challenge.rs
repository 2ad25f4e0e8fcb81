//! Publishes the TXT record of a DNS-01 challenge (RFC 8555, section 8.4), at a DNS provider or with a user's job.
//!
//! A job runs as with `fizz run JOB present NAME VALUE`, and afterwards with `cleanup`. These are the arguments of
//! the `exec` provider of the ACME client lego, so that its scripts work unchanged.

use std::path::Path;

use fizz_certificates::acme::ChallengeDns;
use fizz_model::{HostName, ServiceKey};
use fizz_network::dns::read_resolvers;
use serde_json::{Map, Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::store::CertificateStore;
use crate::{
    dns_records::set_challenge,
    hook::{Hook, HookError, RUN_TIMEOUT},
    mesh::RESOLV_CONF,
};

/// The verb that publishes a record.
const PRESENT: &str = "present";

/// The TXT record of a challenge.
pub(super) struct DnsRecord {
    /// The job that manages it. Without one, it is in the zone of a provider.
    job: Option<ServiceKey>,
    /// The record's name, with a final dot.
    name: String,
    value: String,
    dns: ChallengeDns,
}

impl DnsRecord {
    /// The record for a host. As with lego, it belongs at the target if `_acme-challenge.HOST` is an alias.
    pub(super) async fn new(job: Option<&ServiceKey>, host: &HostName, value: String) -> Self {
        let dns = ChallengeDns::new(read_resolvers(Path::new(RESOLV_CONF)).unwrap_or_default());
        let name = format!("_acme-challenge.{}.", host.wildcard_domain().unwrap_or(host.as_str()));
        Self { job: job.cloned(), name: dns.follow_aliases(&name).await, value, dns }
    }

    /// Publishes the record, and waits until its name servers have it. Both together may take as long as one run.
    pub(super) async fn present(&self, store: &CertificateStore) -> Result<(), HookError> {
        let started = Instant::now();
        self.run(store, PRESENT).await?;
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
        let set_command = |definition: &mut Map<String, Value>| {
            definition.insert("command".to_owned(), json!([verb, self.name, self.value]));
        };
        let CertificateStore { node, runtime, vault, .. } = store;
        let Some(job) = &self.job else {
            let changed =
                set_challenge(&node.view(), vault, (&self.name, &self.value), verb == PRESENT)
                    .await;
            return changed.map_err(HookError::Failed);
        };
        let hook = Hook { job, node, runtime: &**runtime, vault };
        hook.run(set_command, &CancellationToken::new()).await
    }
}
