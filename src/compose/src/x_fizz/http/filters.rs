//! Decodes the filters of an HTTP route: access restrictions, redirects, limits, CORS, compression and affinity.

use fizz_model::{
    Millis, ProjectName, ServiceName,
    spec::{Cors, ForwardAuth, RateLimit, Redirect, RouteFilters, StickyCookie},
};

use super::{
    readers::{FindService, checked_path, one_or_many},
    values,
};
use crate::{
    decode::{cursor::Cursor, text},
    tree::Node,
    x_fizz::keys::mapping_with_keys,
};

/// The keys of a route that set filters.
pub(crate) const FILTER_KEYS: [&str; 12] = [
    "deny",
    "allow",
    "rate_limit",
    "redirect",
    "redirect_from",
    "cors",
    "max_body_size",
    "forward_auth",
    "raw_path",
    "add_prefix",
    "sticky",
    "compress",
];

/// The values of `sticky.same_site`, and of the cookie's attribute.
pub(crate) const SAME_SITE: [(&str, &str); 3] =
    [("lax", "Lax"), ("strict", "Strict"), ("none", "None")];

/// The reason for `deny: true`.
const DENIED: &str = "the route denies all requests";

/// Decodes the filters of a route. Where a key restricts access, an empty value is an error: a variable that is not set
/// must not open the route.
pub(super) fn decode(route: &Cursor<'_>, find_service: FindService<'_>) -> RouteFilters {
    for key in ["deny", "allow", "forward_auth"] {
        if route.has_key(key) && !route.key(key).is_set() {
            route.key(key).error("has no value; add one, or remove the key to allow all requests");
        }
    }
    let add_prefix = route.key("add_prefix");
    let add_prefix = add_prefix.string().and_then(|prefix| checked_path(&add_prefix, &prefix));
    RouteFilters {
        deny: deny(&route.key("deny")),
        allow: allow(&route.key("allow")),
        rate_limit: rate_limit(&route.key("rate_limit")),
        redirects: one_or_many(&route.key("redirect")).iter().filter_map(redirect).collect(),
        cors: cors(&route.key("cors")),
        body_bytes_max: route
            .key("max_body_size")
            .parse("a size above 0, such as `10mb`", values::body_size),
        forward_auth: forward_auth(&route.key("forward_auth"), find_service),
        raw_path: route.key("raw_path").flag().unwrap_or(false),
        add_prefix: add_prefix.as_deref().and_then(values::prefix_to_strip),
        sticky: sticky(&route.key("sticky")),
        compress: route.key("compress").flag().unwrap_or(false),
    }
}

fn is_mapping(cursor: &Cursor<'_>) -> bool {
    cursor.node().and_then(Node::as_map).is_some()
}

/// The text of a key that must have one.
fn required(cursor: &Cursor<'_>, advice: &str) -> Option<String> {
    let text = cursor.string();
    if text.is_none() {
        cursor.error(format!("is missing or empty; {advice}"));
    }
    text
}

fn deny(cursor: &Cursor<'_>) -> Option<String> {
    let text = cursor.text()?;
    match text.to_ascii_lowercase().as_str() {
        "false" => None,
        "true" | "" => Some(DENIED.to_owned()),
        _ => Some(text.to_owned()),
    }
}

fn allow(cursor: &Cursor<'_>) -> Vec<String> {
    let items = one_or_many(cursor);
    if cursor.is_set() && items.is_empty() {
        cursor.error("is empty; list the allowed addresses, or remove the key to allow all");
    }
    let range = |item: &Cursor<'_>| {
        required(item, "write an address or a range such as `192.0.2.0/24`")?;
        item.parse("an address or a range such as `192.0.2.0/24`", values::address_range)
    };
    items.iter().filter_map(range).map(|range| range.to_string()).collect()
}

fn rate_limit(cursor: &Cursor<'_>) -> Option<RateLimit> {
    cursor.node()?;
    let cursor = mapping_with_keys(cursor, &["burst", "period", "requests"]);
    required(&cursor.key("requests"), "write the number of requests in each `period`")?;
    let requests = cursor.key("requests").integer(1, u32::MAX.into())?;
    let period = cursor.key("period").parse("a duration from `1ms` to `24h`", values::rate_period);
    Some(RateLimit {
        requests,
        period_ms: period.unwrap_or(Millis::from_secs(1)).0,
        burst: cursor.key("burst").integer(1, u32::MAX.into()).unwrap_or(requests),
    })
}

/// `URL`, or `{from: PATTERN, to: REPLACEMENT}`.
fn redirect(cursor: &Cursor<'_>) -> Option<Redirect> {
    let (from, to) = if is_mapping(cursor) {
        cursor.allow_only(&["from", "permanent", "to"]);
        (cursor.key("from"), cursor.key("to"))
    } else {
        (cursor.key("from"), *cursor)
    };
    let target = required(&to, "write the URL to redirect to")?;
    let is_permanent = cursor.key("permanent").flag().unwrap_or(false);
    let redirect = if from.is_set() {
        let pattern = required(&from, "write a regular expression, or remove the key")?;
        Redirect { pattern, replacement: target, is_permanent }
    } else if ["http://", "https://", "/"].iter().any(|start| target.starts_with(start)) {
        values::redirect_to_base(&target, is_permanent)
    } else {
        to.error(format!("`{target}` is not a URL; begin it with `https://`"));
        return None;
    };
    values::check_redirect(&redirect).map_err(|rule| cursor.error(rule)).ok().map(|()| redirect)
}

fn cors(cursor: &Cursor<'_>) -> Option<Cors> {
    cursor.node()?;
    let keys = ["credentials", "expose_headers", "headers", "max_age", "methods", "origins"];
    let cursor = mapping_with_keys(cursor, &keys);
    let origins = cursor.key("origins");
    let expected = "`*`, or an origin such as `https://example.com` without a path";
    let origin = |item: &Cursor<'_>| item.parse(expected, values::origin);
    let cors = Cors {
        origins: one_or_many(&origins).iter().filter_map(origin).collect(),
        methods: tokens(&cursor.key("methods")),
        headers: tokens(&cursor.key("headers")),
        expose_headers: tokens(&cursor.key("expose_headers")),
        credentials: cursor.key("credentials").flag().unwrap_or(false),
        max_age_seconds: seconds(&cursor.key("max_age")),
    };
    if one_or_many(&origins).is_empty() {
        origins.error("is missing or empty; list the origins whose pages may read responses");
    } else if cors.credentials && cors.origins.iter().any(|origin| origin == "*") {
        origins.error("browsers do not accept `*` together with `credentials`; list the origins");
    }
    Some(cors)
}

/// The names of methods or headers.
fn tokens(cursor: &Cursor<'_>) -> Vec<String> {
    let token = |item: &Cursor<'_>| item.parse("a name of letters, digits and `-`", values::token);
    one_or_many(cursor).iter().filter_map(token).collect()
}

fn seconds(cursor: &Cursor<'_>) -> Option<u64> {
    cursor.parse("a duration such as `10m`", text::duration).map(|time| time.0.div_ceil(1_000))
}

fn forward_auth(cursor: &Cursor<'_>, find_service: FindService<'_>) -> Option<ForwardAuth> {
    cursor.node()?;
    let cursor = mapping_with_keys(
        cursor,
        &["copy_cookies", "copy_headers", "path", "port", "project", "service"],
    );
    let service = cursor.key("service");
    let port = cursor.key("port");
    let path = cursor.key("path");
    let project = cursor.key("project").name::<ProjectName>();
    let has_service = required(&service, "name the service that checks the logins").is_some();
    required(&port, "write the port on which that service listens");
    let service = match project {
        _ if !has_service => None,
        Some(_) => service.name::<ServiceName>(),
        None => find_service(&service),
    };
    let headers = cursor.key("copy_headers");
    let expected = "the name of a header that a route can change";
    let header = |item: &Cursor<'_>| item.parse(expected, values::header_name);
    let cookie = |item: &Cursor<'_>| item.parse("the name of a cookie", values::token);
    Some(ForwardAuth {
        project: project.map(|project| project.to_string()),
        service: service.map(|service| service.to_string()).unwrap_or_default(),
        port: port.integer(1, u16::MAX.into()).unwrap_or_default(),
        path: path
            .parse("a path that begins with `/`", values::request_target)
            .unwrap_or("/".to_owned()),
        copy_headers: one_or_many(&headers).iter().filter_map(header).collect(),
        copy_cookies: one_or_many(&cursor.key("copy_cookies")).iter().filter_map(cookie).collect(),
    })
}

/// `true`, or the settings of the cookie.
fn sticky(cursor: &Cursor<'_>) -> Option<StickyCookie> {
    let default = StickyCookie::default();
    if !is_mapping(cursor) {
        return cursor.flag()?.then_some(default);
    }
    cursor.allow_only(&["cookie", "max_age", "same_site"]);
    Some(StickyCookie {
        name: cursor
            .key("cookie")
            .parse("a name of letters, digits, `-` and `_`", values::token)
            .unwrap_or(default.name),
        same_site: cursor
            .key("same_site")
            .keyword(&SAME_SITE)
            .map_or(default.same_site, str::to_owned),
        max_age_seconds: seconds(&cursor.key("max_age")),
    })
}
