//! Reads Traefik's middlewares that restrict access or limit requests into the settings of a route. Each function's error
//! completes a sentence about the middleware.

use fizz_model::spec::{ForwardAuth, HttpRoute, RateLimit};

use super::objects::Options;
use crate::{
    proxy_labels::{
        auth_service,
        label::{Service, Warnings},
    },
    x_fizz::http::values,
};

fn unsupported(option: &str) -> String {
    format!("has the unsupported option `{option}`")
}

pub(super) fn basic_auth<'a>(
    options: &Options<'a>,
    route: &mut HttpRoute,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    if !route.basic_auth.is_empty() || route.request_headers.contains_key("authorization") {
        return Err("follows another middleware that uses the `Authorization` header".to_owned());
    }
    for (option, label) in options {
        match option.as_str() {
            "basicauth.users" => {
                let users = label.list().map(values::parse_user).collect::<Result<_, _>>();
                route.basic_auth = users.map_err(|rule| format!("has an invalid user ({rule})"))?;
            }
            "basicauth.removeheader" => {
                route
                    .request_headers
                    .extend(label.is_true().then(|| ("authorization".to_owned(), None)));
            }
            "basicauth.realm" => warnings.ignore(*label, "routes can't set a realm"),
            _ => return Err(unsupported(option)),
        }
    }
    if route.basic_auth.is_empty() { Err("has no users".to_owned()) } else { Ok(()) }
}

pub(super) fn forward_auth<'a>(
    options: &Options<'a>,
    services: &[Service<'a>],
    route: &mut HttpRoute,
) -> Result<(), String> {
    // Fizz's proxy asks about the request as the client has sent it, and always names its scheme.
    let changes_headers = route.request_headers.keys().any(|name| name != "x-forwarded-proto");
    if route.filters.forward_auth.is_some() || changes_headers {
        return Err("follows a middleware that changes the request's headers".to_owned());
    }
    let address = options.get("forwardauth.address").ok_or("has no address")?;
    let mut auth: ForwardAuth = auth_service::at_url(address.value, services)?;
    for (option, label) in options {
        match option.as_str() {
            "forwardauth.address"
            | "forwardauth.trustforwardheader"
            | "forwardauth.maxresponsebodysize"
            | "forwardauth.preservelocationheader" => {}
            "forwardauth.authresponseheaders" => {
                let names = label.list().map(values::header_name).collect::<Option<_>>();
                auth.copy_headers = names.ok_or("copies a header that routes can't change")?;
            }
            "forwardauth.addauthcookiestoresponse" => {
                let names = label.list().map(values::token).collect::<Option<_>>();
                auth.copy_cookies = names.ok_or("copies a cookie with an invalid name")?;
            }
            _ => return Err(unsupported(option)),
        }
    }
    route.filters.forward_auth = Some(auth);
    Ok(())
}

/// `ipallowlist`, and `ipwhitelist` of Traefik 2.
pub(super) fn allow_list(options: &Options<'_>, route: &mut HttpRoute) -> Result<(), String> {
    if !route.filters.allow.is_empty() {
        return Err("is the router's second list of addresses".to_owned());
    }
    for (option, label) in options {
        match option.split_once('.').unwrap_or_default().1 {
            "sourcerange" => {
                let ranges =
                    label.list().map(|text| Some(values::address_range(text)?.to_string()));
                route.filters.allow =
                    ranges.collect::<Option<_>>().ok_or("has an invalid range")?;
            }
            "rejectstatuscode" => {}
            _ => return Err(unsupported(option)),
        }
    }
    if route.filters.allow.is_empty() { Err("has no ranges".to_owned()) } else { Ok(()) }
}

pub(super) fn rate_limit<'a>(
    options: &Options<'a>,
    route: &mut HttpRoute,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    if route.filters.rate_limit.is_some() {
        return Err("is the router's second `ratelimit`".to_owned());
    }
    let mut limit = RateLimit { requests: 0, period_ms: 1_000, burst: 1 };
    for (option, label) in options {
        let invalid = || format!("has an invalid value for `{option}`");
        match option.as_str() {
            "ratelimit.average" => limit.requests = label.value.parse().map_err(|_| invalid())?,
            "ratelimit.burst" => {
                limit.burst = label.value.parse::<u32>().map_err(|_| invalid())?.max(1)
            }
            // A number without a unit means seconds.
            "ratelimit.period" => {
                let period = if label.value.parse::<u32>().is_ok() {
                    values::rate_period(&format!("{}s", label.value))
                } else {
                    None
                };
                limit.period_ms =
                    period.or_else(|| values::rate_period(label.value)).ok_or_else(invalid)?.0;
            }
            _ if is_about_client_address(option, label.value) => warnings.add(
                *label,
                "is replaced by a limit for each client address; behind a CDN or a load balancer, list its addresses in \
                 the nodes' `http.trusted_proxies`, and remove this label",
            ),
            _ => return Err(unsupported(option)),
        }
    }
    route.filters.rate_limit = Some(limit).filter(|limit| limit.requests != 0);
    Ok(())
}

/// Whether an option of a rate limit says where to find the address of a client behind another proxy.
fn is_about_client_address(option: &str, value: &str) -> bool {
    let headers =
        ["cf-connecting-ip", "fastly-client-ip", "true-client-ip", "x-forwarded-for", "x-real-ip"];
    option.starts_with("ratelimit.sourcecriterion.ipstrategy")
        || (option == "ratelimit.sourcecriterion.requestheadername"
            && headers.contains(&&*value.to_ascii_lowercase()))
}

pub(super) fn buffering<'a>(
    options: &Options<'a>,
    route: &mut HttpRoute,
    warnings: &mut Warnings<'a>,
) -> Result<(), String> {
    for (option, label) in options {
        match option.as_str() {
            "buffering.maxrequestbodybytes" if label.value == "0" => {}
            "buffering.maxrequestbodybytes" => {
                let bytes = values::body_size(label.value).ok_or("has an invalid size")?;
                let limit = &mut route.filters.body_bytes_max;
                *limit = Some(limit.map_or(bytes, |other| other.min(bytes)));
            }
            _ => warnings.ignore(*label, "Fizz's proxy streams all bodies"),
        }
    }
    Ok(())
}
