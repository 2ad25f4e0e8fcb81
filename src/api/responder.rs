//! Which node answers a route.

use axum::http::Method;

/// The node that answers a route. Other nodes forward its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Responder {
    /// Any node, as all have the replicated state.
    Any,
    /// The node that `{id}` names: only it can write its settings, use its runtime and diagnose its machine.
    Named,
    /// The node of the container that `{id}` names.
    OfContainer,
}

/// The responders of all routes.
#[derive(Debug, Default)]
pub(super) struct Responders(Vec<(&'static str, Method, Responder)>);

impl Responders {
    /// Adds the responder of a route.
    pub(super) fn add(&mut self, path: &'static str, method: Method, responder: Responder) {
        self.0.push((path, method, responder));
    }

    /// The responder of a route. A route for GET also answers HEAD.
    pub(super) fn get(&self, path: &str, method: &Method) -> Responder {
        let method = if method == Method::HEAD { &Method::GET } else { method };
        let found =
            self.0.iter().find(|(route, route_method, _)| *route == path && route_method == method);
        found.map_or(Responder::Any, |(_, _, responder)| *responder)
    }
}
