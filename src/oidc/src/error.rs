//! Why a provider can't be used, or a person can't sign in.

use fizz_model::EmailAddress;

/// The longest text of a provider that an error quotes.
const QUOTE_CHARS_MAX: usize = 300;

/// A failure. Its text is shown to visitors, and contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Fizz's own settings are invalid.
    #[error("{0}")]
    Settings(String),
    /// The provider is down, or its certificate is not trusted.
    #[error("can't reach the identity provider at {url}: {why}")]
    Unreachable {
        /// The URL, without its query.
        url: String,
        /// The cause.
        why: String,
    },
    /// The provider does not follow the protocol.
    #[error("the identity provider has sent an invalid response: {0}")]
    InvalidResponse(String),
    /// The provider's configuration names this issuer instead of the expected one.
    #[error(
        "the identity provider calls itself `{0}`, which is not the issuer that Fizz was given"
    )]
    OtherIssuer(String),
    /// The browser has returned with the state of another attempt.
    #[error("this sign-in was started in another browser, or before the provider was changed")]
    ForeignState,
    /// The provider gave no tokens for the code.
    #[error("the identity provider has refused to complete the sign-in: {0}")]
    Refused(String),
    /// None of the provider's keys has signed the ID token.
    #[error("the ID token is not signed with a key that the identity provider publishes: {0}")]
    UnknownKey(String),
    /// The ID token, which is new, has expired or is from another time.
    #[error("the clocks of this node and of the identity provider disagree: {0}")]
    Clock(String),
    /// The ID token is for another client or attempt, or from another issuer.
    #[error("the ID token is not valid for this sign-in: {0}")]
    InvalidToken(String),
    /// The claims have no usable address.
    #[error("the identity provider has sent no valid email address for your account")]
    NoAddress,
    /// The provider does not vouch for the address.
    #[error("the identity provider has not verified the address {0}")]
    Unverified(EmailAddress),
}

impl Error {
    /// What to do.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Settings(_) => {
                "an administrator can correct that with `fizz console provider add`"
            }
            Self::Unreachable { .. } => {
                "check that the provider is running and that the nodes can reach it; if it has its own CA, give that to \
                 `fizz console provider add --root`; codes and access tokens work without the provider"
            }
            Self::InvalidResponse(_) => {
                "check that the issuer is the URL of an OpenID Connect provider, and read the provider's log"
            }
            Self::OtherIssuer(_) => {
                "give that issuer to `fizz console provider add`; for Microsoft Entra, it has the id of your tenant"
            }
            Self::ForeignState => "sign in again",
            Self::Refused(_) => {
                "sign in again; if that fails too, an administrator must check the client id and the client secret"
            }
            Self::UnknownKey(_) => {
                "sign in again; if that fails too, an administrator must check the provider's signing key, which must \
                 be RSA, ECDSA or Ed25519"
            }
            Self::Clock(_) => {
                "an administrator must correct the clock of the node or of the provider"
            }
            Self::InvalidToken(_) => {
                "sign in again; if that fails too, an administrator must check the client's settings at the provider"
            }
            Self::NoAddress => {
                "add an address to your account, or ask an administrator to let the provider send the claim `email`"
            }
            Self::Unverified(_) => {
                "verify the address at the provider, which must send the claim `email_verified`, or `xms_edov` for \
                 Microsoft Entra"
            }
        }
    }
}

/// A provider's text as one short line.
pub(crate) fn quote(text: impl ToString) -> String {
    let text = text.to_string().replace(char::is_control, " ");
    text.chars().take(QUOTE_CHARS_MAX).collect()
}
