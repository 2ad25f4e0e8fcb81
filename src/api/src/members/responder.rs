//! Which node answers a route.

use crate::table::route_map::RouteMap;

/// The node that answers a route. Other nodes forward its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Responder {
    /// Any node, as all have the replicated state.
    Any,
    /// The node that `{id}` names: only it can write its settings, use its runtime and diagnose its machine.
    Named,
    /// The node of the container that `{id}` names.
    OfContainer,
}

/// The responders of all routes.
pub(crate) type Responders = RouteMap<Responder>;
