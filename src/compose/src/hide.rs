//! Hides the values in a service's definition that are often passwords or keys. Their names stay visible.

use serde_json::Value;

/// The placeholder for a hidden value.
pub const HIDDEN: &str = "(hidden)";

/// Names that contain one of these words are those of credentials.
const CREDENTIAL_WORDS: [&str; 12] = [
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "SECRET",
    "TOKEN",
    "CREDENTIAL",
    "PRIVATE",
    "APIKEY",
    "_KEY",
    "AUTH",
    "_PASS",
    "COOKIE",
];

/// The paths, without indices, under which users name values as they like.
const NAMED_VALUES: [&str; 11] = [
    "build.args",
    "develop.watch.exec.environment",
    "environment",
    "logging.options",
    "post_start.environment",
    "pre_start.environment",
    "pre_stop.environment",
    "provider.options",
    "x-fizz.http.basic_auth",
    "x-fizz.http.request_headers",
    "x-fizz.http.response_headers",
];

/// The paths of labels. Clients select by them, but those for other proxies have password hashes and headers.
const LABELS: [&str; 4] = ["annotations", "build.labels", "deploy.labels", "labels"];

/// The paths of scripts, into which passwords are often interpolated.
const SCRIPTS: [&str; 3] = ["build.dockerfile_inline", "healthcheck.test", "x-fizz.monitor.test"];

/// The values to hide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hide {
    /// Those whose names say that they are credentials. This is for the screen of someone who may know them.
    Credentials,
    /// Also all other variables, headers, scripts and `x-` keys. This is for someone who must not know them.
    Values,
}

impl Hide {
    /// Hides values in the part of a definition at a path, such as `x-fizz.http[0]`. The whole definition has the empty
    /// path. The password of a URL is hidden at any path.
    pub fn apply(self, path: &str, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (key, field) in fields {
                    self.apply(format!("{path}.{key}").trim_start_matches('.'), field);
                }
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.apply(path, item)),
            Value::Null => {}
            _ if self.covers(&without_indices(path)) => *value = HIDDEN.into(),
            Value::String(text) => hide_url_passwords(text),
            Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn covers(self, path: &str) -> bool {
        let is_under = |parents: &[&str]| {
            let mut rests = parents.iter().filter_map(|parent| path.strip_prefix(parent));
            rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        if is_under(&LABELS) {
            return names_credential(path) || path.to_ascii_lowercase().contains("header");
        }
        let is_named = is_under(&NAMED_VALUES) || is_in_extension(path);
        match self {
            Self::Credentials => is_named && names_credential(path),
            Self::Values => is_named || is_under(&SCRIPTS),
        }
    }
}

/// Whether a path is under an `x-` key of the user. Networks and services may have such names, too.
fn is_in_extension(path: &str) -> bool {
    let is_named_by_user = ["depends_on.", "networks."].iter().any(|key| path.starts_with(key));
    let mut keys = path.split('.').skip(if is_named_by_user { 2 } else { 0 });
    keys.any(|key| key.starts_with("x-") && key != "x-fizz")
}

fn without_indices(path: &str) -> String {
    let mut parts = path.split('[');
    let first = parts.next().unwrap_or_default();
    let others = parts.map(|part| part.split_once(']').map_or(part, |(_, rest)| rest));
    std::iter::once(first).chain(others).collect()
}

/// Whether a name, or the path of a value, says that the value is a credential.
#[must_use]
pub fn names_credential(path: &str) -> bool {
    let path = path.to_ascii_uppercase().replace('-', "_");
    CREDENTIAL_WORDS.iter().any(|word| path.contains(word))
        || matches!(path.rsplit('.').next(), Some("PASS" | "KEY" | "PIN"))
}

/// Hides the password of each URL like `scheme://user:password@host` in a text.
pub fn hide_url_passwords(text: &mut String) {
    if !text.contains("://") {
        return;
    }
    let mut parts: Vec<String> = text.split("://").map(str::to_owned).collect();
    for part in parts.iter_mut().skip(1) {
        if let Some(hidden) = without_password(part) {
            *part = hidden;
        }
    }
    *text = parts.join("://");
}

/// The part of a URL after `://`, with its password hidden. `None` if it has no password.
fn without_password(rest: &str) -> Option<String> {
    let authority = rest.split(|char: char| char == '/' || char.is_whitespace()).next()?;
    let (login, _) = authority.rsplit_once('@')?;
    let (user, _) = login.split_once(':').filter(|(_, password)| !password.is_empty())?;
    Some(format!("{user}:{HIDDEN}{}", rest.get(login.len()..)?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `always` is hidden in both modes, `private` only from those who must not know it, and `shown` never.
    fn definition() -> Value {
        json!({
            "image": "shown",
            "command": ["shown", "--from=redis://:always@a --to=redis://u:always@b/0"],
            "environment": {"DB_PASSWORD": "always", "KEY": "always", "KEYBOARD": "private", "UNSET": null},
            "build": {"args": {"NPM_TOKEN": "always", "MODE": "private"}, "dockerfile_inline": "private"},
            "depends_on": {"x-auth": {"condition": "shown"}},
            "healthcheck": {"test": ["private"], "interval": "shown"},
            "labels": {
                "team": "shown",
                "traefik.http.middlewares.a.basicauth.users": "always",
                "caddy.reverse_proxy.header_up": "always",
            },
            "logging": {"options": {"splunk-token": "always", "max-size": "private"}},
            "post_start": [{"environment": {"A": "private"}}],
            "secrets": [{"source": "shown"}],
            "x-mine": {"note": "private"},
            "x-fizz": {"http": [{
                "host": "shown", "basic_auth": ["always"], "forward_auth": {"service": "shown"},
                "request_headers": {"X-Api-Key": "always", "X-Tenant": "private"},
            }]},
        })
    }

    #[test]
    fn each_mode_hides_its_values_and_keeps_everything_else() {
        for (hide, private) in [(Hide::Credentials, "private"), (Hide::Values, HIDDEN)] {
            let expected =
                definition().to_string().replace("always", HIDDEN).replace("private", private);
            let mut hidden = definition();
            hide.apply("", &mut hidden);
            assert_eq!(hidden.to_string(), expected, "{hide:?}");
        }
    }

    #[test]
    fn a_change_is_hidden_however_deep_its_path_is() {
        let route = &definition()["x-fizz"]["http"][0];
        for (path, mut value) in [
            ("x-fizz.http[0]", route.clone()),
            ("x-fizz.http[1].basic_auth[0]", json!("always")),
            ("x-fizz.http[0].request_headers.Authorization", json!("always")),
            ("labels.traefik.http.middlewares.a.basicauth.users", json!("always")),
        ] {
            Hide::Credentials.apply(path, &mut value);
            assert!(!value.to_string().contains("always"), "{path}: {value}");
        }
    }
}
