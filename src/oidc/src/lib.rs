//! A relying party of OpenID Connect Core 1.0, with the authorization code flow and PKCE (RFC 7636), on the crate
//! `openidconnect`. `docs/protocol/single-sign-on.md` has the steps of a sign-in.
//!
//! Nothing is kept between two requests. An [`Attempt`] is derived from the browser's secret, so any node can finish what
//! another has started. The provider's settings and keys are read for each sign-in, so a new key works at once.

mod attempt;
mod claims;
mod error;
mod http_client;
mod id_token;
mod provider;

pub use attempt::Attempt;
pub use error::Error;
pub use provider::{Callback, Provider, issuer_host};
