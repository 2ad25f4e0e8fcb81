//! Adapts the routes that were derived from labels to nodes with an older release, so that a project with labels can
//! still be deployed during an upgrade.

use serde_json::{Value as Json, json};

use crate::x_fizz::http::{filters::FILTER_KEYS, values::DEFAULT_PORT};

/// The filters without which a route exposes nothing more.
const HARMLESS_FILTERS: [&str; 4] = ["compress", "cors", "raw_path", "sticky"];

/// A user whose password nobody has: its hash is all zeros.
pub(super) const NOBODY: &str = "denied:{SHA}AAAAAAAAAAAAAAAAAAAAAAAAAAA=";

fn is_derived(route: &Json) -> bool {
    route.get("from").is_some_and(|source| !source.is_null())
}

/// Whether a key of a route is a filter that is turned off. Older nodes refuse the key regardless of its value.
fn has_no_effect(key: &str, value: &Json) -> bool {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_ascii_lowercase);
    match key {
        "deny" => text == "false",
        "allow" | "forward_auth" => false,
        "add_prefix" => ["null", "", "/"].contains(&text.as_str()),
        _ => FILTER_KEYS.contains(&key) && ["null", "", "false", "[]"].contains(&text.as_str()),
    }
}

/// Removes the filters of derived routes from a canonical model, for nodes that do not know them. A route that needs one
/// refuses all requests instead. Returns whether a route now behaves differently.
pub fn remove_derived_filters(model: &mut Json) -> bool {
    let services = model.get_mut("services").and_then(Json::as_object_mut);
    let lists = services
        .into_iter()
        .flatten()
        .filter_map(|(_, service)| service.pointer_mut("/x-fizz/http"));
    let routes = lists.flat_map(|list| match list {
        Json::Array(routes) => routes.as_mut_slice(),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) | Json::Object(_) => {
            std::slice::from_mut(list)
        }
    });
    let mut has_changed = false;
    for route in routes {
        let is_derived = is_derived(route);
        let Some(route) = route.as_object_mut() else { continue };
        route.retain(|key, value| !has_no_effect(key, value));
        if !is_derived {
            continue;
        }
        for key in FILTER_KEYS {
            let is_removed = route.shift_remove(key).is_some();
            has_changed |= is_removed;
            if is_removed && !HARMLESS_FILTERS.contains(&key) {
                route.insert("basic_auth".to_owned(), json!([NOBODY]));
                route.entry("port").or_insert(DEFAULT_PORT.into());
            }
        }
    }
    has_changed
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
