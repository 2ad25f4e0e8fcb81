//! Turns claims into routes of Fizz's HTTP proxy. A [`Claim`] is what the original proxy (Traefik, Caddy or
//! nginx-proxy) would do with a set of requests, according to a label. It *protects* them if that proxy may restrict
//! access in a way that Fizz cannot.
//!
//! Claims are taken in the order in which the original proxy tries them. One that forwards becomes a route, unless an
//! earlier one is an [`Obstacle`]. Then the claims for HTTP and HTTPS that agree are merged.

use std::{cmp::Reverse, collections::BTreeMap};

use fizz_model::{
    HostName,
    spec::{HttpRoute, RouteTls},
};

use super::{
    claim::{Action, CLAIMS_MAX, Claim, Requests, Scheme},
    label::Warnings,
};

/// Why an earlier claim keeps a later one from becoming a route.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// The routes do what the original proxy does without it.
    Redundant,
    /// The earlier claim gets all its requests.
    Shadowed,
    /// It would forward requests that the earlier claim protects.
    Bypasses,
}

/// The routes of each service. `written` has the routes of `x-fizz.http` with their services; these keep their requests.
pub(super) fn resolve<'a>(
    mut claims: Vec<Claim<'a>>,
    written: &[(&str, HttpRoute)],
    warnings: &mut Warnings<'a>,
) -> BTreeMap<&'a str, Vec<HttpRoute>> {
    let narrowed = narrowed_claims(&claims);
    claims.extend(narrowed);
    claims
        .sort_by_key(|claim| (claim.scheme, Reverse(claim.priority), openness(claim), claim.label));
    let mut accepted: Vec<Claim<'a>> = Vec::new();
    for mut claim in claims {
        let earlier =
            accepted.iter().find_map(|earlier| Some((obstacle(earlier, &claim)?, earlier)));
        if let Some((obstacle, earlier)) = earlier {
            report(obstacle, earlier, &claim, warnings);
            if obstacle != Obstacle::Bypasses || users(&claim).is_none() {
                continue;
            }
            claim.action = Action::Protect;
        } else if let Some(owner) = written_owner(&claim, written) {
            let reason = format!("`x-fizz.http` of `{owner}` has a route for {}", describe(&claim));
            warnings.refuse(claim.label.unsupported(reason));
            continue;
        }
        accepted.push(claim);
    }
    merge_schemes(accepted)
}

/// Copies of claims for the more specific hosts of claims that they outrank. Fizz looks at the host first, so without a
/// copy `/api` of any host would lose its requests to a route for all paths of one host.
fn narrowed_claims<'a>(claims: &[Claim<'a>]) -> Vec<Claim<'a>> {
    let pairs = claims.iter().flat_map(|wide| claims.iter().map(move |other| (wide, other)));
    pairs.filter_map(|(wide, other)| narrow(wide, other)).take(CLAIMS_MAX).collect()
}

/// A claim for the requests that the original proxy gives to `wide`, and Fizz would give to `other`.
fn narrow<'a>(wide: &Claim<'a>, other: &Claim<'a>) -> Option<Claim<'a>> {
    let (Action::Forward(route), Action::Forward(other_route)) = (&wide.action, &other.action)
    else {
        return None;
    };
    let is_inverted = wide.scheme == other.scheme
        && route.source == other_route.source
        && other.priority < wide.priority
        && wide.requests.host_rank() < other.requests.host_rank();
    if !is_inverted || (wide.service, route.port) == (other.service, other_route.port) {
        return None;
    }
    let requests = wide.requests.intersection(&other.requests)?;
    (requests != other.requests).then(|| Claim { requests, ..wide.clone() })
}

/// Of claims with the same priority, the most restrictive one is first.
fn openness(claim: &Claim<'_>) -> u8 {
    match &claim.action {
        Action::Protect | Action::Deny => 0,
        Action::Redirect => 1,
        Action::Forward(route) => 2 + u8::from(route.basic_auth.is_empty()),
    }
}

/// The users of a claim that forwards only requests with basic authentication.
fn users<'a>(claim: &'a Claim<'_>) -> Option<&'a BTreeMap<String, String>> {
    match &claim.action {
        Action::Forward(route) => Some(&route.basic_auth).filter(|users| !users.is_empty()),
        Action::Redirect | Action::Protect | Action::Deny => None,
    }
}

/// All claims for HTTPS are earlier than those for HTTP, and their protection extends to HTTP: the original proxy may
/// redirect HTTP by a setting that is in no label.
fn obstacle(earlier: &Claim<'_>, claim: &Claim<'_>) -> Option<Obstacle> {
    let Action::Forward(route) = &claim.action else { return None };
    if !earlier.requests.overlaps(&claim.requests) {
        return None;
    }
    let is_same_service = earlier.service == claim.service;
    let is_contained = earlier.requests.contains(&claim.requests);
    match &earlier.action {
        Action::Deny => Some(Obstacle::Bypasses),
        Action::Protect => is_same_service.then_some(Obstacle::Bypasses),
        Action::Redirect => is_contained.then_some(Obstacle::Redundant),
        Action::Forward(_) if earlier.scheme != claim.scheme => {
            let loses_users = users(earlier).is_some() && users(claim).is_none();
            (is_same_service && loses_users).then_some(Obstacle::Bypasses)
        }
        Action::Forward(other) if is_contained && is_same_service && other == route => {
            (earlier.requests == claim.requests).then_some(Obstacle::Redundant)
        }
        Action::Forward(other) => {
            let outranks = other.source == route.source && claim.priority < earlier.priority;
            if earlier.requests == claim.requests || (is_contained && outranks) {
                return Some(Obstacle::Shadowed);
            }
            let changes_users = users(earlier).is_some() && users(earlier) != users(claim);
            (is_same_service && changes_users && claim.requests.precedes(&earlier.requests))
                .then_some(Obstacle::Bypasses)
        }
    }
}

fn report<'a>(
    obstacle: Obstacle,
    earlier: &Claim<'_>,
    claim: &Claim<'a>,
    warnings: &mut Warnings<'a>,
) {
    let (requests, other, service) = (describe(claim), earlier.label.name, earlier.label.service);
    let reason = match obstacle {
        Obstacle::Redundant => return,
        Obstacle::Shadowed => format!("`{other}` of `{service}` matches the same requests"),
        Obstacle::Bypasses => {
            format!("it would allow requests that `{other}` of `{service}` may restrict")
        }
    };
    let advice = "change that, or define the service's routes in `x-fizz.http`";
    warnings.add(claim.label, format!("creates no route for {requests}: {reason}; {advice}"));
}

/// The requests of a claim as a URL in backticks.
fn describe(claim: &Claim<'_>) -> String {
    let scheme = match claim.scheme {
        Scheme::Https => "https",
        Scheme::Http => "http",
    };
    let host = claim.requests.host.as_ref().map_or("*", HostName::as_str);
    format!("`{scheme}://{host}{}`", claim.requests.path.as_str())
}

/// The service whose written route is for the same requests as a claim that forwards.
fn written_owner<'a>(claim: &Claim<'_>, written: &[(&'a str, HttpRoute)]) -> Option<&'a str> {
    let route = to_route(claim)?;
    written.iter().find(|(_, other)| other.conflicts_with(&route)).map(|(owner, _)| *owner)
}

/// The route for a claim that forwards.
fn to_route(claim: &Claim<'_>) -> Option<HttpRoute> {
    let Action::Forward(route) = &claim.action else { return None };
    let Requests { host, path } = claim.requests.clone();
    let tls = match claim.scheme {
        Scheme::Https => RouteTls::Redirect,
        Scheme::Http => RouteTls::Off,
    };
    Some(HttpRoute { host, path, tls, ..HttpRoute::clone(route) })
}

/// The routes of each service, sorted by host and path. Routes that differ only in their scheme become one.
fn merge_schemes(mut claims: Vec<Claim<'_>>) -> BTreeMap<&str, Vec<HttpRoute>> {
    claims.sort_by(|a, b| (&a.requests, a.scheme).cmp(&(&b.requests, b.scheme)));
    let mut services: BTreeMap<&str, Vec<HttpRoute>> = BTreeMap::new();
    for claim in claims {
        let Some(route) = to_route(&claim) else { continue };
        let routes = services.entry(claim.service).or_default();
        let by_https = HttpRoute { tls: RouteTls::Redirect, ..route.clone() };
        match routes.last_mut().filter(|last| **last == by_https) {
            Some(last) => last.tls = RouteTls::Optional,
            None => routes.push(route),
        }
    }
    services
}
