//! A certificate chain with its private key, in PEM (RFC 7468), and the facts that are read from it (RFC 5280).

use std::net::Ipv4Addr;

use fizz_cluster::state::CertificateInfo;
use fizz_model::{HostName, WallTime};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, time::ASN1Time};
use zeroize::Zeroizing;

/// The most hosts of a certificate that are used. Public authorities allow 100.
const NAMES_MAX: usize = 1000;

/// A certificate chain with its private key.
pub struct Bundle {
    /// The chain, with the subject's own certificate first, and the key.
    pub pem: Zeroizing<String>,
    /// The facts of the first certificate. It is to be renewed after two thirds of its lifetime.
    pub info: CertificateInfo,
    /// Whether the first certificate may sign others.
    pub is_authority: bool,
}

/// Why a text is no certificate with its key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BundleError {
    /// There is no certificate.
    #[error(
        "no PEM certificate found (it starts with `-----BEGIN CERTIFICATE-----`); convert DER or PKCS #12 with `openssl`"
    )]
    NoCertificate,
    /// There is no key, or it has a passphrase.
    #[error(
        "no unencrypted PEM private key found; convert or decrypt the key with `openssl pkey -in FILE`"
    )]
    NoKey,
    /// The certificate cannot be decoded.
    #[error("the certificate is damaged: {0}")]
    Damaged(String),
}

impl Bundle {
    /// Reads a chain and its key. Whether the two belong together is not checked.
    pub fn parse(pem: Zeroizing<String>) -> Result<Self, BundleError> {
        let der = first_certificate(&pem)?;
        PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| BundleError::NoKey)?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der)
            .map_err(|error| BundleError::Damaged(error.to_string()))?;
        let validity = certificate.validity();
        let not_before = wall_time(validity.not_before);
        let not_after = wall_time(validity.not_after);
        let info = CertificateInfo {
            names: host_names(&certificate),
            issuer: issuer_name(&certificate),
            not_before,
            not_after,
            renew_at: WallTime(not_after.0 - not_after.0.saturating_sub(not_before.0) / 3),
        };
        Ok(Self { pem, info, is_authority: certificate.is_ca() })
    }

    /// Reads a stored bundle.
    pub fn from_bytes(pem: &[u8]) -> Result<Self, String> {
        Self::parse(Zeroizing::new(String::from_utf8_lossy(pem).into_owned()))
            .map_err(|error| error.to_string())
    }

    /// Joins a chain and its key, and reads them.
    pub fn join(chain: &str, key: &str) -> Result<Self, BundleError> {
        Self::parse(Zeroizing::new([chain.trim_end(), "\n", key].concat()))
    }
}

/// The subject's own certificate in a chain.
pub(super) fn first_certificate(pem: &str) -> Result<CertificateDer<'static>, BundleError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|_| BundleError::NoCertificate)
}

/// The hosts in a certificate's `subjectAltName`. Clients ignore its common name (RFC 9525, section 2).
fn host_names(certificate: &X509Certificate<'_>) -> Vec<HostName> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    names.filter_map(host_name).take(NAMES_MAX).collect()
}

fn host_name(name: &GeneralName<'_>) -> Option<HostName> {
    if let GeneralName::DNSName(text) = name {
        return text.parse().ok();
    }
    let GeneralName::IPAddress(bytes) = name else { return None };
    Ipv4Addr::from(<[u8; 4]>::try_from(*bytes).ok()?).to_string().parse().ok()
}

/// The organisation and the common name of a certificate's issuer: `Let's Encrypt R11`.
fn issuer_name(certificate: &X509Certificate<'_>) -> String {
    let issuer = certificate.issuer();
    let parts = issuer.iter_organization().take(1).chain(issuer.iter_common_name().take(1));
    let parts: Vec<&str> = parts.filter_map(|part| part.as_str().ok()).collect();
    parts.join(" ").chars().filter(|c| !c.is_control()).take(128).collect()
}

fn wall_time(time: ASN1Time) -> WallTime {
    WallTime(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1000))
}
