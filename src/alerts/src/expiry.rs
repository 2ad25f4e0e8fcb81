//! The lifetimes of credentials, and when their end is a problem.

use fizz_model::{Millis, TokenId, WallTime};

/// For how long before and after its end a token is a problem.
const NOTICE_PERIOD: Millis = Millis::from_secs(7 * 86_400);

/// A credential with a shorter lifetime was made to end, and would be a problem for most of its life.
const LIFETIME_MIN: Millis = Millis::from_secs(15 * 86_400);

/// The lifetime of a credential that only the daemon can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The credential.
    pub credential: ExpiringCredential,
    /// When it was made.
    pub start: WallTime,
    /// When it ends.
    pub end: WallTime,
}

/// A credential of an [`Expiry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiringCredential {
    /// A join token that can still be used.
    JoinToken(TokenId),
    /// The file `api.certificate` of this node.
    ApiCertificate,
}

impl Expiry {
    /// Whether the status reports it.
    #[must_use]
    pub fn is_problem(&self, now: WallTime) -> bool {
        let is_in_use = self.credential == ExpiringCredential::ApiCertificate;
        is_near_its_end(self.start, self.end, now) || (is_in_use && self.end <= now)
    }
}

pub(crate) fn is_near_its_end(start: WallTime, end: WallTime, now: WallTime) -> bool {
    start + LIFETIME_MIN <= end && end <= now + NOTICE_PERIOD && now < end + NOTICE_PERIOD
}
