//! Reads the directives of a Caddy site that become filters of all its routes. Each function returns `None` for a form that
//! routes cannot express.

use fizz_model::spec::{HttpRoute, RateLimit, Redirect};

use super::directive::{Directive, first_word};
use crate::{
    proxy_labels::{auth_service, label::Service},
    x_fizz::http::values,
};

/// The ranges that Caddy calls `private_ranges`.
const PRIVATE_RANGES: &str = "192.168.0.0/16 172.16.0.0/12 10.0.0.0/8 127.0.0.0/8 fd00::/8 ::1";

/// Adds `forward_auth`, `rate_limit`, `redir`, `request_body` or `rewrite`.
pub(super) fn add(
    directive: &Directive<'_>,
    services: &[Service<'_>],
    route: &mut HttpRoute,
) -> Option<()> {
    let filters = &mut route.filters;
    let children: Vec<&Directive<'_>> = directive.children().collect();
    match (directive.name, directive.split_matcher(), &children[..]) {
        ("forward_auth", (None, upstream), _) if filters.forward_auth.is_none() => {
            let path = children.iter().find(|option| option.name == "uri")?.value;
            let url = format!("http://{}{path}", upstream.trim_start_matches("http://"));
            let mut auth = auth_service::at_url(&url, services).ok()?;
            for option in children.iter().filter(|option| option.name != "uri") {
                if option.name != "copy_headers" || option.children().next().is_some() {
                    return None;
                }
                for name in option.value.split_whitespace() {
                    auth.copy_headers.push(values::header_name(name)?);
                }
            }
            filters.forward_auth = Some(auth);
        }
        ("rate_limit", (None, ""), [zone]) if filters.rate_limit.is_none() => {
            filters.rate_limit = Some(rate_limit(zone)?)
        }
        ("redir", (path, arguments), []) => filters.redirects.push(redirect(path, arguments)?),
        ("request_body", (None, ""), [size]) if size.name == "max_size" => {
            filters.body_bytes_max = Some(values::body_size(size.value)?);
        }
        ("rewrite", _, []) if filters.add_prefix.is_none() => {
            let target = directive.value.trim_start_matches('*').trim_start();
            let prefix = target.strip_suffix("{uri}").or_else(|| target.strip_suffix("{path}"))?;
            values::check_path(prefix).ok()?;
            filters.add_prefix = values::prefix_to_strip(prefix);
        }
        _ => return None,
    }
    // Caddy would ask about the rewritten path.
    (filters.add_prefix.is_none() || filters.forward_auth.is_none() || services.is_empty())
        .then_some(())
}

/// A zone of the module caddy-ratelimit with one limit for each client.
fn rate_limit(zone: &Directive<'_>) -> Option<RateLimit> {
    let value =
        |name: &str| zone.children().find(|option| option.name == name).map(|option| option.value);
    let is_by_client =
        ["{remote_host}", "{client_ip}", "{http.request.remote.host}"].contains(&value("key")?);
    let requests = value("events")?.parse().ok().filter(|requests| *requests != 0)?;
    let limit = RateLimit {
        requests,
        period_ms: values::rate_period(value("window")?)?.0,
        burst: requests,
    };
    (zone.name == "zone" && is_by_client && zone.children().count() == 3).then_some(limit)
}

/// `redir [PATH] TARGET [CODE]`. Caddy matches paths without regard to case.
fn redirect(path: Option<&str>, arguments: &str) -> Option<Redirect> {
    let (target, code) = first_word(arguments);
    let is_permanent = match code {
        "" | "temporary" | "302" | "307" => false,
        "permanent" | "301" | "308" => true,
        _ => return None,
    };
    let path = path.unwrap_or("/*");
    let (path, end) = path.strip_suffix('*').map_or((path, "(?:\\?.*)?"), |prefix| (prefix, ".*"));
    values::check_path(path).ok()?;
    let pattern = format!("^https?://([^/:]*)[^/]*((?i:{}){end})$", regex_lite::escape(path));
    let plain = target.replace("{uri}", "").replace("{host}", "");
    let replacement = target.replace('$', "$$").replace("{uri}", "${2}").replace("{host}", "${1}");
    let redirect = Redirect { pattern, replacement, is_permanent };
    (!plain.contains('{') && values::check_redirect(&redirect).is_ok()).then_some(redirect)
}

/// Adds `abort @NAME` or `respond @NAME …`, where the matcher is `not remote_ip RANGES`. Caddy runs these directives
/// after `handle` and `route`, which therefore get all clients. Fizz applies the list to them too.
pub(super) fn add_allow_list(
    site: &Directive<'_>,
    directive: &Directive<'_>,
    route: &mut HttpRoute,
) -> Option<()> {
    if !route.filters.allow.is_empty() {
        return None;
    }
    let name = directive.split_matcher().0?;
    let mut definition = site.only_child(name)?;
    let mut words = definition.value.to_owned();
    while let Some(inner) = definition.children().next() {
        if definition.children().count() != 1 {
            return None;
        }
        words = format!("{words} {} {}", inner.name, inner.value);
        definition = inner;
    }
    let words = words.replace("private_ranges", PRIVATE_RANGES);
    let ["not", "remote_ip" | "client_ip", ranges @ ..] =
        &words.split_whitespace().collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let ranges = ranges.iter().map(|text| Some(values::address_range(text)?.to_string()));
    route.filters.allow = ranges.collect::<Option<Vec<_>>>().filter(|ranges| !ranges.is_empty())?;
    Some(())
}
