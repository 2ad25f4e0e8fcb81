//! Claims: what the original proxy (Traefik, Caddy or nginx-proxy), for which a service's labels were written, does
//! with a set of requests. The reader of each proxy's labels produces them, and they become routes of Fizz's own proxy.

use std::rc::Rc;

use fizz_model::spec::{HttpRoute, PathMatch};

use super::{
    label::{Label, Unsupported, Warnings},
    matcher::Matcher,
};
use crate::x_fizz::http::values::{self, ROUTES_MAX};

/// The maximum number of claims for one proxy: one for each scheme of each route.
const CLAIMS_MAX: usize = 2 * ROUTES_MAX;

/// The scheme of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scheme {
    Https,
    Http,
}

/// What the original proxy does with requests.
#[derive(Clone, Debug)]
pub(super) enum Action<'a> {
    /// It forwards them to the service.
    Forward(Rc<Forwarding>),
    /// It redirects them to HTTPS.
    Redirect,
    /// It does something that Fizz cannot do, and that may restrict access.
    Deny(Unsupported<'a>),
}

/// How requests are forwarded.
#[derive(Clone, Debug)]
pub(super) struct Forwarding {
    /// The route. Its host, path and `tls` are not set yet.
    pub(super) route: HttpRoute,
    /// The first of these prefixes that a path has is removed.
    pub(super) prefixes: Vec<String>,
    /// What replaces a removed prefix. It has no final slash.
    pub(super) replacement: String,
}

impl From<HttpRoute> for Forwarding {
    fn from(route: HttpRoute) -> Self {
        Self { route, prefixes: Vec::new(), replacement: String::new() }
    }
}

impl Forwarding {
    /// The route for the paths of one cell, still without its host, path and `tls`.
    pub(super) fn route_for(&self, paths: &PathMatch) -> HttpRoute {
        let mut route = self.route.clone();
        if let Some(prefix) =
            self.prefixes.iter().find(|prefix| paths.as_str().starts_with(*prefix))
        {
            route.strip = values::prefix_to_strip(prefix);
            let added = route.filters.add_prefix.take().unwrap_or_default() + &self.replacement;
            route.filters.add_prefix = Some(added).filter(|added| !added.is_empty());
        }
        route
    }
}

/// What the original proxy does with some requests, and the label that says so.
#[derive(Clone, Debug)]
pub(super) struct Claim<'a> {
    pub(super) label: Label<'a>,
    /// The service that the requests are meant for.
    pub(super) service: &'a str,
    pub(super) matcher: Rc<Matcher>,
    pub(super) scheme: Scheme,
    /// Of the claims that match a request, the original proxy follows the one with the highest priority.
    pub(super) priority: i64,
    pub(super) action: Action<'a>,
}

/// What has been read from the labels of a project.
#[derive(Default)]
pub(super) struct Findings<'a> {
    pub(super) claims: Vec<Claim<'a>>,
    pub(super) warnings: Warnings<'a>,
    /// The warnings about the proxy's own service that are shown although that service gets no routes.
    pub(super) proxy_warnings: Warnings<'a>,
}

impl<'a> Findings<'a> {
    pub(super) fn add(&mut self, claim: Claim<'a>) {
        if !self.has_overflowed() {
            self.claims.push(claim);
        }
    }

    /// Whether claims may be missing, among them those that protect others.
    pub(super) fn has_overflowed(&self) -> bool {
        self.claims.len() > CLAIMS_MAX
    }
}
