//! Claims: what the original proxy (Traefik, Caddy or nginx-proxy), for which a service's labels were written, does
//! with a set of requests. The reader of each proxy's labels produces them, and they become routes of Fizz's own proxy.

use fizz_model::{
    HostName,
    spec::{HttpRoute, PathMatch},
};

use super::label::{Label, Warnings};
use crate::x_fizz::http::values::ROUTES_MAX;

/// The maximum number of claims in a project: one for each scheme of each route. They are compared in pairs.
pub(super) const CLAIMS_MAX: usize = 2 * ROUTES_MAX;

/// A set of requests, by host and path. The default is all requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Requests {
    /// `None`: any host.
    pub(super) host: Option<HostName>,
    pub(super) path: PathMatch,
}

impl Requests {
    /// Whether it has all requests of the other set.
    pub(super) fn contains(&self, other: &Self) -> bool {
        contains_host(self.host.as_ref(), other.host.as_ref())
            && contains_path(&self.path, &other.path)
    }

    /// Whether a request may be in both sets. The wildcards of the original proxies can stand for several DNS labels.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let reaches = |wide: &Self, narrow: &Self| match (&wide.host, &narrow.host) {
            (Some(wide), Some(narrow)) => {
                let is_below = |domain| narrow.is_within(domain) && narrow.as_str() != domain;
                wide == narrow || wide.wildcard_domain().is_some_and(is_below)
            }
            (None, _) | (_, None) => true,
        };
        (reaches(self, other) || reaches(other, self))
            && (contains_path(&self.path, &other.path) || contains_path(&other.path, &self.path))
    }

    /// The requests that are in both sets, if there are any.
    pub(super) fn intersection(&self, other: &Self) -> Option<Self> {
        let orders = [(self, other), (other, self)];
        let (_, by_host) =
            orders.iter().find(|(a, b)| contains_host(a.host.as_ref(), b.host.as_ref()))?;
        let (_, by_path) = orders.iter().find(|(a, b)| contains_path(&a.path, &b.path))?;
        Some(Self { host: by_host.host.clone(), path: by_path.path.clone() })
    }

    /// How specific the host is: a name ranks above a wildcard, and that above any host.
    pub(super) fn host_rank(&self) -> u8 {
        self.host.as_ref().map_or(0, |host| if host.wildcard_domain().is_some() { 1 } else { 2 })
    }

    /// Whether Fizz prefers a route for these requests to one for the others, if both match.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        (other.host_rank(), other.path.precedence()) < (self.host_rank(), self.path.precedence())
    }
}

fn contains_host(wide: Option<&HostName>, narrow: Option<&HostName>) -> bool {
    wide.is_none_or(|wide| narrow.is_some_and(|narrow| wide.covers(narrow.as_str())))
}

/// Labels have no [`PathMatch::Segments`] other than `/`, so it can be treated as a prefix.
fn contains_path(wide: &PathMatch, narrow: &PathMatch) -> bool {
    match wide {
        PathMatch::Exact(_) => wide == narrow,
        PathMatch::Segments(_) | PathMatch::Prefix(_) => wide.matches(narrow.as_str()),
    }
}

/// The scheme of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scheme {
    Https,
    Http,
}

/// What the original proxy does with requests.
#[derive(Clone, Debug)]
pub(super) enum Action {
    /// It forwards them to the service. The route's host, path and `tls` are not set yet.
    Forward(Box<HttpRoute>),
    /// It redirects them to HTTPS.
    Redirect,
    /// It may restrict access to the service in a way that Fizz cannot, so no route may take them there.
    Protect,
    /// Like `Protect`, for all services.
    Deny,
}

/// What the original proxy does with some requests, and the label that says so.
#[derive(Clone, Debug)]
pub(super) struct Claim<'a> {
    pub(super) label: Label<'a>,
    /// The service that the requests are meant for.
    pub(super) service: &'a str,
    pub(super) requests: Requests,
    pub(super) scheme: Scheme,
    /// Of the claims that match a request, the original proxy follows the one with the highest priority.
    pub(super) priority: i64,
    pub(super) action: Action,
}

/// What has been read from the labels of a project.
#[derive(Default)]
pub(super) struct Findings<'a> {
    pub(super) claims: Vec<Claim<'a>>,
    pub(super) warnings: Warnings<'a>,
}

impl<'a> Findings<'a> {
    pub(super) fn add(&mut self, claim: Claim<'a>) {
        if !self.has_overflowed() {
            self.claims.push(claim);
        }
    }

    /// Whether claims may be missing, among them those that protect others.
    pub(super) fn has_overflowed(&self) -> bool {
        CLAIMS_MAX < self.claims.len()
    }
}
