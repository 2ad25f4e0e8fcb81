//! X.509 certificates for the HTTP proxy: reads them, signs them, and orders them from ACME authorities.
//!
//! Which certificates are needed, and which node orders them, is decided in the module `node`.

pub mod acme;
mod bundle;
mod issue;

pub use bundle::{Bundle, BundleError};
pub use issue::{challenge_certificate, fallback_certificate, issue};
