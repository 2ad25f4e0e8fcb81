//! Writes the HTTP routes that were derived from labels for other proxies into a model as `x-fizz.http`.

use fizz_model::{
    HostName,
    spec::{BackendProtocol, HttpRoute, PathMatch, RouteFilters, ThirdPartyProxy},
};
use serde_json::{Value as Json, json};

use crate::{
    json::to_tree,
    tree::{Entry, Map, Node, Value},
    x_fizz::http::{
        filters::SAME_SITE,
        values::{PROTOCOLS, TLS_MODES},
    },
};

/// Sets `x-fizz.http` of a service.
pub(super) fn set_routes(service: &mut Node, routes: &[HttpRoute]) {
    let key_position = service.position;
    let Some(service) = service.as_map_mut() else { return };
    let fizz_settings = service.remove("x-fizz");
    let mut fizz_settings: Map =
        fizz_settings.and_then(|entry| entry.node.as_map().cloned()).unwrap_or_default();
    let node = to_tree(&routes.iter().map(encode).collect());
    fizz_settings.insert("http".to_owned(), Entry { key_position, node });
    let node = Node::new(Value::Map(fizz_settings), key_position);
    service.insert("x-fizz".to_owned(), Entry { key_position, node });
}

/// A route as a mapping. Of the keys with default values it has only `port` and `tls`. No label sets `timeout`,
/// `proxy_protocol` or `certificate`.
fn encode(route: &HttpRoute) -> Json {
    let path_key = match route.path {
        PathMatch::Segments(_) => "path",
        PathMatch::Prefix(_) => "path_prefix",
        PathMatch::Exact(_) => "path_exact",
    };
    let is_default_protocol = route.protocol == BackendProtocol::default();
    let protocol = if is_default_protocol { None } else { keyword(&PROTOCOLS, route.protocol) };
    let users: Vec<String> =
        route.basic_auth.iter().map(|(name, hash)| format!("{name}:{hash}")).collect();
    let entries = [
        ("host", json!(route.host.as_ref().map(HostName::as_str))),
        (path_key, json!((route.path != PathMatch::default()).then(|| route.path.as_str()))),
        ("port", json!(route.forwards().then_some(route.port))),
        ("protocol", json!(protocol)),
        ("tls", json!(keyword(&TLS_MODES, route.tls))),
        ("strip", json!(route.strip)),
        ("basic_auth", json!(users)),
        ("request_headers", json!(route.request_headers)),
        ("response_headers", json!(route.response_headers)),
        ("from", json!(route.source.map(ThirdPartyProxy::as_str))),
    ];
    mapping(entries.into_iter().chain(encode_filters(&route.filters)))
}

fn encode_filters(filters: &RouteFilters) -> [(&'static str, Json); 11] {
    let seconds = |seconds: Option<u64>| json!(seconds.map(|seconds| format!("{seconds}s")));
    let rate_limit = filters.rate_limit.map(|limit| {
        json!({"requests": limit.requests, "period": format!("{}ms", limit.period_ms), "burst": limit.burst})
    });
    let redirects = filters.redirects.iter().map(|redirect| {
        let from = json!(redirect.pattern);
        let to = json!(redirect.replacement);
        mapping([("from", from), ("to", to), ("permanent", json!(redirect.is_permanent))])
    });
    let cors = filters.cors.as_ref().map(|cors| {
        mapping([
            ("origins", json!(cors.origins)),
            ("methods", json!(cors.methods)),
            ("headers", json!(cors.headers)),
            ("expose_headers", json!(cors.expose_headers)),
            ("credentials", json!(cors.credentials)),
            ("max_age", seconds(cors.max_age_seconds)),
        ])
    });
    let forward_auth = filters.forward_auth.as_ref().map(|auth| {
        mapping([
            ("service", json!(auth.service)),
            ("port", json!(auth.port)),
            ("path", json!(auth.path)),
            ("copy_headers", json!(auth.copy_headers)),
            ("copy_cookies", json!(auth.copy_cookies)),
        ])
    });
    let sticky = filters.sticky.as_ref().map(|cookie| {
        mapping([
            ("cookie", json!(cookie.name)),
            ("same_site", json!(keyword(&SAME_SITE, cookie.same_site.as_str()))),
            ("max_age", seconds(cookie.max_age_seconds)),
        ])
    });
    [
        ("deny", json!(filters.deny)),
        ("allow", json!(filters.allow)),
        ("rate_limit", json!(rate_limit)),
        ("redirect", redirects.collect()),
        ("cors", json!(cors)),
        ("max_body_size", json!(filters.body_bytes_max)),
        ("forward_auth", json!(forward_auth)),
        ("raw_path", json!(filters.raw_path)),
        ("add_prefix", json!(filters.add_prefix)),
        ("sticky", json!(sticky)),
        ("compress", json!(filters.compress)),
    ]
}

/// A mapping of the entries that are neither empty nor false.
fn mapping(entries: impl IntoIterator<Item = (&'static str, Json)>) -> Json {
    let unset = [Json::Null, json!([]), json!({}), json!(false)];
    entries.into_iter().filter(|(_, value)| !unset.contains(value)).collect()
}

fn keyword<T: Copy + PartialEq>(keywords: &[(&'static str, T)], value: T) -> Option<&'static str> {
    keywords.iter().find(|(_, other)| *other == value).map(|(keyword, _)| *keyword)
}

/// Removes a flag from the top-level `x-fizz`, and returns whether it was true. It matters only while the project is
/// loaded, and nodes with an older release do not know it. An invalid value stays, so that decoding reports it.
pub(super) fn take_project_flag(model: &mut Node, key: &str) -> bool {
    let Some(root) = model.as_map_mut() else { return false };
    let Some(settings) = root.get_mut("x-fizz").and_then(|entry| entry.node.as_map_mut()) else {
        return false;
    };
    let flag =
        settings.get(key).and_then(|entry| entry.node.as_text()?.to_ascii_lowercase().parse().ok());
    if flag.is_some() {
        settings.remove(key);
        if settings.is_empty() {
            root.remove("x-fizz");
        }
    }
    flag.unwrap_or(false)
}
