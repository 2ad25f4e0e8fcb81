//! Carries out one order of a certificate: claims it, answers the authority's challenge, and records the result.
//!
//! A *claim* is a lease on the order, stored in the certificate's record. A node *hands over* its claim if the job for
//! DNS records can run only on another node.

use std::{sync::Arc, time::Duration};

use fizz_certificates::{
    self as certificates, Bundle,
    acme::{Account, ChallengeKind, Order},
};
use fizz_cluster::state::{CertificateId, OrderAttempt, OrderError, OrderProblem, SecretPath};
use fizz_model::{HostName, Millis, NodeId};
use fizz_node::{CertificateRequest, Issuer, ORDER_TIME_MAX, dns::provider_of};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::{
    dns_challenge::{DnsRecord, Publisher},
    store::CertificateStore,
    wildcards::Wildcards,
};
use crate::job_run::JobError;

/// How long an order may take. It ends well before its claim does.
const ORDER_TIMEOUT: Duration = Duration::from_millis(ORDER_TIME_MAX.0 - 30_000);

/// The pause after this node's state machine has refused a write, as it does while its disk is full or its secrets are
/// locked (`fizz secret lock`).
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);

/// The numbers of failures after which the next order follows within an hour of the first. These orders use one challenge
/// only, as Let's Encrypt allows five failed challenges for a name in an hour.
const QUICK_RETRIES: [u32; 2] = [1, 2];

/// The problems that another kind of challenge would meet, too.
const AUTHORITY_PROBLEMS: [OrderProblem; 3] =
    [OrderProblem::RateLimited, OrderProblem::NameRefused, OrderProblem::AuthorityUnreachable];

/// Why an order ended without a certificate.
enum Abort {
    Failed(OrderError),
    /// The job for DNS records can run only on this other node.
    Elsewhere(NodeId),
}

impl From<OrderError> for Abort {
    fn from(error: OrderError) -> Self {
        Self::Failed(error)
    }
}

/// An order in progress.
struct OrderJob {
    store: Arc<CertificateStore>,
    key: CertificateId,
    /// The DNS record that must be removed afterwards.
    dns_record: Option<DnsRecord>,
}

/// Claims the order of a host's certificate, and carries it out unless another node's claim wins.
pub(super) async fn run(store: Arc<CertificateStore>, host: HostName, issuer: Issuer) {
    let mut job = OrderJob { store, key: CertificateId::managed(&host), dns_record: None };
    let was_handed_over = job.own_attempt().is_some();
    if let Err(error) = job.store.request(CertificateRequest::Claim(host.clone())).await {
        debug!(%error, %host, "can't claim a certificate order");
        return sleep(REFUSAL_PAUSE).await;
    }
    if !job.confirm().await {
        return;
    }
    let directory = job.directory();
    let timed_out =
        |_| OrderError::other(format!("timed out after {} s", ORDER_TIMEOUT.as_secs())).into();
    let result = timeout(ORDER_TIMEOUT, job.obtain(&issuer)).await.map_err(timed_out).flatten();
    let request = match result
        .and_then(|bundle| Ok(job.issued(bundle, job.directory() != directory)?))
    {
        Ok(request) => request,
        Err(Abort::Elsewhere(node)) if !was_handed_over => CertificateRequest::HandOver(host, node),
        Err(Abort::Elsewhere(node)) => {
            let why = format!("the job can run only on {}", job.store.node.view().name_of(node));
            CertificateRequest::Failed(host, OrderError::new(OrderProblem::DnsRecord, why))
        }
        Err(Abort::Failed(error)) => CertificateRequest::Failed(host, error),
    };
    job.record(request).await;
    if let Some(record) = &job.dns_record {
        record.clean_up(&job.store).await;
    }
}

impl OrderJob {
    /// The claim in the certificate's record, if it is this node's.
    fn own_attempt(&self) -> Option<OrderAttempt> {
        let view = self.store.node.view();
        view.state.certificates().get(&self.key)?.attempt.filter(|attempt| attempt.node == view.me)
    }

    /// The URL of the ACME directory of the account's authority.
    fn directory(&self) -> Option<String> {
        self.store.stored_account().ok().flatten().map(|account| account.directory)
    }

    /// Waits until the proxies of all nodes know of this node's claim, and so can answer its challenge. Returns whether
    /// this node still has the claim. If several nodes claim at once, the same claim wins on all nodes.
    async fn confirm(&self) -> bool {
        let Some(attempt) = self.own_attempt() else { return false };
        self.store.peers.confirm_order(&self.key.name, attempt).await;
        self.own_attempt().is_some()
    }

    async fn obtain(&mut self, issuer: &Issuer) -> Result<Bundle, Abort> {
        let host = self.key.name.clone();
        let dns_job = match issuer {
            Issuer::Acme { dns_hook } => dns_hook,
            Issuer::Authority(key) => {
                let authority = self.store.stored_bundle(key).map_err(OrderError::other)?;
                let authority = authority.ok_or_else(|| OrderError::other("the CA was removed"))?;
                let issued = certificates::issue(&authority, &host, self.store.clock.now().wall);
                return Ok(issued.map_err(OrderError::other)?);
            }
        };
        let account = self.store.stored_account().map_err(OrderError::other)?;
        let account = account.ok_or_else(|| OrderError::other("the account was removed"))?;
        if account.has_public_authority() && !host.is_public() {
            return Err(
                OrderError::new(OrderProblem::NameRefused, "it is not a public DNS name").into()
            );
        }
        match dns_job {
            Some(job) => self.prove_by_dns(&account, Publisher::Job(job)).await,
            None if self.uses_provider() => self.prove_in_zone(&account).await,
            None => Ok(self.prove_by_proxy(&account).await?),
        }
    }

    /// Whether a DNS provider answers this order's challenge. The authority may not see the provider's zone, so after
    /// a failure it alternates with the proxy, which can't answer for a wildcard.
    fn uses_provider(&self) -> bool {
        let view = self.store.node.view();
        let host = &self.key.name;
        let failure = view.state.certificates().get(&self.key).and_then(|it| it.failure.as_ref());
        provider_of(&view.state, host).is_some()
            && (host.wildcard_domain().is_some() || failure.is_none_or(|it| it.count % 2 == 0))
    }

    async fn begin(&self, account: &Account, kind: ChallengeKind) -> Result<Order, OrderError> {
        let current = self.store.stored_bundle(&self.key).ok().flatten();
        let chain = current.as_ref().map(|bundle| bundle.pem.as_str());
        Order::begin(account, &self.key.name, kind, chain, self.store.clock.now().wall).await
    }

    /// Whether this order may try another kind of challenge after one has failed.
    fn may_fall_back(&self) -> bool {
        let view = self.store.node.view();
        let failure =
            view.state.certificates().get(&self.key).and_then(|record| record.failure.as_ref());
        failure.is_none_or(|failure| !QUICK_RETRIES.contains(&failure.count))
    }

    /// Orders with DNS-01 through a provider. If its record would keep the host from resolving, tries the proxy first.
    async fn prove_in_zone(&mut self, account: &Account) -> Result<Bundle, Abort> {
        let host = &self.key.name;
        let wildcards = Wildcards::read(&self.store, host).await;
        let wildcards = wildcards.map_err(|why| OrderError::new(OrderProblem::DnsRecord, why))?;
        if wildcards.hides_host && host.wildcard_domain().is_none() && self.may_fall_back() {
            match self.prove_by_proxy(account).await {
                Err(error) if !AUTHORITY_PROBLEMS.contains(&error.problem) => {
                    debug!(%error, %host, "the CA does not reach the proxy; trying DNS-01");
                }
                result => return Ok(result?),
            }
        }
        self.prove_by_dns(account, Publisher::Provider(wildcards)).await
    }

    /// Orders with HTTP-01. If port 80 does not lead to a proxy, orders again with TLS-ALPN-01.
    async fn prove_by_proxy(&self, account: &Account) -> Result<Bundle, OrderError> {
        let may_fall_back = self.may_fall_back();
        let by_http = match self.begin(account, ChallengeKind::Http).await?.finish().await {
            Err(error)
                if may_fall_back
                    && [OrderProblem::PortClosed, OrderProblem::WrongServer]
                        .contains(&error.problem) =>
            {
                error
            }
            result => return result,
        };
        let mut order = self.begin(account, ChallengeKind::TlsAlpn).await?;
        if let Some(challenge) = order.challenge().await.map_err(|_| by_http.clone())? {
            let request =
                CertificateRequest::PresentChallenge(self.key.name.clone(), challenge.digest);
            self.store.request(request).await.map_err(OrderError::other)?;
            self.confirm().await;
        }
        // TLS-ALPN-01 always fails behind a load balancer that terminates TLS, so its error is only a detail.
        order.finish().await.map_err(|by_tls| {
            if by_tls.problem == OrderProblem::RateLimited {
                return by_tls;
            }
            OrderError {
                detail: format!("{by_http}; TLS-ALPN-01 also failed: {by_tls}"),
                ..by_http
            }
        })
    }

    async fn prove_by_dns(
        &mut self,
        account: &Account,
        publisher: Publisher<'_>,
    ) -> Result<Bundle, Abort> {
        let mut order = self.begin(account, ChallengeKind::Dns).await?;
        if let Some(challenge) = order.challenge().await? {
            let record =
                DnsRecord::new(&self.store, publisher, &self.key.name, challenge.dns_value).await;
            let record = self.dns_record.insert(record);
            match record.present(&self.store).await {
                Ok(()) => {}
                Err(JobError::Elsewhere(node)) => {
                    self.dns_record = None;
                    return Err(Abort::Elsewhere(node));
                }
                Err(JobError::Failed(why)) => {
                    return Err(OrderError::new(OrderProblem::DnsRecord, why).into());
                }
            }
        }
        Ok(order.finish().await?)
    }

    /// The request that stores a new certificate, sealed (encrypted). It `is_outdated` if the user has chosen another
    /// authority meanwhile.
    fn issued(&self, bundle: Bundle, is_outdated: bool) -> Result<CertificateRequest, OrderError> {
        let path = SecretPath::Certificate(self.key.clone());
        let sealed =
            self.store.vault.seal(&path, bundle.pem.as_bytes()).map_err(OrderError::other)?;
        let mut info = bundle.info;
        // If this node's clock is far ahead, a new certificate must not be due at once, again and again.
        let lifetime = Millis(info.not_after.0.saturating_sub(info.not_before.0));
        let now = self.store.clock.now().wall;
        info.renew_at =
            if is_outdated { now } else { info.renew_at.max(now + Millis(lifetime.0 / 3)) };
        Ok(CertificateRequest::Issued(self.key.name.clone(), info, sealed))
    }

    /// Records the result. Retries as long as this node has the claim, because another order would count against the
    /// authority's rate limits.
    async fn record(&self, request: CertificateRequest) {
        while let Err(error) = self.store.request(request.clone()).await {
            if self.own_attempt().is_none() {
                return;
            }
            warn!(%error, host = %self.key.name, "can't store the result of an order; retrying");
            sleep(REFUSAL_PAUSE).await;
        }
    }
}
