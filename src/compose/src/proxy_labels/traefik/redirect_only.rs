//! Routers that exist only to redirect, such as from a domain to its `www` host. They have no backend, but a route of Fizz
//! belongs to a service, so it borrows one to which it forwards nothing.

use std::rc::Rc;

use super::objects::Options;
use crate::{
    proxy_labels::{
        claim::{Action, Findings, Forwarding},
        label::Service,
        matcher::{Match, Matcher},
        older_nodes::NOBODY,
    },
    x_fizz::http::values,
};

/// Whether a router leads to no application: to Traefik's `noop` service, or to the container of Traefik itself.
pub(super) fn has_placeholder_backend(router: &Options<'_>, is_on_proxy: bool) -> bool {
    match router.get("service") {
        Some(label) if label.value.contains('@') => label.value == "noop@internal",
        _ => is_on_proxy,
    }
}

/// Keeps the route of a router with redirects from forwarding any request. The error says why there is no route.
pub(super) fn seal(mut forwarding: Forwarding, matcher: &Matcher) -> Result<Forwarding, String> {
    let route = &mut forwarding.route;
    if matcher.matches(None, None) != Match::No {
        return Err(
            "it is not limited to named hosts, so it would redirect the hosts of other projects"
                .to_owned(),
        );
    } else if !route.basic_auth.is_empty() || route.filters.forward_auth.is_some() {
        return Err("it has a login, and no service that Fizz can forward to".to_owned());
    }
    // Fizz's proxy applies `deny` before redirects, and `basic_auth` after them.
    route.basic_auth = [values::parse_user(NOBODY)?].into_iter().collect();
    Ok(forwarding)
}

fn is_sealed(forwarding: &Forwarding) -> bool {
    let users = forwarding.route.basic_auth.iter().map(|(name, hash)| format!("{name}:{hash}"));
    users.eq([NOBODY])
}

/// Gives the sealed routes the service and the port of another route. A container is ready when the ports of its routes
/// accept connections, so any other port would delay its updates.
pub(super) fn assign_service<'a>(labelled: &[Service<'a>], findings: &mut Findings<'a>) {
    let find = |name: &str| labelled.iter().find(|service| service.name == name);
    let is_routable = |service: &Service<'_>| {
        service.takes_derived_routes() && values::unroutable_reason(service.node).is_none()
    };
    let owner = findings.claims.iter().find_map(|claim| {
        let Action::Forward(forwarding) = &claim.action else { return None };
        let can_own = !is_sealed(forwarding) && find(claim.service).is_some_and(is_routable);
        can_own.then_some((claim.service, forwarding.route.port))
    });
    for claim in &mut findings.claims {
        let Action::Forward(forwarding) = &mut claim.action else { continue };
        if !is_sealed(forwarding) {
            continue;
        }
        if let Some(owner) = owner {
            (claim.service, Rc::make_mut(forwarding).route.port) = owner;
        } else {
            let reason =
                "it only redirects, and needs a service that has another route from labels";
            let unsupported = claim.label.unsupported(reason);
            if find(claim.label.service).is_some_and(|service| !service.is_active) {
                findings.proxy_warnings.refuse(unsupported.clone());
            }
            claim.action = Action::Deny(unsupported);
        }
    }
}
