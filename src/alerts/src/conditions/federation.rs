//! The problems of links to other clusters, and of imported services.

use fizz_cluster::topology::deployed_imports;
use fizz_model::{NeighbourName, WallTime, federation::ImportSource};
use fizz_node::{LinkState, NodeView};
use fizz_wire::AlertKind;

use crate::Condition;

pub(super) fn problems(view: &NodeView, now: WallTime) -> Vec<Condition> {
    let (links, routes) = (view.link_states(now), view.import_routes());
    let imports = deployed_imports(&view.state, &view.projects);
    let unavailable =
        imports.filter(|(key, _)| routes.get(key).is_some_and(|route| route.source.is_none()));
    let imports = unavailable.map(|(key, import)| {
        let service = &import.service;
        let cause = |source: &ImportSource| match source {
            ImportSource::Here => format!("{service} has no healthy replica here"),
            ImportSource::Neighbour(name) => match links.get(name) {
                None => format!("{name} is not a neighbour"),
                Some(LinkState::Up) => {
                    format!("{name} exports no healthy {service} to this cluster")
                }
                Some(_) => format!("the link to {name} is not up"),
            },
        };
        let causes: Vec<String> = import.from.iter().map(cause).collect();
        Condition::new(
            AlertKind::ImportDown,
            key.to_string(),
            "import",
            format!("the import {key} is down"),
        )
        .critical_if(true)
        .in_project(&key.project)
        .because(causes.join(", and "), "fizz federation ls")
    });
    links.iter().filter_map(|(name, state)| link_problem(name, *state)).chain(imports).collect()
}

fn link_problem(name: &NeighbourName, state: LinkState) -> Option<Condition> {
    let condition =
        |title| Condition::new(AlertKind::LinkDown, format!("neighbour:{name}"), "link", title);
    match state {
        LinkState::Invited | LinkState::Expired | LinkState::Up => None,
        LinkState::Down => Some(
            condition(format!("the link to {name} is down"))
                .because("no gateway is connected to it", "fizz federation ls"),
        ),
        LinkState::UsedTwice => Some(
            condition(format!("several clusters have used the invitation for {name}"))
                .critical_if(true)
                .because(
                    "the token may have been stolen, so none of them is trusted",
                    format!("fizz federation rm {name}"),
                ),
        ),
    }
}
