//! Writes the HTTP routes that were derived from labels for other proxies into a model (the merged tree of a Compose
//! project) as `x-fizz.http`, and removes them from it.

use fizz_model::{
    HostName,
    spec::{BackendProtocol, HttpRoute, PathMatch, ThirdPartyProxy},
};
use serde_json::{Value as Json, json};

use crate::{
    json::to_tree,
    tree::{Entry, Map, Node, Value},
    x_fizz::http::values::{PROTOCOLS, TLS_MODES},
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
    let protocol = keyword(&PROTOCOLS, route.protocol)
        .filter(|_| route.protocol != BackendProtocol::default());
    let users: Vec<String> =
        route.basic_auth.iter().map(|(name, hash)| format!("{name}:{hash}")).collect();
    let entries = [
        ("host", json!(route.host.as_ref().map(HostName::as_str))),
        (path_key, json!((route.path != PathMatch::default()).then(|| route.path.as_str()))),
        ("port", json!(route.port)),
        ("protocol", json!(protocol)),
        ("tls", json!(keyword(&TLS_MODES, route.tls))),
        ("strip", json!(route.strip)),
        ("basic_auth", json!(users)),
        ("request_headers", json!(route.request_headers)),
        ("response_headers", json!(route.response_headers)),
        ("from", json!(route.source.map(ThirdPartyProxy::as_str))),
    ];
    let is_set = |value: &Json| ![Json::Null, json!([]), json!({})].contains(value);
    entries.into_iter().filter(|(_, value)| is_set(value)).collect()
}

fn keyword<T: Copy + PartialEq>(keywords: &[(&'static str, T)], value: T) -> Option<&'static str> {
    keywords.iter().find(|(_, other)| *other == value).map(|(keyword, _)| *keyword)
}

/// Removes the routes that were derived from labels from a canonical model, for nodes that do not know `x-fizz.http`.
/// An `http` without routes is removed too, and then an `x-fizz` without keys. Returns whether the model has changed.
pub fn remove_derived_routes(model: &mut Json) -> bool {
    let services = model.get_mut("services").and_then(Json::as_object_mut);
    let mut has_changed = false;
    for service in services.into_iter().flatten().filter_map(|(_, service)| service.as_object_mut())
    {
        let Some(fizz_settings) = service.get_mut("x-fizz").and_then(Json::as_object_mut) else {
            continue;
        };
        let Some(http) = fizz_settings.get_mut("http") else { continue };
        let is_derived = |route: &Json| route.get("from").is_some_and(|source| !source.is_null());
        if let Some(routes) = http.as_array_mut() {
            has_changed |= routes.iter().any(is_derived);
            routes.retain(|route| !is_derived(route));
        }
        if is_derived(http) || http.is_null() || http.as_array().is_some_and(Vec::is_empty) {
            has_changed = true;
            fizz_settings.shift_remove("http");
            if fizz_settings.is_empty() {
                service.shift_remove("x-fizz");
            }
        }
    }
    has_changed
}
