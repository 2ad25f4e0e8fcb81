//! Which node answers a route.

use super::route_map::RouteMap;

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
pub(super) type Responders = RouteMap<Responder>;
