//! Traefik's entry points: whether they stand for HTTP or HTTPS, and what they do to all their requests.
//!
//! They are in Traefik's static configuration. If the project has a service for Traefik, its settings are read.
//! Otherwise only the names of entry points tell what they are.

use std::collections::BTreeMap;

use super::{
    objects::Options,
    settings::{Instance, Origin},
};
use crate::{
    proxy_labels::{
        claim::Scheme,
        label::{Label, Service},
        original_proxy::{has_host_network, is_public_port, is_wildcard_address},
    },
    tree::Node,
    x_fizz::http::values,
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
    /// The name of the entry point's TLS options.
    pub(super) tls_options: Option<String>,
    /// Whether the entry point forwards paths as clients write them.
    pub(super) keeps_raw_paths: bool,
    /// Whether Traefik has the router on the wrong port for its scheme, and the user is assumed to have meant HTTPS.
    pub(super) is_assumed: bool,
}

#[derive(Default)]
struct EntryPoint {
    /// `None` if it is not the public port for HTTP or HTTPS.
    scheme: Option<Scheme>,
    /// Whether its settings have been read. Otherwise only its name is known.
    is_known: bool,
    tls_options: Option<String>,
    keeps_raw_paths: bool,
    has_tls: bool,
    is_default: bool,
    redirects: bool,
    middlewares: Vec<String>,
}

/// The parts of Traefik's static configuration that decide about routes.
pub(super) struct StaticConfig {
    entry_points: BTreeMap<String, EntryPoint>,
    /// Whether the entry points come from a file, so that Traefik has no others.
    is_complete: bool,
    /// Whether Traefik may have entry points in a file that Fizz cannot read.
    has_unread_file: bool,
    /// Whether the labels of services without `traefik.enable` count.
    pub(super) exposes_by_default: bool,
}

impl StaticConfig {
    /// The configuration of the project's services for Traefik.
    pub(super) fn of(proxies: &[Instance<'_>]) -> Self {
        let mut config = Self {
            entry_points: BTreeMap::new(),
            is_complete: false,
            has_unread_file: proxies
                .iter()
                .any(|proxy| matches!(proxy.origin, Origin::UnreadFile(_))),
            exposes_by_default: true,
        };
        for proxy in proxies {
            for (name, value) in &proxy.settings {
                config.set(name, value, proxy.service);
            }
        }
        config.is_complete = !config.entry_points.is_empty()
            && proxies.iter().all(|proxy| matches!(proxy.origin, Origin::File(_)));
        config
    }

    /// Whether Traefik is known to have no entry point with this name.
    pub(super) fn lacks(&self, name: &str) -> bool {
        self.is_complete && !self.entry_points.contains_key(&name.to_ascii_lowercase())
    }

    fn set(&mut self, setting: &str, value: &str, traefik: Service<'_>) {
        let is_true = !["false", "f", "0"].iter().any(|text| value.eq_ignore_ascii_case(text));
        let (name, option) = match setting.splitn(3, '.').collect::<Vec<_>>()[..] {
            ["providers", _, "exposedbydefault"] => return self.exposes_by_default = is_true,
            ["entrypoints", name, option] => (name, option),
            _ => return,
        };
        let entry_point =
            self.entry_points.entry(name.to_owned()).or_insert_with(|| EntryPoint::named(name));
        match option {
            "address" => {
                entry_point.scheme = public_scheme(name, value, traefik);
                entry_point.is_known = true;
            }
            "asdefault" => entry_point.is_default = is_true,
            "http.redirections.entrypoint.to" => entry_point.redirects = true,
            "http.sanitizepath" => entry_point.keeps_raw_paths = !is_true,
            // Traefik joins the values of a repeated flag, and `middlewares[0]` names one element.
            _ if option.starts_with("http.middlewares") => {
                let names = value.split(',').map(str::trim).filter(|name| !name.is_empty());
                entry_point.middlewares.extend(names.map(str::to_owned));
            }
            "http.tls.options" if !value.is_empty() => {
                entry_point.tls_options = Some(value.to_owned());
                entry_point.has_tls = true;
            }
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
        let mut listeners = Vec::new();
        let mut others = Vec::new();
        for name in &names {
            let by_name = EntryPoint::named(name);
            let entry_point = self.entry_points.get(&name.to_ascii_lowercase()).unwrap_or(&by_name);
            if !self.lacks(name)
                && let Some(listener) = entry_point.listener(has_tls)
            {
                listeners.push(listener);
            } else {
                others.push(*name);
            }
        }
        if names.is_empty() {
            listeners = self.default_listeners(has_tls);
        }
        if listeners.iter().any(|listener| !listener.is_assumed) {
            listeners.retain(|listener| !listener.is_assumed);
        }
        listeners.sort_by_key(|listener| listener.scheme);
        listeners.dedup();
        (listeners, others)
    }

    /// Whether only a file that Fizz cannot read says which schemes a router has.
    pub(super) fn hides_schemes(&self, router: &Options<'_>) -> bool {
        self.has_unread_file
            && !router.keys().any(|option| option == "entrypoints" || option.starts_with("tls"))
    }

    /// The listeners of a router that names no entry points.
    fn default_listeners(&self, has_tls: bool) -> Vec<Listener> {
        if self.entry_points.is_empty() {
            let scheme = Some(if has_tls { Scheme::Https } else { Scheme::Http });
            return EntryPoint { scheme, ..EntryPoint::default() }
                .listener(has_tls)
                .into_iter()
                .collect();
        }
        let has_defaults = self.entry_points.values().any(|entry_point| entry_point.is_default);
        let defaults = self
            .entry_points
            .values()
            .filter(|entry_point| entry_point.is_default || !has_defaults);
        defaults.filter_map(|entry_point| entry_point.listener(has_tls)).collect()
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

    /// The listener for a router, unless the entry point may be private.
    fn listener(&self, router_has_tls: bool) -> Option<Listener> {
        let (scheme, is_assumed) = match self.scheme? {
            Scheme::Http if router_has_tls || self.has_tls => (Scheme::Https, true),
            Scheme::Http => (Scheme::Http, false),
            Scheme::Https => (Scheme::Https, self.is_known && !self.has_tls && !router_has_tls),
        };
        let Self { redirects, keeps_raw_paths, .. } = *self;
        Some(Listener {
            scheme,
            redirects,
            middlewares: self.middlewares.clone(),
            tls_options: self.tls_options.clone(),
            keeps_raw_paths,
            is_assumed,
        })
    }
}

/// The scheme of an entry point by the node's port that leads to it. `None` unless it is reachable on all addresses.
fn public_scheme(name: &str, address: &str, traefik: Service<'_>) -> Option<Scheme> {
    let (host, port) = address.trim_end_matches("/tcp").rsplit_once(':')?;
    let published = if has_host_network(traefik) {
        port
    } else {
        let mut ports = traefik
            .items("ports")
            .iter()
            .filter(|item| values::is_tcp(item) && is_public_port(item));
        let mapping =
            ports.find(|item| item.get("target").and_then(Node::as_text) == Some(port))?;
        mapping.get("published").and_then(Node::as_text).unwrap_or_default()
    };
    match published {
        _ if !is_wildcard_address(host) => None,
        "80" => Some(Scheme::Http),
        "443" => Some(Scheme::Https),
        _ => EntryPoint::named(name).scheme,
    }
}
