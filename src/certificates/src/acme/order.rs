//! The order of a certificate for one host (RFC 8555, section 7.4).
//!
//! The caller begins an order, presents its challenge, and finishes it:
//!
//! ```no_run
//! # use fizz_certificates::acme::{Account, ChallengeKind, Order};
//! # use fizz_cluster::state::OrderError;
//! # use fizz_model::{HostName, WallTime};
//! # async fn order(account: &Account, host: &HostName, now: WallTime) -> Result<(), OrderError> {
//! let mut order = Order::begin(account, host, ChallengeKind::Dns, None, now).await?;
//! if let Some(challenge) = order.challenge().await? {
//!     println!("publish a TXT record with {}", challenge.dns_value);
//! }
//! let bundle = order.finish().await?;
//! # Ok(()) }
//! ```

use std::time::Duration;

use fizz_cluster::state::{OrderError, OrderProblem};
use fizz_model::{HostName, WallTime};
use instant_acme::{
    AuthorizationStatus, ChallengeType, Error, Identifier, NewOrder, OrderStatus, RetryPolicy,
};
use rcgen::KeyPair;
use zeroize::Zeroizing;

use super::{
    account::{Account, Session, certificate_id},
    problem::{from_problem, order_error},
};
use crate::{bundle::Bundle, issue::server_params};

/// How the authority is polled while it validates a challenge, and while it signs.
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.3).timeout(Duration::from_secs(120));

/// How the control of a host is proven.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChallengeKind {
    /// HTTP-01: by an answer on port 80.
    Http,
    /// TLS-ALPN-01: by a certificate on port 443.
    TlsAlpn,
    /// DNS-01: by a TXT record.
    Dns,
}

impl From<ChallengeKind> for ChallengeType {
    fn from(kind: ChallengeKind) -> Self {
        match kind {
            ChallengeKind::Http => Self::Http01,
            ChallengeKind::TlsAlpn => Self::TlsAlpn01,
            ChallengeKind::Dns => Self::Dns01,
        }
    }
}

/// What the authority expects. For HTTP-01 the thumbprint of the account is enough.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Challenge {
    /// For TLS-ALPN-01: the digest in the certificate.
    pub digest: [u8; 32],
    /// For DNS-01: the text of the record.
    pub dns_value: String,
}

/// An order that the authority has accepted.
pub struct Order {
    session: Session,
    order: instant_acme::Order,
    host: HostName,
    kind: ChallengeKind,
    started: WallTime,
}

impl Order {
    /// Places an order. `current` is the chain that it replaces: authorities do not count such renewals against their
    /// rate limits (RFC 9773, section 5).
    pub async fn begin(
        account: &Account,
        host: &HostName,
        kind: ChallengeKind,
        current: Option<&str>,
        now: WallTime,
    ) -> Result<Self, OrderError> {
        let session = account.connect().await.map_err(|error| order_error(&error, None, now))?;
        let identifiers = [Identifier::Dns(host.to_string())];
        let renewal = match current.and_then(certificate_id) {
            Some(id) => {
                session.account.new_order(&NewOrder::new(&identifiers).replaces(id)).await.ok()
            }
            None => None,
        };
        let order = match renewal {
            Some(order) => Ok(order),
            // The authority may not know the current certificate, or have seen it replaced.
            None => session.account.new_order(&NewOrder::new(&identifiers)).await,
        };
        let order = order
            .map_err(|error| order_error(&error, session.http.retry_after().as_deref(), now))?;
        Ok(Self { session, order, host: host.clone(), kind, started: now })
    }

    /// The challenge to present. `None`: the authorization is not pending, usually because an earlier one is still
    /// valid.
    pub async fn challenge(&mut self) -> Result<Option<Challenge>, OrderError> {
        let challenge = self.pending_challenge(false).await;
        challenge.map_err(|error| self.error(&error))
    }

    /// Has the authority check the challenge, and fetches the certificate, for a new key.
    pub async fn finish(mut self) -> Result<Bundle, OrderError> {
        let validated = match self.pending_challenge(true).await {
            Ok(_) => self.order.poll_ready(&POLLING).await,
            Err(error) => Err(error),
        };
        if !matches!(validated, Ok(OrderStatus::Ready)) {
            let error = validated.map_or_else(
                |error| self.error(&error),
                |_| OrderError::other("the order is invalid"),
            );
            return Err(self.challenge_error().await.unwrap_or(error));
        }
        let key = KeyPair::generate().map_err(OrderError::other)?;
        let request = server_params(&self.host).and_then(|params| params.serialize_request(&key));
        let request = request.map_err(OrderError::other)?;
        let chain = match self.order.finalize_csr(request.der()).await {
            Ok(()) => self.order.poll_certificate(&POLLING).await,
            Err(error) => Err(error),
        };
        let chain = chain.map_err(|error| self.error(&error))?;
        Bundle::join(&chain, &Zeroizing::new(key.serialize_pem())).map_err(OrderError::other)
    }

    /// The challenge of the order's one authorization, if that is pending. With `is_presented`, the authority is asked
    /// to check it.
    async fn pending_challenge(&mut self, is_presented: bool) -> Result<Option<Challenge>, Error> {
        let mut authorizations = self.order.authorizations();
        let mut authorization = authorizations.next().await.ok_or("an authorization")??;
        if authorization.status != AuthorizationStatus::Pending {
            return Ok(None);
        }
        let challenge = authorization.challenge(self.kind.into());
        let mut challenge = challenge.ok_or(Error::Unsupported("this kind of challenge"))?;
        let answer = challenge.key_authorization();
        if is_presented {
            challenge.set_ready().await?;
        }
        let digest = answer.digest().as_ref().try_into().map_err(|_| Error::Crypto)?;
        Ok(Some(Challenge { digest, dns_value: answer.dns_value() }))
    }

    /// Why the authority did not accept the challenge, if it says so.
    async fn challenge_error(&mut self) -> Option<OrderError> {
        let mut authorizations = self.order.authorizations();
        let mut authorization = authorizations.next().await?.ok()?;
        let challenges = &authorization.refresh().await.ok()?.challenges;
        let mut error =
            from_problem(challenges.iter().find_map(|challenge| challenge.error.as_ref())?);
        let is_about_proof =
            [OrderProblem::NoAddress, OrderProblem::WrongServer].contains(&error.problem);
        if self.kind == ChallengeKind::Dns && is_about_proof {
            error.problem = OrderProblem::DnsRecord;
        }
        Some(error)
    }

    fn error(&self, error: &Error) -> OrderError {
        order_error(error, self.session.http.retry_after().as_deref(), self.started)
    }
}
