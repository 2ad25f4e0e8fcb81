//! Registry credentials. Some of them expire: cloud providers use tokens.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use fizz_model::{Millis, WallTime};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

const HOUR: Millis = Millis(3_600_000);

/// The lifetime of providers' tokens, by the user name that goes with them: Amazon ECR, Google's registries and their
/// credential helper, Azure.
const TOKEN_LIFETIMES: [(&str, Millis); 4] = [
    ("AWS", Millis(12 * HOUR.0)),
    ("oauth2accesstoken", HOUR),
    ("_dcgcloud_token", HOUR),
    ("00000000-0000-0000-0000-000000000000", Millis(3 * HOUR.0)),
];

/// Credentials of a registry.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RegistryCredentials {
    /// The registry's host: `docker.io`, `127.0.0.1:5000`.
    pub registry: String,
    /// The user.
    #[serde(default)]
    pub username: String,
    /// The password.
    #[serde(default)]
    pub password: String,
    /// A token in place of user and password.
    #[serde(default)]
    pub identity_token: String,
}

impl std::fmt::Debug for RegistryCredentials {
    /// Never shows the secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RegistryCredentials({}@{})", self.username, self.registry)
    }
}

/// When credentials expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// At this time.
    At(WallTime),
    /// This long after they were created.
    After(Millis),
}

impl RegistryCredentials {
    /// When the credentials expire, if that is known. A JSON web token (RFC 7519) contains the time.
    #[must_use]
    pub fn expiry(&self) -> Option<Expiry> {
        let secrets = [&self.identity_token, &self.password];
        let at = secrets.into_iter().find_map(|secret| {
            let claims = URL_SAFE_NO_PAD.decode(secret.split('.').nth(1)?).ok()?;
            serde_json::from_slice::<Value>(&claims).ok()?.get("exp")?.as_u64()
        });
        let after = TOKEN_LIFETIMES.iter().find(|(user, _)| *user == self.username);
        at.map(|seconds| Expiry::At(WallTime(seconds.saturating_mul(1000))))
            .or_else(|| after.map(|(_, lifetime)| Expiry::After(*lifetime)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expiry(username: &str, password: &str, identity_token: &str) -> Option<Expiry> {
        let [username, password, identity_token] =
            [username, password, identity_token].map(str::to_owned);
        let registry = "r.example".to_owned();
        RegistryCredentials { registry, username, password, identity_token }.expiry()
    }

    #[test]
    fn tokens_expire_and_passwords_do_not() {
        let token = format!("e30.{}.x", URL_SAFE_NO_PAD.encode(r#"{"exp": 1700000000}"#));
        let at = Some(Expiry::At(WallTime(1_700_000_000_000)));
        assert_eq!(expiry("00000000-0000-0000-0000-000000000000", &token, ""), at);
        assert_eq!(expiry("", "", &token), at);
        assert_eq!(expiry("AWS", "x", ""), Some(Expiry::After(Millis(43_200_000))));
        for password in ["hunter2", "a.b.c", "a.e30.c", ""] {
            assert_eq!(expiry("me", password, ""), None, "{password}");
        }
    }
}
