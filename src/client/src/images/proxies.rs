//! The key `proxies` of Docker's configuration file, as described in Docker's manual, "Use a proxy server with the
//! Docker CLI".
//!
//! Builds and containers get its variables, as with Docker Compose.

use std::collections::BTreeMap;

use fizz_compose::decode::PROXY_VARIABLES;
use serde_json::{Value, json};

use super::credentials::source::{Source, docker_file};
use crate::api::Client;

/// The keys of an entry of `proxies`, and their variables.
const VARIABLES: [(&str, &str); 5] = [
    ("httpProxy", "HTTP_PROXY"),
    ("httpsProxy", "HTTPS_PROXY"),
    ("ftpProxy", "FTP_PROXY"),
    ("allProxy", "ALL_PROXY"),
    ("noProxy", "NO_PROXY"),
];

const DEFAULT_DOCKER_HOST: &str = "unix:///var/run/docker.sock";

/// The proxies that the user has configured for Docker. It has no `Debug`, as their URLs may have passwords.
pub(crate) struct DockerProxies {
    /// The values by the names of their variables, in upper case.
    variables: BTreeMap<&'static str, String>,
}

impl DockerProxies {
    /// `None` if there is no file, or if it cannot be read. The search for registry credentials reports why.
    pub(crate) fn read(client: &Client) -> Option<Self> {
        let source = Source::File(docker_file(fizz_io::platform::variable)?);
        let config = source.read().ok()??;
        let host = std::env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty());
        let host = client.is_local().then(|| host.as_deref().unwrap_or(DEFAULT_DOCKER_HOST));
        Some(Self::select(&config.proxies, host))
    }

    /// Takes the entry for an engine's address, or else `default`. Docker ignores the case of its keys.
    fn select(proxies: &Value, host: Option<&str>) -> Self {
        let entry = host.and_then(|host| proxies.get(host)).or_else(|| proxies.get("default"));
        let mut variables = BTreeMap::new();
        for (key, value) in entry.and_then(Value::as_object).into_iter().flatten() {
            if let Some((_, name)) = VARIABLES.iter().find(|(it, _)| it.eq_ignore_ascii_case(key))
                && let Some(value) = value.as_str()
                && !value.is_empty()
            {
                variables.insert(*name, value.to_owned());
            }
        }
        Self { variables }
    }

    /// The variables in upper and in lower case.
    fn in_both_spellings(&self) -> BTreeMap<String, &String> {
        let mut variables = BTreeMap::new();
        for (&name, value) in &self.variables {
            variables.extend([(name.to_owned(), value), (name.to_lowercase(), value)]);
        }
        variables
    }

    /// Adds the variables, except those that the build sets itself.
    pub(crate) fn add_to_build_args(&self, args: &mut BTreeMap<String, Option<String>>) {
        for (name, value) in self.in_both_spellings() {
            args.entry(name).or_insert_with(|| Some(value.clone()));
        }
    }

    /// Adds the variables to the services of a model. The members of a group get none: they call each other by host names
    /// that no list of exceptions was written for.
    pub(crate) fn add_to_services(&self, model: &mut Value) {
        if self.variables.is_empty() {
            return;
        }
        let variables = json!(self.in_both_spellings());
        let services = model.get_mut("services").and_then(Value::as_object_mut);
        for (_, service) in services.into_iter().flatten() {
            if service.pointer("/x-fizz/group").is_none() {
                service[PROXY_VARIABLES] = variables.clone();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_gets_the_proxies_of_its_engine_unless_it_sets_its_own() {
        let proxies = json!({
            "default": {"HTTPSProxy": "http://p:1", "httpProxy": "", "noProxy": "db"},
            "tcp://other": {"allProxy": "socks5://s:1"},
        });
        let default = json!({"HTTPS_PROXY": "own", "https_proxy": "http://p:1", "NO_PROXY": "db", "no_proxy": "db"});
        let other =
            json!({"HTTPS_PROXY": "own", "ALL_PROXY": "socks5://s:1", "all_proxy": "socks5://s:1"});
        for (host, expected) in
            [(None, &default), (Some(DEFAULT_DOCKER_HOST), &default), (Some("tcp://other"), &other)]
        {
            let mut args = BTreeMap::from([("HTTPS_PROXY".to_owned(), Some("own".to_owned()))]);
            DockerProxies::select(&proxies, host).add_to_build_args(&mut args);
            assert_eq!(&json!(args), expected, "{host:?}");
        }
    }

    #[test]
    fn services_get_the_proxies_unless_they_are_in_a_group() {
        let plain = json!({"services": {"web": {}, "db": {"x-fizz": {"group": "db"}}}});
        let mut model = plain.clone();
        DockerProxies::select(&Value::Null, None).add_to_services(&mut model);
        assert_eq!(model, plain);

        let proxies = json!({"default": {"httpsProxy": "http://p:1"}});
        DockerProxies::select(&proxies, None).add_to_services(&mut model);
        let expected = json!({"HTTPS_PROXY": "http://p:1", "https_proxy": "http://p:1"});
        assert_eq!(model["services"]["web"][PROXY_VARIABLES], expected);
        assert_eq!(model["services"]["db"], plain["services"]["db"]);
    }
}
