//! The user's registry credentials, from the configuration files and credential helpers of Docker and Podman.

pub(super) mod source;

use std::{collections::BTreeSet, io};

use base64::{Engine, engine::general_purpose::STANDARD};
use fizz_io::credential_helper;
use fizz_model::{
    Millis,
    registry::{self, canonical_domain, login_key},
};
use fizz_wire::{Expiry, RegistryCredentials};
use futures_util::future::BoxFuture;

use self::source::{Auth, Config, Source, sources};
use crate::{
    api::Client,
    error::Error,
    time::{human_duration, now},
};

/// Credentials, and warnings about those that are not available.
type Collected = (Vec<RegistryCredentials>, Vec<String>);

/// The configurations with registry logins, in order of precedence.
#[derive(Default)]
struct Logins {
    configs: Vec<(Source, Config)>,
    /// A warning for each source or registry whose credentials are not available.
    warnings: Vec<String>,
}

/// The credentials for the registries of these images, and warnings about credentials that are not available.
pub async fn collect(images: &[&str]) -> Result<(Vec<RegistryCredentials>, Vec<String>), Error> {
    collect_boxed(images).await
}

#[inline(never)]
fn collect_boxed<'a>(images: &'a [&'a str]) -> BoxFuture<'a, Result<Collected, Error>> {
    Box::pin(async move {
        let registries = images.iter().map(|image| registry::domain(image).to_owned()).collect();
        Ok(Logins::read()?.find_credentials(registries).await)
    })
}

/// The credentials for every registry that the user has logged in to. A build needs all of them, as only the builder
/// finds out where the base images come from.
pub(crate) async fn collect_all() -> Result<(Vec<RegistryCredentials>, Vec<String>), Error> {
    let mut logins = Logins::read()?;
    let registries = logins.registries().await;
    Ok(logins.find_credentials(registries).await)
}

impl Logins {
    /// Reads all sources.
    fn read() -> Result<Self, Error> {
        #[cfg(unix)]
        let user_id = nix::unistd::getuid().as_raw();
        #[cfg(not(unix))]
        let user_id = 0;
        let mut logins = Self::default();
        for source in sources(fizz_io::platform::variable, user_id) {
            match source.read() {
                Ok(config) => logins.configs.extend(config.map(|config| (source, config))),
                // After `su`, a variable may still name the directory of the previous user.
                Err(Error::Io { message, error })
                    if error.kind() == io::ErrorKind::PermissionDenied =>
                {
                    logins.warnings.push(format!("{message}: {error}"));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(logins)
    }

    /// Every registry that a source has credentials for. The file need not name the registries of its credential store,
    /// so the store lists them.
    async fn registries(&mut self) -> BTreeSet<String> {
        let mut registries = BTreeSet::new();
        for (source, config) in &self.configs {
            let names = config.auths.keys().chain(config.helpers.keys());
            registries.extend(names.map(|name| canonical_domain(name).to_owned()));
            if config.store.is_empty() {
                continue;
            }
            match credential_helper::list(&config.store).await {
                Ok(names) => {
                    registries.extend(names.iter().map(|name| canonical_domain(name).to_owned()));
                }
                Err(error) => {
                    self.warnings.push(format!("can't list registries from {source}: {error}"))
                }
            }
        }
        registries
    }

    /// The credentials of each registry, from the first source that has any.
    async fn find_credentials(
        mut self,
        registries: BTreeSet<String>,
    ) -> (Vec<RegistryCredentials>, Vec<String>) {
        let mut found = Vec::new();
        for registry in registries {
            for (source, config) in &self.configs {
                match find_in_config(config, &registry).await {
                    Ok(Some(credentials)) => {
                        found.push(credentials);
                        break;
                    }
                    Ok(None) => {}
                    Err(error) => self
                        .warnings
                        .push(format!("can't get the login for {registry} from {source}: {error}")),
                }
            }
        }
        (found, self.warnings)
    }
}

/// The credentials that a configuration has for a registry.
async fn find_in_config(
    config: &Config,
    registry: &str,
) -> Result<Option<RegistryCredentials>, String> {
    let key = login_key(registry);
    let helper = config.helpers.get(registry).or_else(|| config.helpers.get(key));
    let helper = helper.or(Some(&config.store)).filter(|text| !text.is_empty());
    if let Some(helper) = helper
        && let Some(login) = credential_helper::get(helper, key).await?
    {
        let registry = registry.to_owned();
        let [username, password, identity_token] = login.into_parts();
        return Ok(Some(RegistryCredentials { registry, username, password, identity_token }));
    }
    let auth = config.auths.get(key).or_else(|| {
        config
            .auths
            .iter()
            .find(|(name, _)| canonical_domain(name) == registry)
            .map(|(_, auth)| auth)
    });
    auth.map(|auth| from_auth(registry, auth)).transpose().map(Option::flatten)
}

/// The credentials in an entry of the file. `None` for an empty entry, which stands for credentials that a credential
/// helper stores.
fn from_auth(registry: &str, auth: &Auth) -> Result<Option<RegistryCredentials>, String> {
    let mut username = auth.username.clone();
    let mut password = auth.password.clone();
    if !auth.auth.is_empty() {
        let decoded =
            STANDARD.decode(&auth.auth).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let pair = decoded.as_deref().and_then(|decoded| decoded.split_once(':'));
        let (user, secret) = pair.ok_or("its `auth` is not a base64-encoded user:password")?;
        username = user.into();
        password = secret.trim_end_matches('\0').into();
    }
    let identity_token = auth.identity_token.clone();
    if username.is_empty() && identity_token.is_empty() {
        return Ok(None);
    }
    Ok(Some(RegistryCredentials { registry: registry.into(), username, password, identity_token }))
}

/// Warns about logins that expire, if the cluster has several nodes: other nodes may pull later with the credentials of
/// this `up`.
pub(crate) async fn warn_of_expiry(
    client: &Client,
    credentials: &[RegistryCredentials],
) -> Result<(), Error> {
    let warnings: Vec<String> = credentials.iter().filter_map(expiry_warning).collect();
    if warnings.is_empty() {
        return Ok(());
    }
    let nodes = client.nodes().await?;
    if nodes.len() > 1 {
        for warning in &warnings {
            client.warn(warning);
        }
    }
    Ok(())
}

fn expiry_warning(credentials: &RegistryCredentials) -> Option<String> {
    let now = now();
    let duration = match credentials.expiry()? {
        Expiry::At(expires_at) if expires_at <= now => {
            let registry = &credentials.registry;
            return Some(format!("the login to {registry} has expired; log in again"));
        }
        Expiry::At(expires_at) => Millis(expires_at.0 - now.0),
        Expiry::After(duration) => duration,
    };
    Some(format!(
        "the login to {} expires within {}, after which nodes can't pull from it; log in and run `fizz up` again \
         before then, or configure a credential helper on the nodes (`runtime.credential_helpers`)",
        credentials.registry,
        human_duration(duration).to_lowercase()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_entries_of_a_file_are_found_by_host_and_by_url() {
        let text = r#"{"auths": {
            "https://index.docker.io/v1/": {"auth": "dTpwOnA="},
            "https://ghcr.io/v2/": {"identitytoken": "t"},
            "127.0.0.1:5000": {"username": "a", "password": "b"},
            "empty.example": {}, "broken.example": {"auth": "?"}}}"#;
        let config: Config = serde_json::from_str(text).unwrap();
        let hub = find_in_config(&config, "docker.io").await.unwrap().unwrap();
        assert_eq!((hub.username.as_str(), hub.password.as_str()), ("u", "p:p"));
        let token = find_in_config(&config, "ghcr.io").await.unwrap().unwrap();
        assert_eq!(token.identity_token, "t");
        let plain = find_in_config(&config, "127.0.0.1:5000").await.unwrap().unwrap();
        assert_eq!((plain.username.as_str(), plain.password.as_str()), ("a", "b"));
        assert!(find_in_config(&config, "empty.example").await.unwrap().is_none());
        assert!(find_in_config(&config, "broken.example").await.is_err());
        assert!(find_in_config(&config, "quay.io").await.unwrap().is_none());
    }

    #[tokio::test]
    async fn the_error_for_a_helper_that_is_not_installed_names_it() {
        let text = r#"{"credHelpers": {"quay.io": "fizz-test-no-such-helper"}}"#;
        let config: Config = serde_json::from_str(text).unwrap();
        let error = find_in_config(&config, "quay.io").await.unwrap_err();
        assert!(error.contains("docker-credential-fizz-test-no-such-helper"), "{error}");
    }

    fn credentials(username: &str) -> RegistryCredentials {
        RegistryCredentials {
            registry: "r.example".into(),
            username: username.into(),
            password: "x".into(),
            identity_token: String::new(),
        }
    }

    #[test]
    fn the_warning_about_a_login_says_when_it_expires() {
        let warning = expiry_warning(&credentials("AWS")).unwrap();
        assert!(
            warning.starts_with("the login to r.example expires within 12 hours,"),
            "{warning}"
        );
        assert_eq!(expiry_warning(&credentials("me")), None);
    }

    fn logins(texts: &[&str]) -> Logins {
        let configs = texts.iter().map(|text| {
            (Source::Variable((*text).to_owned()), serde_json::from_str(text).unwrap())
        });
        Logins { configs: configs.collect(), warnings: Vec::new() }
    }

    #[tokio::test]
    async fn credentials_come_from_the_first_source_that_has_the_registry() {
        let first = r#"{"auths": {"a.example": {"username": "first"}, "b.example": {}}}"#;
        let second = r#"{"auths": {"a.example": {"username": "second"},
            "b.example": {"username": "second"}, "docker.io": {"username": "hub"}}}"#;
        let mut logins = logins(&[first, second]);
        let registries = logins.registries().await;
        let (found, warnings) = logins.find_credentials(registries).await;
        let found: Vec<_> =
            found.iter().map(|login| (login.registry.as_str(), login.username.as_str())).collect();
        assert_eq!(found, [("a.example", "first"), ("b.example", "second"), ("docker.io", "hub")]);
        assert!(warnings.is_empty(), "{warnings:?}");
    }

    #[tokio::test]
    async fn a_credential_store_lists_its_registries() {
        let mut logins = logins(&[r#"{"credsStore": "fizz-test-no-such-helper"}"#]);
        assert!(logins.registries().await.is_empty());
        assert!(logins.warnings[0].contains("docker-credential-fizz-test-no-such-helper"));
    }
}
