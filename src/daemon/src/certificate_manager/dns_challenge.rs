//! Publishes the TXT record of a DNS-01 challenge (RFC 8555, section 8.4), at a DNS provider or with a user's job.
//!
//! A job runs as with `fizz run JOB present NAME VALUE`, and afterwards with `cleanup`. These are the arguments of
//! the `exec` provider of the ACME client lego, so that its scripts work unchanged.

use std::{path::Path, time::Duration};

use fizz_certificates::acme::{ChallengeDns, Propagation};
use fizz_model::{DnsProviderKind, HostName, ServiceKey};
use fizz_network::dns::read_resolvers;
use fizz_node::dns::provider_of;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{
    store::CertificateStore,
    wildcards::{Wildcards, challenge_name},
};
use crate::{
    dns_records::set_challenge,
    job_run::{JobError, JobRun, RUN_TIMEOUT},
    mesh::RESOLV_CONF,
};

/// The verb that publishes a record.
const PRESENT: &str = "present";

/// The time that a record gets to reach the name servers that this node cannot ask.
const SETTLING_TIME: Duration = Duration::from_secs(30);

/// The time that Route 53 documents for this. Its `GetChange` would tell exactly, but needs another permission.
const ROUTE53_SETTLING_TIME: Duration = Duration::from_secs(60);

/// Who publishes the record of a challenge.
#[derive(Clone, Copy)]
pub(super) enum Publisher<'a> {
    Job(&'a ServiceKey),
    Provider(Wildcards),
}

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
    /// The record for a host. As with lego, it belongs at the target if `_acme-challenge.HOST` is an alias. A provider
    /// overrides the alias of a wildcard instead, unless that would hide the host and it can write to the target.
    pub(super) async fn new(
        store: &CertificateStore,
        publisher: Publisher<'_>,
        host: &HostName,
        value: String,
    ) -> Self {
        let dns = ChallengeDns::new(read_resolvers(Path::new(RESOLV_CONF)).unwrap_or_default());
        let own_name = format!("{}.", challenge_name(host));
        let target = dns.follow_aliases(&own_name).await;
        let wildcards = match publisher {
            Publisher::Job(job) => {
                return Self { job: Some(job.clone()), name: target, value, dns };
            }
            Publisher::Provider(wildcards) => wildcards,
        };
        let prefers_target = wildcards.hides_host && provider_kind(store, &target).is_some();
        let overrides_alias = wildcards.is_alias_from_wildcard && !prefers_target;
        if wildcards.hides_host && (overrides_alias || target == own_name) {
            warn!(%host, "the host does not resolve during its DNS challenge; give it a DNS record of its own");
        }
        Self { job: None, name: if overrides_alias { own_name } else { target }, value, dns }
    }

    /// Publishes the record, and waits until its name servers have it. Both together may take as long as one run.
    pub(super) async fn present(&self, store: &CertificateStore) -> Result<(), JobError> {
        let started = Instant::now();
        self.run(store, PRESENT).await?;
        let provider = if self.job.is_some() { None } else { provider_kind(store, &self.name) };
        self.wait_until_visible(provider, RUN_TIMEOUT.saturating_sub(started.elapsed())).await;
        Ok(())
    }

    /// Waits until the authority is likely to find the record, from whichever region it asks.
    async fn wait_until_visible(&self, provider: Option<DnsProviderKind>, limit: Duration) {
        let published = Instant::now();
        let propagation = self.dns.wait_for_propagation(&self.name, &self.value, limit).await;
        if propagation == Propagation::Incomplete {
            warn!(
                record = self.name,
                "not all name servers have a challenge's DNS record; asking the CA anyway"
            );
        }
        if let Some(provider) = provider {
            sleep_until(published + settling_time(provider, propagation).min(limit)).await;
        }
    }

    /// Removes the record.
    pub(super) async fn clean_up(&self, store: &CertificateStore) {
        if let Err(error) = self.run(store, "cleanup").await {
            warn!(%error, record = self.name, "can't remove a challenge's DNS record");
        }
    }

    async fn run(&self, store: &CertificateStore, verb: &str) -> Result<(), JobError> {
        let set_command = |definition: &mut Map<String, Value>| {
            definition.insert("command".to_owned(), json!([verb, self.name, self.value]));
        };
        let CertificateStore { node, runtime, vault, .. } = store;
        let Some(job) = &self.job else {
            let changed =
                set_challenge(&node.view(), vault, (&self.name, &self.value), verb == PRESENT)
                    .await;
            return changed.map_err(JobError::Failed);
        };
        let job_run = JobRun { job, node, runtime: &**runtime, vault };
        job_run.run(set_command, &CancellationToken::new()).await
    }
}

/// The provider of the zone that contains a name.
fn provider_kind(store: &CertificateStore, name: &str) -> Option<DnsProviderKind> {
    let name: HostName = name.parse().ok()?;
    let view = store.node.view();
    provider_of(&view.state, &name).map(|(_, provider)| provider.kind)
}

/// The least time between the write of a record and the authority's check. The hosted providers use anycast, so this node
/// reaches only their nearest servers.
fn settling_time(provider: DnsProviderKind, propagation: Propagation) -> Duration {
    match provider {
        DnsProviderKind::Rfc2136 if propagation == Propagation::Confirmed => Duration::ZERO,
        DnsProviderKind::Rfc2136 | DnsProviderKind::Cloudflare | DnsProviderKind::Hetzner => {
            SETTLING_TIME
        }
        DnsProviderKind::Route53 => ROUTE53_SETTLING_TIME,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_record_gets_time_to_settle_if_no_name_server_can_be_asked() {
        let record = DnsRecord {
            job: None,
            name: "_acme-challenge.z.test.".to_owned(),
            value: "proof".to_owned(),
            dns: ChallengeDns::new(vec![]),
        };
        for (provider, limit, expected_secs) in [
            (DnsProviderKind::Rfc2136, RUN_TIMEOUT, 30),
            (DnsProviderKind::Route53, RUN_TIMEOUT, 60),
            (DnsProviderKind::Route53, Duration::from_secs(40), 40),
        ] {
            let started = Instant::now();
            record.wait_until_visible(Some(provider), limit).await;
            assert_eq!(started.elapsed().as_secs(), expected_secs, "{provider}");
        }
    }

    #[test]
    fn the_nearest_servers_of_a_hosted_provider_do_not_end_the_wait() {
        for provider in DnsProviderKind::ALL {
            let is_at_once = settling_time(provider, Propagation::Confirmed).is_zero();
            assert_eq!(is_at_once, provider == DnsProviderKind::Rfc2136, "{provider}");
        }
    }
}
