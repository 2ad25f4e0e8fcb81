//! Traefik's entry points: whether they stand for HTTP or HTTPS, and what they do to all their requests.
//!
//! They are in Traefik's static configuration. If the project has a service for Traefik, its flags and variables are read.
//! Otherwise only the names of entry points tell what they are.

use std::collections::BTreeMap;

use super::objects::Options;
use crate::{
    proxy_labels::{
        claim::Scheme,
        label::{Label, Service},
    },
    tree::Node,
};

const HTTP_NAMES: [&str; 4] = ["http", "insecure", "web", "webinsecure"];
const HTTPS_NAMES: [&str; 4] = ["https", "secure", "websecure", "websecured"];

/// A way by which requests reach a router.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Listener {
    pub(super) scheme: Scheme,
    /// Whether the entry point redirects all requests to HTTPS.
    pub(super) redirects: bool,
    /// The middlewares of the entry point, which come before those of the router.
    pub(super) middlewares: Vec<String>,
}

#[derive(Default)]
struct EntryPoint {
    /// `None` if it is not the public port for HTTP or HTTPS.
    scheme: Option<Scheme>,
    has_tls: bool,
    is_default: bool,
    redirects: bool,
    middlewares: Vec<String>,
}

/// The parts of Traefik's static configuration that decide about routes.
pub(super) struct StaticConfig {
    entry_points: BTreeMap<String, EntryPoint>,
    /// Whether the labels of services without `traefik.enable` count.
    pub(super) exposes_by_default: bool,
}

impl StaticConfig {
    pub(super) fn of(services: &[Service<'_>]) -> Self {
        let mut config = Self { entry_points: BTreeMap::new(), exposes_by_default: true };
        for service in services.iter().filter(|service| service.image_name() == "traefik") {
            for (name, value) in settings(*service) {
                config.set(&name, &value, *service);
            }
        }
        config
    }

    fn set(&mut self, setting: &str, value: &str, traefik: Service<'_>) {
        let is_true = !value.eq_ignore_ascii_case("false");
        let (name, option) = match setting.splitn(3, '.').collect::<Vec<_>>()[..] {
            ["providers", _, "exposedbydefault"] => return self.exposes_by_default = is_true,
            ["entrypoints", name, option] => (name, option),
            _ => return,
        };
        let entry_point =
            self.entry_points.entry(name.to_owned()).or_insert_with(|| EntryPoint::named(name));
        match option {
            "address" => entry_point.scheme = public_scheme(name, value, traefik),
            "asdefault" => entry_point.is_default = is_true,
            "http.redirections.entrypoint.to" => entry_point.redirects = true,
            "http.middlewares" => {
                let names = value.split(',').map(str::trim).filter(|name| !name.is_empty());
                entry_point.middlewares = names.map(str::to_owned).collect();
            }
            // TLS options can require certificates of clients.
            "http.tls.options" if value != "default" => entry_point.scheme = None,
            _ if option.starts_with("http.tls") => entry_point.has_tls = is_true,
            _ => {}
        }
    }

    /// The listeners of a router, and the names of its entry points that are not public ports for HTTP or HTTPS.
    pub(super) fn listeners<'a>(&self, router: &Options<'a>) -> (Vec<Listener>, Vec<&'a str>) {
        let has_tls = router.iter().any(|(option, label)| {
            option.starts_with("tls.") || (option == "tls" && label.is_true())
        });
        let names: Vec<&str> =
            router.get("entrypoints").copied().into_iter().flat_map(Label::list).collect();
        let (mut listeners, mut others) = (Vec::new(), Vec::new());
        for name in &names {
            let by_name = EntryPoint::named(name);
            let entry_point = self.entry_points.get(&name.to_ascii_lowercase()).unwrap_or(&by_name);
            match entry_point.scheme {
                Some(scheme) => listeners.push(entry_point.listener(scheme)),
                None => others.push(*name),
            }
        }
        if names.is_empty() {
            listeners = self.default_listeners(has_tls);
        }
        if has_tls && listeners.iter().any(|listener| listener.scheme == Scheme::Https) {
            listeners.retain(|listener| listener.scheme == Scheme::Https);
        } else if has_tls {
            listeners.iter_mut().for_each(|listener| listener.scheme = Scheme::Https);
        }
        listeners.sort_by_key(|listener| listener.scheme);
        listeners.dedup();
        (listeners, others)
    }

    /// The listeners of a router that names no entry points.
    fn default_listeners(&self, has_tls: bool) -> Vec<Listener> {
        if self.entry_points.is_empty() {
            return vec![EntryPoint::default().listener(Scheme::Http)];
        }
        let has_defaults = self.entry_points.values().any(|entry_point| entry_point.is_default);
        let defaults = self
            .entry_points
            .values()
            .filter(|entry_point| entry_point.is_default || !has_defaults);
        let listener = |entry_point: &EntryPoint| {
            let scheme = entry_point.scheme?;
            (scheme == Scheme::Http || has_tls || entry_point.has_tls)
                .then(|| entry_point.listener(scheme))
        };
        defaults.filter_map(listener).collect()
    }
}

impl EntryPoint {
    /// An entry point of which only the name is known.
    fn named(name: &str) -> Self {
        let name = name.to_ascii_lowercase().replace(['-', '_'], "");
        let names = [(HTTP_NAMES, Scheme::Http), (HTTPS_NAMES, Scheme::Https)];
        let scheme = names
            .iter()
            .find(|(names, _)| names.contains(&name.as_str()))
            .map(|(_, scheme)| *scheme);
        Self { scheme, ..Self::default() }
    }

    fn listener(&self, scheme: Scheme) -> Listener {
        Listener { scheme, redirects: self.redirects, middlewares: self.middlewares.clone() }
    }
}

/// The settings in the flags and variables of Traefik's service, sorted by their names in lower case.
fn settings(traefik: Service<'_>) -> BTreeMap<String, String> {
    let variables = traefik.variables().filter_map(|variable| {
        Some((variable.name.strip_prefix("TRAEFIK_")?.replace('_', "."), variable.value))
    });
    let words: Vec<&str> = traefik.items("command").iter().filter_map(Node::as_text).collect();
    let flags = words.iter().enumerate().filter_map(|(index, word)| {
        let flag = word.strip_prefix("--")?;
        let next = words.get(index + 1).copied().filter(|next| !next.starts_with('-'));
        let (name, value) = flag.split_once('=').unwrap_or((flag, next.unwrap_or("true")));
        Some((name.to_owned(), value))
    });
    variables
        .chain(flags)
        .map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
        .collect()
}

/// The scheme of an entry point by the node's port that leads to it. `None` if it listens on one address only.
fn public_scheme(name: &str, address: &str, traefik: Service<'_>) -> Option<Scheme> {
    let is_wildcard = |host: &str| ["", "0.0.0.0", "::", "[::]"].contains(&host);
    let (host, port) = address.trim_end_matches("/tcp").rsplit_once(':')?;
    let text =
        |item: &'_ Node, key| item.get(key).and_then(Node::as_text).unwrap_or_default().to_owned();
    let mapping = traefik.items("ports").iter().find(|item| text(item, "target") == port);
    if !is_wildcard(host) || mapping.is_some_and(|item| !is_wildcard(&text(item, "host_ip"))) {
        return None;
    }
    match mapping.map_or_else(|| port.to_owned(), |item| text(item, "published")).as_str() {
        "80" => Some(Scheme::Http),
        "443" => Some(Scheme::Https),
        _ => EntryPoint::named(name).scheme,
    }
}
