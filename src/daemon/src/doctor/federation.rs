//! The facts about the links to other clusters.

use fizz_doctor::{FederationFacts, LinkFacts, LinkProblem};
use fizz_model::WallTime;
use fizz_node::{LinkState, NodeView};
use fizz_wire::Gateway;

/// `gateway` describes this node, and has no links if the node is none.
pub(super) fn facts(view: &NodeView, gateway: Gateway, now: WallTime) -> FederationFacts {
    let links = view.link_states(now).into_iter().map(|(name, state)| {
        let own = gateway.links.iter().find(|link| link.neighbour == name.as_str());
        let problem = match state {
            LinkState::Up if own.is_some_and(|link| !link.connected) => Some(LinkProblem::DownHere),
            LinkState::Invited | LinkState::Up => None,
            LinkState::Expired => Some(LinkProblem::Expired),
            LinkState::Down => Some(LinkProblem::Down),
            LinkState::UsedTwice => Some(LinkProblem::UsedTwice),
        };
        LinkFacts {
            neighbour: name.to_string(),
            problem,
            error: own.and_then(|link| link.error.clone()),
        }
    });
    FederationFacts { links: links.collect(), relay_error: gateway.error }
}
