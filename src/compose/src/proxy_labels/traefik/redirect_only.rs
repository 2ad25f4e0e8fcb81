//! Routers that exist only to redirect, such as from a domain to its `www` host. They have no backend, but a route of Fizz
//! belongs to a service, so it borrows one to which it forwards nothing.

use super::objects::Options;
use crate::{
    proxy_labels::{
        claim::Forwarding,
        matcher::{Match, Matcher},
        older_nodes::NOBODY,
    },
    x_fizz::http::values::{self, DEFAULT_PORT},
};

/// Whether a router leads to no application: to Traefik's `noop` service, or to the container of Traefik itself.
pub(super) fn has_placeholder_backend(router: &Options<'_>, is_on_proxy: bool) -> bool {
    match router.get("service") {
        Some(label) if label.value.contains('@') => label.value == "noop@internal",
        _ => is_on_proxy,
    }
}

/// Completes the route of a router with redirects, so that it forwards no request. The error says why there is no route.
pub(super) fn seal(mut forwarding: Forwarding, matcher: &Matcher) -> Result<Forwarding, String> {
    let route = &mut forwarding.route;
    if matcher.matches(None, None) != Match::No {
        return Err(
            "it redirects any host, which would include the hosts of other projects".to_owned()
        );
    } else if !route.basic_auth.is_empty() || route.filters.forward_auth.is_some() {
        return Err("it has a login, and no service that Fizz can forward to".to_owned());
    }
    // Fizz's proxy applies `deny` before redirects, and `basic_auth` after them.
    route.basic_auth = [values::parse_user(NOBODY)?].into_iter().collect();
    route.port = DEFAULT_PORT;
    Ok(forwarding)
}
