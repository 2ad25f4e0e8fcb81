//! Decodes `x-fizz.http`, the HTTP routes of a service, and checks the routes of a project against each other.

pub(crate) mod filters;
mod readers;
pub(crate) mod values;

use std::collections::BTreeMap;

use fizz_model::{
    HostName, Millis, ServiceName,
    spec::{
        HeaderEdits, HttpRoute, PathMatch, ProjectSpec, RouteFilters, RouteTls, ThirdPartyProxy,
    },
};

use crate::{
    decode::{cursor::Cursor, text},
    tree::Node,
};
use readers::{FindService, checked_path, one_or_many};
use values::{DEFAULT_PORT, PROTOCOLS, ROUTES_MAX, TLS_MODES};

/// The keys of a route, in the order in which they are printed.
pub(crate) const ROUTE_KEYS: [&str; 27] = [
    "host",
    "path",
    "path_prefix",
    "path_exact",
    "port",
    "protocol",
    "tls",
    "deny",
    "allow",
    "basic_auth",
    "forward_auth",
    "rate_limit",
    "max_body_size",
    "redirect",
    "redirect_from",
    "strip",
    "add_prefix",
    "raw_path",
    "timeout",
    "proxy_protocol",
    "sticky",
    "request_headers",
    "response_headers",
    "cors",
    "compress",
    "certificate",
    "from",
];

/// The key in the top-level `x-fizz` by which the user confirms that the files of the proxy that the project's labels
/// were written for restrict nothing.
pub(crate) const TRUST_LABELS: &str = "trust_labels";

/// Decodes the routes of a service.
pub(crate) fn routes(service: &Cursor<'_>, find_service: FindService<'_>) -> Vec<HttpRoute> {
    let fizz_settings = service.key("x-fizz");
    let cursor = fizz_settings.key("http");
    let items = one_or_many(&cursor);
    if items.is_empty() {
        return Vec::new();
    }
    let Some(service) = service.node() else { return Vec::new() };
    if let Some(reason) = values::unroutable_reason(service) {
        cursor.error(format!("{reason}; remove the routes"));
    }
    let ports: Vec<u16> = values::container_ports(service).into_iter().collect();
    decode_all(&items, &ports, find_service)
}

/// Decodes the routes of an import, which has no ports that they could use by default.
pub(super) fn routes_of_import(
    cursor: &Cursor<'_>,
    find_service: FindService<'_>,
) -> Vec<HttpRoute> {
    let mut items = one_or_many(cursor);
    items.retain(|item| {
        let has_port = item.key("port").string().is_some();
        if !has_port {
            item.error("specifies no port; write `{host: HOST, port: PORT}` with an exported port");
        }
        has_port
    });
    decode_all(&items, &[], find_service)
}

fn decode_all(
    items: &[Cursor<'_>],
    ports: &[u16],
    find_service: FindService<'_>,
) -> Vec<HttpRoute> {
    let decoded: Vec<_> =
        items.iter().filter_map(|item| Some((route(item, ports, find_service)?, item))).collect();
    let aliases: Vec<_> = decoded
        .iter()
        .flat_map(|(route, item)| aliases(&item.key("redirect_from"), route))
        .collect();
    decoded.into_iter().map(|(route, _)| route).chain(aliases).collect()
}

/// The routes that redirect the hosts in `redirect_from` to that of a route.
fn aliases(cursor: &Cursor<'_>, route: &HttpRoute) -> Vec<HttpRoute> {
    let items = one_or_many(cursor);
    let Some(target) = route.host.as_ref().filter(|host| host.wildcard_domain().is_none()) else {
        if !items.is_empty() {
            cursor.error("needs a `host` without `*` to redirect to; add one");
        }
        return Vec::new();
    };
    let aliases = items.iter().filter_map(host).map(|host| HttpRoute {
        path: route.path.clone(),
        tls: route.tls,
        dns_hook: route.dns_hook.clone(),
        filters: RouteFilters {
            redirects: vec![values::redirect_to_host(target)],
            ..RouteFilters::default()
        },
        ..HttpRoute::new(Some(host), route.port)
    });
    aliases.collect()
}

/// The services of its project that the routes of a service need: those for `forward_auth`, and the jobs in
/// `certificate.dns` that publish DNS records for ACME challenges.
pub(crate) fn needed_services(service: &Node) -> impl Iterator<Item = &str> {
    service.get("x-fizz").into_iter().flat_map(needed_by_routes)
}

/// The same for the routes in the key `http` of a mapping.
pub(crate) fn needed_by_routes(settings: &Node) -> impl Iterator<Item = &str> {
    let http = settings.get("http");
    let routes =
        http.into_iter().flat_map(|node| node.as_list().unwrap_or(std::slice::from_ref(node)));
    let needed = routes.flat_map(|route| {
        let auth = route.get("forward_auth").filter(|auth| auth.get("project").is_none());
        let dns_job = route.get("certificate").and_then(|certificate| certificate.get("dns"));
        [auth.and_then(|auth| auth.get("service")), dns_job]
    });
    needed.flatten().filter_map(Node::as_text)
}

fn route(cursor: &Cursor<'_>, ports: &[u16], find_service: FindService<'_>) -> Option<HttpRoute> {
    if cursor.node().and_then(Node::as_map).is_none() {
        let (host, path) = short_syntax(cursor)?;
        return Some(HttpRoute { path, ..HttpRoute::new(Some(host), port(cursor, ports)?) });
    }
    cursor.allow_only(&ROUTE_KEYS);
    let filters = filters::decode(cursor, find_service);
    // This is no error, because deployments of earlier releases may have it.
    if cursor.has_key("basic_auth") && one_or_many(&cursor.key("basic_auth")).is_empty() {
        cursor.key("basic_auth").warn("lists no users, so the route requires no password");
    }
    // A route that answers all requests itself needs no port.
    let redirects_all = cursor
        .key("redirect")
        .node()
        .is_some_and(|node| node.as_list().is_none() && node.get("from").is_none());
    let needs_port = (filters.deny.is_none() && !redirects_all) || cursor.key("port").is_set();
    let port = if needs_port {
        port(cursor, ports)
    } else {
        Some(ports.first().copied().unwrap_or(DEFAULT_PORT))
    };
    let host = host(&cursor.key("host"));
    let path = path(cursor);
    let has_host = cursor.key("host").is_set();
    // A route for any host has no certificate of its own, so by default it does not send clients to HTTPS.
    let default_tls = if has_host { RouteTls::Redirect } else { RouteTls::Optional };
    let tls = tls(&cursor.key("tls")).unwrap_or(default_tls);
    let sources = [ThirdPartyProxy::Traefik, ThirdPartyProxy::NginxProxy, ThirdPartyProxy::Caddy];
    let parse_timeout = |text: &str| text::duration(text).filter(|timeout| *timeout != Millis(0));
    let is_complete = host.is_some() == has_host && path.is_some() && port.is_some();
    let path = path.unwrap_or_default();
    let route = HttpRoute {
        host,
        tls,
        port: port.unwrap_or(DEFAULT_PORT),
        protocol: cursor.key("protocol").keyword(&PROTOCOLS).unwrap_or_default(),
        strip: strip(&cursor.key("strip"), &path),
        path,
        timeout: cursor.key("timeout").parse("a duration above 0, such as `2m`", parse_timeout),
        proxy_protocol: cursor.key("proxy_protocol").flag().unwrap_or(false),
        basic_auth: users(&cursor.key("basic_auth")),
        request_headers: header_edits(&cursor.key("request_headers")),
        response_headers: header_edits(&cursor.key("response_headers")),
        filters,
        dns_hook: dns_job(&cursor.key("certificate"), has_host, tls, find_service),
        source: cursor.key("from").keyword(&sources.map(|source| (source.as_str(), source))),
    };
    is_complete.then_some(route)
}

/// `HOST` or `HOST/path`.
fn short_syntax(cursor: &Cursor<'_>) -> Option<(HostName, PathMatch)> {
    let text = if cursor.is_set() { cursor.text()? } else { "" };
    let path_start = if text.contains("://") { None } else { text.find('/') };
    let (host, path) = path_start.map_or((text, "/"), |index| text.split_at(index));
    if host.is_empty() {
        cursor.error("has no host; write `HOST` or `HOST/path`, or `{path: /path}` for any host");
        return None;
    }
    let host = host.parse::<HostName>().map_err(|error| cursor.error(error.to_string())).ok();
    let path = checked_path(cursor, path).map(PathMatch::Segments).map(values::normalise_path);
    host.zip(path)
}

/// An empty host is an error: a variable that is not set must not open a route to all hosts.
fn host(cursor: &Cursor<'_>) -> Option<HostName> {
    if cursor.text() == Some("") {
        cursor.error("is empty; specify a host, or remove the key to match any host");
    }
    cursor.name()
}

/// The paths of a route. `None` after an error.
fn path(route: &Cursor<'_>) -> Option<PathMatch> {
    let keys = ["path", "path_prefix", "path_exact"];
    let kinds: [fn(String) -> PathMatch; 3] =
        [PathMatch::Segments, PathMatch::Prefix, PathMatch::Exact];
    let mut given = keys.into_iter().zip(kinds).filter(|(key, _)| route.key(key).is_set());
    let Some((key, kind)) = given.next() else { return Some(PathMatch::default()) };
    if let Some((other, _)) = given.next() {
        route.key(other).error(format!("conflicts with `{key}`; write a route for each path"));
    }
    let cursor = route.key(key);
    checked_path(&cursor, cursor.text()?).map(kind).map(values::normalise_path)
}

/// The port of a route: its own, else the only one that its service declares.
fn port(route: &Cursor<'_>, declared: &[u16]) -> Option<u16> {
    let cursor = route.key("port");
    if cursor.node().is_some_and(|node| node.as_text() != Some("")) {
        return cursor.integer(1, u16::MAX.into());
    }
    match declared {
        [port] => Some(*port),
        [] => {
            route.warn(format!(
                "specifies no port, and the service has none under `expose` or `ports`, so requests go to port \
                 {DEFAULT_PORT}; add the container's port to the service, as in `expose: [{DEFAULT_PORT}]`"
            ));
            Some(DEFAULT_PORT)
        }
        [first, ..] => {
            let ports: Vec<String> = declared.iter().map(u16::to_string).collect();
            route.error(format!(
                "specifies no port, and the service has several ({}); choose one, as in `{{host: HOST, port: {first}}}`",
                ports.join(", ")
            ));
            None
        }
    }
}

/// Tools that read YAML 1.1 rewrite `off` as `false`, so booleans are accepted, too.
fn tls(cursor: &Cursor<'_>) -> Option<RouteTls> {
    match cursor.text()?.to_ascii_lowercase().as_str() {
        "true" => Some(RouteTls::Redirect),
        "false" => Some(RouteTls::Off),
        _ => cursor.keyword(&TLS_MODES),
    }
}

/// The prefix that the proxy removes from a request's path.
fn strip(cursor: &Cursor<'_>, path: &PathMatch) -> Option<String> {
    let text = cursor.text()?;
    match text.to_ascii_lowercase().as_str() {
        "true" => values::prefix_to_strip(path.as_str()),
        "false" | "" => None,
        _ => checked_path(cursor, text).filter(|prefix| prefix != "/"),
    }
}

/// The users for HTTP basic authentication, with their password hashes. An empty line is an error: a variable that is
/// not set must not open a route to everyone.
fn users(cursor: &Cursor<'_>) -> BTreeMap<String, String> {
    let mut users = BTreeMap::new();
    for item in one_or_many(cursor) {
        match values::parse_user(item.text().unwrap_or_default()) {
            Ok((name, _)) if users.contains_key(&name) => {
                item.error(format!("user `{name}` is listed twice; keep one of the two"));
            }
            Ok((name, hash)) => drop(users.insert(name, hash)),
            Err(rule) => item.error(format!("is not a valid user and password hash; {rule}")),
        }
    }
    users
}

fn header_edits(cursor: &Cursor<'_>) -> HeaderEdits {
    let mut edits = HeaderEdits::new();
    for (name, header) in cursor.entries() {
        let name = name.to_ascii_lowercase();
        let value = header.text().map(str::trim);
        if let Err(rule) = values::check_header(&name, value) {
            header.error(format!("is not a header that a route can change; {rule}"));
        } else if edits.insert(name, value.map(str::to_owned)).is_some() {
            header.error("is listed twice (header names are case-insensitive); keep one");
        }
    }
    edits
}

fn dns_job(
    certificate: &Cursor<'_>,
    has_host: bool,
    tls: RouteTls,
    find_service: FindService<'_>,
) -> Option<ServiceName> {
    let is_mapping = certificate.node()?.as_map().is_some();
    certificate.allow_only(&["dns"]);
    if !is_mapping || !certificate.key("dns").is_set() {
        certificate.error(
            "specifies no service that publishes DNS records; write `{dns: SERVICE}`, or add your own certificate with \
             `fizz cert add`",
        );
    } else if !has_host || !tls.serves_https() {
        certificate.error("only an HTTPS route with a `host` has a certificate; remove it");
    }
    find_service(&certificate.key("dns"))
}

/// Checks the number of a project's routes, and that no two of them are for the same requests.
pub(crate) fn check_project(root: &Cursor<'_>, project: &ProjectSpec) {
    let section = root.key("services");
    let count: usize = project.route_targets().map(|spec| spec.x_fizz.http.len()).sum();
    if count > ROUTES_MAX {
        section.error(format!(
            "has {count} HTTP routes, but the limit per project is {ROUTES_MAX}; use wildcards, or split the project"
        ));
        return;
    }
    let mut by_requests: BTreeMap<_, Vec<(&ServiceName, &HttpRoute)>> = BTreeMap::new();
    for spec in project.route_targets() {
        let name = &spec.name;
        let keys = project.routes_path(name);
        let first = root.key(keys[0]);
        let second = first.key(keys[1]);
        let third = second.key(keys[2]);
        let list = third.key(keys[3]);
        let routes = &spec.x_fizz.http;
        let items = one_or_many(&list);
        for (index, route) in routes.iter().enumerate() {
            let earlier = by_requests.entry((&route.host, &route.path)).or_default();
            let Some((owner, other)) =
                earlier.iter().find(|(_, other)| other.conflicts_with(route))
            else {
                earlier.push((name, route));
                continue;
            };
            // Items with errors have no route, and those with `redirect_from` have several. The indices then differ.
            let cursor = if items.len() == routes.len() { &items[index] } else { &list };
            let message = format!(
                "service `{owner}` already has a route for `{}{}`, and a request can go to only one; remove one, or \
                 change its host or path",
                route.host.as_ref().map_or("", HostName::as_str),
                route.path.as_str()
            );
            match route.source.or(other.source) {
                Some(_) => cursor.warn(message),
                None => cursor.error(message),
            }
        }
    }
}

#[cfg(test)]
mod tests;
