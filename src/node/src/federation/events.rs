//! Finds the events about links and imports, by comparing views. Every node has them, not only the gateways.

use std::collections::BTreeMap;

use fizz_model::{NeighbourName, ServiceKey, WallTime, federation::ImportSource};

use super::view::LinkState;
use crate::{ApiEvent, BaseView, EventSubject};

/// The states of links and the sources of imports at one time.
#[derive(Debug)]
pub struct FederationSnapshot {
    links: BTreeMap<NeighbourName, LinkState>,
    sources: BTreeMap<ServiceKey, Option<ImportSource>>,
}

impl FederationSnapshot {
    /// Those of a view.
    #[must_use]
    pub fn new(view: &BaseView, now: WallTime) -> Self {
        let sources = view
            .import_routes()
            .into_iter()
            .map(|(key, route)| (key, route.source.map(|it| it.source)));
        Self { links: view.link_states(now), sources: sources.collect() }
    }

    /// The events that lead from an earlier state to this one.
    #[must_use]
    pub fn events_since(&self, earlier: &Self) -> Vec<ApiEvent> {
        let changed = self.links.iter().filter(|(name, state)| match earlier.links.get(*name) {
            // A new link has not connected yet.
            None | Some(LinkState::Invited) if **state == LinkState::Down => false,
            before => before != Some(state),
        });
        let removed = earlier.links.keys().filter(|name| !self.links.contains_key(*name));
        let links = changed
            .map(|(name, state)| (name, state.name()))
            .chain(removed.map(|name| (name, "removed")));
        let links = links.map(|(name, state)| {
            event("federation.link", EventSubject::Neighbour(name.clone()), Some(state.to_owned()))
        });
        let moved = self
            .sources
            .iter()
            .filter(|(key, source)| earlier.sources.get(*key).unwrap_or(&None) != *source);
        let imports = moved.map(|(key, source)| {
            event(
                "federation.import",
                EventSubject::Service(key.clone()),
                source.as_ref().map(ToString::to_string),
            )
        });
        links.chain(imports).collect()
    }
}

fn event(kind: &'static str, subject: EventSubject, state: Option<String>) -> ApiEvent {
    ApiEvent { kind, subject, state, reason: None, exit_code: None, activity: None }
}
