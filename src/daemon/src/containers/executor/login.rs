//! Selects the credentials for image pulls. This node's Docker credential helper (`docker-credential-*`) for the
//! registry is asked first, if one is configured. The fallback is the *deployed* credentials, which `fizz up` stored in
//! the cluster.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::SecretPath;
use fizz_io::credential_helper;
use fizz_model::{WallTime, registry};
use fizz_node::Failure;
use fizz_runtime::{Credentials, RuntimeError};
use fizz_wire::{Expiry, RegistryCredentials};
use tracing::warn;

use super::failure::{permanent_failure, secret_failure};
use crate::{node_handle::NodeHandle, services::Services, shared_vault::SharedVault};

/// Credentials for a registry.
pub(super) struct Login {
    credentials: RegistryCredentials,
    /// Whether they were deployed with `fizz up`. Such credentials are not renewed.
    is_deployed: bool,
}

/// Finds the credentials for registries.
pub(crate) struct Logins {
    credential_helpers: BTreeMap<String, String>,
    node: NodeHandle,
    vault: Arc<SharedVault>,
}

impl Logins {
    pub(crate) fn new(services: &Services) -> Self {
        Self {
            credential_helpers: services.config.runtime.credential_helpers.clone(),
            node: services.node.clone(),
            vault: Arc::clone(&services.vault),
        }
    }

    /// The credentials for an image's registry, if there are any that this node can read.
    pub(crate) async fn credentials(&self, image: &str) -> Option<Credentials> {
        Some(self.login(image).await.ok()??.credentials())
    }

    /// The credentials for an image's registry, if there are any.
    pub(super) async fn login(&self, image: &str) -> Result<Option<Login>, Failure> {
        let registry = registry::domain(image);
        let Some(helper) = find_helper(&self.credential_helpers, registry) else {
            return self.deployed_login(image);
        };
        match credential_helper::get(helper, registry::login_key(registry)).await {
            Ok(Some(login)) => {
                let [username, password, identity_token] = login.into_parts();
                let registry = registry.to_owned();
                let credentials =
                    RegistryCredentials { registry, username, password, identity_token };
                return Ok(Some(Login { credentials, is_deployed: false }));
            }
            Ok(None) => {}
            Err(reason) => {
                warn!(
                    registry,
                    reason, "this node's credential helper failed; using the deployed login"
                );
            }
        }
        self.deployed_login(image)
    }

    /// The deployed credentials. They are stored as an encrypted JSON document of the API's type.
    fn deployed_login(&self, image: &str) -> Result<Option<Login>, Failure> {
        let path = SecretPath::Registry(registry::domain(image).to_owned());
        let view = self.node.views.borrow().clone();
        let Some(sealed) = view.state.secrets().get(&path) else { return Ok(None) };
        let opened = view
            .unwrap_secret(sealed)
            .and_then(|sealed| self.vault.open(&path, &sealed))
            .map_err(|error| secret_failure(&format!("credentials for {image}"), &error))?;
        let credentials = serde_json::from_slice(&opened).map_err(|_| {
            permanent_failure(format!("can't read the stored credentials for {image}"))
        })?;
        Ok(Some(Login { credentials, is_deployed: true }))
    }
}

/// The configured credential helper for a registry, which may be configured under any of the registry's names.
fn find_helper<'a>(helpers: &'a BTreeMap<String, String>, registry: &str) -> Option<&'a str> {
    let mut helpers = helpers.iter();
    helpers
        .find(|(name, _)| registry::canonical_domain(name) == registry)
        .map(|(_, helper)| helper.as_str())
}

impl Login {
    /// The credentials in the runtime's type.
    pub(super) fn credentials(&self) -> Credentials {
        let RegistryCredentials { registry, username, password, identity_token } =
            self.credentials.clone();
        Credentials { registry, username, password, identity_token }
    }

    /// A hint to add to a registry's refusal, if the deployed credentials have expired or may have.
    pub(super) fn expiry_hint(&self, error: &RuntimeError, now: WallTime) -> Option<String> {
        if !self.is_deployed || !matches!(error, RuntimeError::Unauthorized { .. }) {
            return None;
        }
        let expiry = match self.credentials.expiry()? {
            Expiry::At(time) if time <= now => "has expired".to_owned(),
            Expiry::At(_) => return None,
            Expiry::After(lifetime) => format!("is valid for only {} h", lifetime.0 / 3_600_000),
        };
        Some(format!(
            "the deployed login {expiry}; log in and run `fizz up` again, or set `runtime.credential_helpers` on this \
             node"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_helper_is_found_by_all_names_of_its_registry() {
        for name in ["docker.io", "index.docker.io", "https://index.docker.io/v1/"] {
            let helpers = [(name.to_owned(), "pass".to_owned())].into();
            assert_eq!(find_helper(&helpers, registry::domain("redis")), Some("pass"), "{name}");
            assert_eq!(find_helper(&helpers, registry::domain("r.example/redis")), None);
        }
    }

    #[test]
    fn a_refusal_mentions_an_expired_login() {
        let login = |username: &str, is_deployed| {
            let credentials = RegistryCredentials {
                registry: "r.example".to_owned(),
                username: username.to_owned(),
                password: "x".to_owned(),
                identity_token: String::new(),
            };
            Login { credentials, is_deployed }
        };
        let unauthorized = RuntimeError::Unauthorized {
            registry: "r.example".to_owned(),
            image: "r.example/a".to_owned(),
            why: "denied".to_owned(),
        };
        let hint = login("AWS", true).expiry_hint(&unauthorized, WallTime(0)).unwrap();
        assert!(hint.starts_with("the deployed login is valid for only 12 h"), "{hint}");
        assert_eq!(login("me", true).expiry_hint(&unauthorized, WallTime(0)), None);
        assert_eq!(login("AWS", false).expiry_hint(&unauthorized, WallTime(0)), None);
        let missing = RuntimeError::NotFound { kind: "image", name: "r.example/a".to_owned() };
        assert_eq!(login("AWS", true).expiry_hint(&missing, WallTime(0)), None);
    }
}
