//! Turns the claims for one original proxy into routes of Fizz's HTTP proxy.
//!
//! The two proxies choose differently: the original one by priorities, and Fizz's by the most specific host and path.
//! So each [`Cell`] gets its own [`Verdict`], from the least specific cell to the most specific one. A cell gets a
//! route if the routes so far would do something else with its requests.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use fizz_model::{
    HostName,
    spec::{HttpRoute, PathMatch, RouteTls, ThirdPartyProxy},
};

use super::{
    claim::{Action, Claim, Scheme},
    label::{Label, Warnings},
    matcher::{Cell, Match, Names, contains_path, host_rank},
    verdict::{self, Verdict},
};
use crate::x_fizz::http::values::{self, ROUTES_MAX};

/// The maximum number of cells for one proxy. Each is compared with all claims for its host.
const CELLS_MAX: usize = 4 * ROUTES_MAX;

/// The reason that clients are told. The label stays in the warning, as it may reveal details of the project.
const DENIED: &str = "the labels of another proxy may restrict this request in a way that Fizz does not support; \
                      `fizz config` shows the label";

/// The routes of a project, with their services.
pub(super) type Routes<'a> = Vec<(&'a str, HttpRoute)>;

/// The claims have more cells than [`CELLS_MAX`].
pub(super) struct TooManyCells;

/// What the routes for one proxy depend on, other than its claims.
pub(super) struct Resolver<'a, 'b> {
    pub(super) source: ThirdPartyProxy,
    /// The routes in `x-fizz.http`, and those for other proxies. They keep their requests.
    pub(super) taken: &'b Routes<'a>,
    /// The services that can get derived routes.
    pub(super) routable: &'b BTreeSet<&'a str>,
    pub(super) warnings: &'b mut Warnings<'a>,
}

/// A route that has been derived.
struct Derived<'a> {
    service: &'a str,
    /// The label that it comes from.
    label: Label<'a>,
    route: HttpRoute,
}

/// The derived routes by host, each list in ascending precedence.
type Table<'a> = BTreeMap<Option<HostName>, Vec<Derived<'a>>>;

impl<'a> Resolver<'a, '_> {
    pub(super) fn resolve(
        mut self,
        mut claims: Vec<Claim<'a>>,
    ) -> Result<Routes<'a>, TooManyCells> {
        claims
            .sort_by_key(|claim| (Reverse(claim.priority), verdict::openness(claim), claim.label));
        let names: BTreeMap<Label<'a>, Names> = names_by_label(&claims);
        let named_hosts: BTreeSet<&HostName> =
            names.values().flat_map(|names| &names.hosts).collect();
        let mut hosts: Vec<Option<&HostName>> =
            named_hosts.into_iter().map(Some).chain([None]).collect();
        hosts.sort_by_key(|host| host_rank(*host));
        let mut budget = CELLS_MAX.checked_sub(hosts.len()).ok_or(TooManyCells)?;
        let mut table = Table::new();
        let mut followed = BTreeSet::new();
        // The labels of the redirects to HTTPS that lead to a route, or to a denial that has its own warning.
        let mut answered = BTreeSet::new();
        for host in hosts {
            let may_match = |claim: &&Claim<'a>| claim.matcher.matches(host, None) != Match::No;
            let claims: Vec<&Claim<'a>> = claims.iter().filter(may_match).collect();
            let paths = paths(&claims, &names, wider_routes(&table, host));
            budget = budget.checked_sub(paths.len() - 1).ok_or(TooManyCells)?;
            for path in paths {
                let cell = Cell { host: host.cloned(), path };
                let verdicts = verdict::decide(&claims, &cell);
                followed.extend(verdicts.iter().filter_map(|verdict| match verdict {
                    Verdict::Forward(claim, _) => Some(claim.label),
                    Verdict::Unmatched | Verdict::Redirect | Verdict::Deny(_) => None,
                }));
                if matches!(verdicts[0], Verdict::Forward(..) | Verdict::Deny(_)) {
                    let matching = claims
                        .iter()
                        .filter(|it| it.matcher.matches(host, Some(&cell.path)) != Match::No);
                    answered.extend(matching.map(|claim| claim.label));
                }
                let routes = self.routes_of_cell(&cell, verdicts, &table, &names);
                table.entry(cell.host).or_default().extend(routes);
            }
        }
        for claim in claims.iter().filter(|claim| !followed.contains(&claim.label)) {
            match claim.action {
                Action::Forward(_) => {
                    let reason = "other labels get or may restrict all its requests";
                    self.warnings.refuse_unless_warned(claim.label.unsupported(reason));
                }
                Action::Redirect
                    if !answered.contains(&claim.label)
                        && self.routable.contains(claim.service) =>
                {
                    let reason =
                        "it only redirects to HTTPS, and no label serves these requests over HTTPS";
                    self.warnings.refuse(claim.label.unsupported(reason));
                }
                Action::Redirect | Action::Deny(_) => {}
            }
        }
        let mut routes: Routes<'a> =
            table.into_values().flatten().map(|derived| (derived.service, derived.route)).collect();
        routes.sort_by(|(_, a), (_, b)| (&a.host, &a.path).cmp(&(&b.host, &b.path)));
        Ok(routes)
    }

    /// The routes that a cell needs in addition to those of the wider cells.
    fn routes_of_cell(
        &mut self,
        cell: &Cell,
        [https, http]: [Verdict<'a, '_>; 2],
        table: &Table<'a>,
        names: &BTreeMap<Label<'a>, Names>,
    ) -> Vec<Derived<'a>> {
        let wider_http = find(table, cell, Scheme::Http);
        // A route for HTTPS also redirects or denies HTTP.
        let must_redirect =
            !matches!(http, Verdict::Forward(..)) && wider_http.is_some_and(forwards_http);
        let wider_https = find(table, cell, Scheme::Https);
        let secure = self.route(cell, Scheme::Https, &https, (wider_https, must_redirect), names);
        let plain = match (&http, wider_http) {
            (Verdict::Unmatched | Verdict::Redirect | Verdict::Deny(_), _) if secure.is_some() => {
                None
            }
            (Verdict::Deny(_), _) if matches!(https, Verdict::Deny(_)) && !must_redirect => None,
            (Verdict::Forward(..), Some(wider)) if !forwards_http(wider) => {
                self.route(cell, Scheme::Http, &http, (None, true), names)
            }
            _ => self.route(cell, Scheme::Http, &http, (wider_http, secure.is_some()), names),
        };
        match (secure, plain) {
            (Some(mut secure), Some(plain))
                if is_same_but_for_requests(&secure, plain.service, &plain.route) =>
            {
                secure.route.tls = RouteTls::Optional;
                vec![secure]
            }
            (secure, plain) => secure.into_iter().chain(plain).collect(),
        }
    }

    /// The route for a verdict. There is none if the `wider` route has the same effect, unless it `is_required`.
    fn route(
        &mut self,
        cell: &Cell,
        scheme: Scheme,
        verdict: &Verdict<'a, '_>,
        (wider, is_required): (Option<&Derived<'a>>, bool),
        names: &BTreeMap<Label<'a>, Names>,
    ) -> Option<Derived<'a>> {
        let exposing = wider.filter(|wider| match scheme {
            Scheme::Https => wider.route.forwards(),
            Scheme::Http => forwards_http(wider),
        });
        let is_named =
            |claim: &Claim<'a>| names.get(&claim.label).is_some_and(|names| names.has(cell));
        let (service, label, route) = match verdict {
            Verdict::Forward(claim, route) => {
                let is_same = wider
                    .is_some_and(|wider| is_same_but_for_requests(wider, claim.service, route));
                if is_same && !is_required && !is_named(claim) {
                    return None;
                }
                (claim.service, claim.label, HttpRoute::clone(route))
            }
            // A named host is denied even if no route of this project would get it, as one of another project may.
            Verdict::Deny(claim) if exposing.is_none() => {
                let is_needed = wider.is_none() || (scheme == Scheme::Https && is_required);
                let is_own =
                    cell.host.is_some() && is_named(claim) && self.routable.contains(claim.service);
                (is_needed && is_own).then(|| (claim.service, claim.label, self.denial()))?
            }
            Verdict::Deny(_) | Verdict::Unmatched | Verdict::Redirect => {
                exposing.map(|wider| (wider.service, wider.label, self.denial()))?
            }
        };
        let tls = if scheme == Scheme::Https { RouteTls::Redirect } else { RouteTls::Off };
        let route = HttpRoute { host: cell.host.clone(), path: cell.path.clone(), tls, ..route };
        let url = describe(cell, scheme);
        if let Some((owner, _)) = self.taken.iter().find(|(_, other)| other.conflicts_with(&route))
        {
            if route.forwards() {
                let reason = format!("`x-fizz.http` of `{owner}` has a route for {url}");
                self.warnings.refuse(label.unsupported(reason));
            }
            return None;
        }
        if let (Verdict::Deny(claim), Some(_)) = (verdict, exposing) {
            let other = claim.label.name;
            let owner = claim.label.service;
            let message = format!(
                "does not apply to {url}, which is denied: Fizz can't follow `{other}` of `{owner}`, which may restrict \
                 those requests; change that, or define the service's routes in `x-fizz.http`"
            );
            if claim.label != label {
                self.warnings.add(label, message);
            }
        }
        Some(Derived { service, label, route })
    }

    fn denial(&self) -> HttpRoute {
        let mut route =
            HttpRoute { source: Some(self.source), ..HttpRoute::new(None, values::DEFAULT_PORT) };
        route.filters.deny = Some(DENIED.to_owned());
        route
    }
}

/// The hosts and paths that each label names.
fn names_by_label<'a>(claims: &[Claim<'a>]) -> BTreeMap<Label<'a>, Names> {
    let mut by_label: BTreeMap<Label<'a>, Names> = BTreeMap::new();
    for claim in claims {
        let names = by_label.entry(claim.label).or_default();
        let own = claim.matcher.names();
        names.hosts.extend(own.hosts);
        names.paths.extend(own.paths);
    }
    by_label
}

/// The paths of the cells of a host, in ascending precedence. Stripped prefixes count too, as a route strips only one.
fn paths<'a: 'b, 'b>(
    claims: &[&Claim<'a>],
    names: &BTreeMap<Label<'a>, Names>,
    wider_routes: impl Iterator<Item = &'b Derived<'a>>,
) -> Vec<PathMatch> {
    let mut paths = BTreeSet::from([PathMatch::default()]);
    paths.extend(wider_routes.map(|derived| derived.route.path.clone()));
    for claim in claims {
        paths.extend(names.get(&claim.label).into_iter().flat_map(|names| &names.paths).cloned());
        if let Action::Forward(forwarding) = &claim.action {
            let prefixes = forwarding.prefixes.iter().cloned().map(PathMatch::Prefix);
            paths.extend(prefixes.map(values::normalise_path));
        }
    }
    let mut paths: Vec<PathMatch> = paths.into_iter().collect();
    paths.sort_by_key(PathMatch::precedence);
    paths
}

/// The routes that can get requests for a host, in the order in which Fizz's proxy tries them.
fn wider_routes<'a, 'b>(
    table: &'b Table<'a>,
    host: Option<&HostName>,
) -> impl Iterator<Item = &'b Derived<'a>> + use<'a, 'b> {
    let parent = host.and_then(|host| host.as_str().split_once('.'));
    let wildcard = parent.and_then(|(_, domain)| format!("*.{domain}").parse::<HostName>().ok());
    let hosts = [host.cloned().map(Some), wildcard.map(Some), Some(None)].into_iter().flatten();
    hosts.filter_map(|host| table.get(&host)).flat_map(|routes| routes.iter().rev())
}

/// The route that would get the requests of a cell.
fn find<'a, 'b>(table: &'b Table<'a>, cell: &Cell, scheme: Scheme) -> Option<&'b Derived<'a>> {
    wider_routes(table, cell.host.as_ref()).find(|Derived { route, .. }| {
        (scheme == Scheme::Http || route.tls.serves_https())
            && contains_path(&route.path, &cell.path)
    })
}

fn forwards_http(derived: &Derived<'_>) -> bool {
    derived.route.forwards() && derived.route.tls.forwards_http()
}

/// Whether two routes differ only in their hosts, paths and schemes.
fn is_same_but_for_requests(derived: &Derived<'_>, service: &str, route: &HttpRoute) -> bool {
    let HttpRoute { host, path, tls, .. } = derived.route.clone();
    derived.service == service && derived.route == HttpRoute { host, path, tls, ..route.clone() }
}

/// The requests of a cell as a URL in backticks.
fn describe(cell: &Cell, scheme: Scheme) -> String {
    let scheme = match scheme {
        Scheme::Https => "https",
        Scheme::Http => "http",
    };
    format!(
        "`{scheme}://{}{}`",
        cell.host.as_ref().map_or("*", HostName::as_str),
        cell.path.as_str()
    )
}
