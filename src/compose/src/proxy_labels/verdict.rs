//! What becomes of the requests of one [`Cell`]. The rule: unless the claims show that the original proxy forwards a
//! request, with restrictions that a route can have too, the request is denied.

use fizz_model::spec::HttpRoute;

use super::{
    claim::{Action, Claim, Scheme},
    matcher::{Cell, Match},
};

/// What becomes of the requests of a cell that arrive by one scheme.
#[derive(Clone, Debug)]
pub(super) enum Verdict<'a, 'b> {
    /// No claim matches them.
    Unmatched,
    /// They are forwarded by this route, which still lacks its host, path and `tls`.
    Forward(&'b Claim<'a>, Box<HttpRoute>),
    /// They are redirected to HTTPS.
    Redirect,
    /// They are denied because of this claim.
    Deny(&'b Claim<'a>),
}

/// The verdicts for HTTPS and for HTTP. `claims` are in the order in which the original proxy tries them.
pub(super) fn decide<'a, 'b>(claims: &[&'b Claim<'a>], cell: &Cell) -> [Verdict<'a, 'b>; 2] {
    let [https, http] =
        [Scheme::Https, Scheme::Http].map(|scheme| decide_scheme(claims, cell, scheme));
    // The restrictions of HTTPS extend to HTTP: the original proxy may redirect HTTP by a setting that is in no label.
    let http = match (&https, &http) {
        (Verdict::Deny(_), Verdict::Redirect) => https.clone(),
        (Verdict::Deny(secure), Verdict::Forward(plain, _))
            if secure.service == plain.service || plain.priority <= secure.priority =>
        {
            https.clone()
        }
        (Verdict::Forward(secure, secure_route), Verdict::Forward(plain, route))
            if secure.service == plain.service && !has_restrictions_of(route, secure_route) =>
        {
            Verdict::Redirect
        }
        // Most unknown middlewares for HTTP are redirects, and a redirect forwards nothing.
        (Verdict::Forward(..), Verdict::Deny(_)) => Verdict::Redirect,
        _ => http,
    };
    [https, http]
}

fn decide_scheme<'a, 'b>(claims: &[&'b Claim<'a>], cell: &Cell, scheme: Scheme) -> Verdict<'a, 'b> {
    let matching = claims.iter().filter(|claim| claim.scheme == scheme).filter_map(|claim| {
        let found = claim.matcher.matches(cell.host.as_ref(), Some(&cell.path));
        (found != Match::No).then_some((*claim, found))
    });
    let matching: Vec<(&Claim<'a>, Match)> = matching.collect();
    let Some(index) = matching.iter().position(|(_, found)| *found == Match::Yes) else {
        let denying = matching.iter().find(|(claim, _)| !matches!(claim.action, Action::Redirect));
        return denying.map_or(Verdict::Unmatched, |(claim, _)| Verdict::Deny(claim));
    };
    let winner = matching[index].0;
    let route = match &winner.action {
        Action::Forward(forwarding) => forwarding.route_for(&cell.path),
        Action::Redirect => return Verdict::Redirect,
        Action::Deny(_) => return Verdict::Deny(winner),
    };
    // The original proxy may give some of the requests to a claim that matches only in part, or has the same priority.
    let rivals = matching.iter().take_while(|(claim, _)| winner.priority <= claim.priority);
    for (rival, found) in rivals {
        let other = match &rival.action {
            Action::Forward(forwarding) => forwarding.route_for(&cell.path),
            Action::Redirect => return Verdict::Redirect,
            Action::Deny(_) => return Verdict::Deny(rival),
        };
        // Another service or port may be a login proxy, and another path may be one that the original proxy hides.
        let is_same_target = (rival.service, other.port) == (winner.service, route.port)
            && (&other.strip, &other.filters.add_prefix)
                == (&route.strip, &route.filters.add_prefix);
        if !(is_same_target || *found == Match::Yes) || !has_restrictions_of(&route, &other) {
            return Verdict::Deny(rival);
        }
    }
    Verdict::Forward(winner, Box::new(route))
}

/// Whether a route forwards no request that the other one keeps from its service.
fn has_restrictions_of(route: &HttpRoute, other: &HttpRoute) -> bool {
    fn has<T: Default + PartialEq>(own: &T, other: &T) -> bool {
        *other == T::default() || own == other
    }
    let filters = &route.filters;
    let others = &other.filters;
    has(&route.basic_auth, &other.basic_auth)
        && has(&filters.allow, &others.allow)
        && has(&filters.forward_auth, &others.forward_auth)
        && has(&filters.redirects, &others.redirects)
        && has(&filters.add_prefix, &others.add_prefix)
}

/// Of claims with the same priority, the most restrictive one is tried first.
pub(super) fn openness(claim: &Claim<'_>) -> u8 {
    match &claim.action {
        Action::Deny(_) => 0,
        Action::Redirect => 1,
        Action::Forward(forwarding) => {
            2 + u8::from(has_restrictions_of(&HttpRoute::new(None, 0), &forwarding.route))
        }
    }
}
