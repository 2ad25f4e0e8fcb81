//! Opens the stored certificates that the HTTP proxy serves, and prepares its answers to ACME challenges.

use std::{collections::BTreeMap, sync::Arc};

use fizz_certificates::{self as certificates, Bundle, acme::Account};
use fizz_cluster::{
    secrets::VaultError,
    state::{CertificateId, SecretPath},
};
use fizz_model::{HostName, SecretVersion, WallTime};
use fizz_node::NodeView;
use fizz_proxy::{Certificate, Certificates};
use tracing::warn;

use crate::{shared_vault::SharedVault, tasks};

/// The certificates of this node's proxy.
pub(super) struct ServedCertificates {
    vault: Arc<SharedVault>,
    /// The inputs that `current` was made from. `None`: they could not be opened yet.
    inputs: Option<Inputs>,
    current: Certificates,
    /// The opened certificates by the versions of their secrets, as opening one takes a key exchange.
    opened: BTreeMap<SecretVersion, Certificate>,
}

/// What the certificates are made from.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Inputs {
    /// The secrets of the certificates, highest precedence first.
    certificates: Vec<(CertificateId, SecretVersion)>,
    account: Option<SecretVersion>,
    /// The digests of pending TLS-ALPN-01 challenges.
    challenges: Vec<(HostName, [u8; 32])>,
}

impl Inputs {
    fn of(view: &NodeView, now: WallTime) -> Self {
        let version =
            |path: &SecretPath| view.state.secrets().get(path).map(|sealed| sealed.version());
        let served = view.served_certificates(now).into_iter();
        let certificates = served
            .filter_map(|key| Some((key.clone(), version(&SecretPath::Certificate(key))?)))
            .collect();
        let account = version(&SecretPath::AcmeAccount);
        let records = view.state.certificates().iter();
        let challenges =
            records.filter_map(|(key, record)| Some((key.name.clone(), record.attempt?.tls_alpn?)));
        Self { certificates, account, challenges: challenges.collect() }
    }
}

impl ServedCertificates {
    pub(super) fn new(vault: Arc<SharedVault>) -> Self {
        let fallback = certificates::fallback_certificate().inspect_err(
            |error| warn!(%error, "TLS connections to hosts without a certificate will fail"),
        );
        let fallback = fallback.ok().map(|pem| Certificate { names: vec![], pem });
        let current = Certificates { fallback, ..Certificates::default() };
        Self { vault, inputs: None, current, opened: BTreeMap::new() }
    }

    /// The certificates of a view (a snapshot of this node's state). `None`: this node lacks a key to open them, and
    /// the proxy keeps those that it has.
    pub(super) async fn update(
        &mut self,
        view: &Arc<NodeView>,
        now: WallTime,
    ) -> Option<&Certificates> {
        let inputs = Inputs::of(view, now);
        if self.inputs.as_ref() != Some(&inputs) {
            let opener = Opener { view: Arc::clone(view), vault: Arc::clone(&self.vault) };
            let wanted = inputs.clone();
            let known = self.opened.clone();
            let (opened, certificates) =
                tasks::blocking(move || opener.open_all(&wanted, known)).await.ok()?.ok()?;
            self.current = Certificates { fallback: self.current.fallback.take(), ..certificates };
            self.inputs = Some(inputs);
            self.opened = opened;
        }
        Some(&self.current)
    }
}

/// Opens the secrets of a view.
struct Opener {
    view: Arc<NodeView>,
    vault: Arc<SharedVault>,
}

impl Opener {
    /// Opens the certificates that are not `known`. Fails only if the secrets are locked (`fizz secret lock`), or a
    /// cluster key is missing.
    fn open_all(
        &self,
        inputs: &Inputs,
        mut known: BTreeMap<SecretVersion, Certificate>,
    ) -> Result<(BTreeMap<SecretVersion, Certificate>, Certificates), VaultError> {
        let mut opened = BTreeMap::new();
        let mut all = Certificates::default();
        for (key, version) in &inputs.certificates {
            let certificate = match known.remove(version) {
                Some(certificate) => Some(certificate),
                None => self.open_certificate(key)?,
            };
            let Some(certificate) = certificate else { continue };
            all.certificates.push(certificate.clone());
            opened.insert(*version, certificate);
        }
        let account = self.open(&SecretPath::AcmeAccount, Account::from_json)?;
        all.account_thumbprint = account.map(|account| account.thumbprint);
        for (host, digest) in &inputs.challenges {
            match certificates::challenge_certificate(host, digest) {
                Ok(pem) => all.challenges.push(Certificate { names: vec![host.to_string()], pem }),
                Err(error) => warn!(%error, %host, "can't answer the CA's challenge"),
            }
        }
        Ok((opened, all))
    }

    fn open_certificate(&self, key: &CertificateId) -> Result<Option<Certificate>, VaultError> {
        let bundle = self.open(&SecretPath::Certificate(key.clone()), Bundle::from_bytes)?;
        Ok(bundle.map(|Bundle { pem, info, .. }| Certificate {
            names: info.names.iter().map(ToString::to_string).collect(),
            pem: pem.to_string(),
        }))
    }

    /// Opens and parses a secret. One that is damaged is left out, so that the others are served.
    fn open<T>(
        &self,
        path: &SecretPath,
        parse: impl Fn(&[u8]) -> Result<T, String>,
    ) -> Result<Option<T>, VaultError> {
        let parsed = match self.vault.open_stored(&self.view, path) {
            Err(error @ (VaultError::Locked | VaultError::UnknownKey(_))) => return Err(error),
            Err(error) => Err(error.to_string()),
            Ok(value) => value.map(|value| parse(&value)).transpose(),
        };
        Ok(parsed.unwrap_or_else(|error| {
            warn!(%error, ?path, "can't load a secret for the HTTP proxy");
            None
        }))
    }
}
