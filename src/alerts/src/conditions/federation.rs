//! The states of imported services, and the problems of links to other clusters.

use std::collections::BTreeMap;

use fizz_cluster::topology::deployed_imports;
use fizz_model::{
    NeighbourName, ServiceKey, WallTime,
    federation::{ImportSource, ServiceHealth},
    spec::ImportSpec,
};
use fizz_node::{LinkState, NodeView};
use fizz_wire::{AlertKind, Gateway, SubjectKind};

use crate::{
    Assessment, Condition, Evidence, SubjectPrefix,
    assessment::{Deadline, Verdict},
    condition::STEP_TIME_MAX,
};

pub(super) fn assess(
    view: &NodeView,
    evidence: &Evidence,
    now: WallTime,
    assessment: &mut Assessment,
) {
    let links = view.link_states(now);
    assessment.problems(links.iter().filter_map(|(name, state)| link_problem(name, *state)));
    let routes = view.import_routes();
    for (key, import) in deployed_imports(&view.state, &view.projects) {
        let Some(route) = routes.get(&key) else { continue };
        let verdict = match &route.source {
            None => import_down(&key, "import", missing_sources(import, &links)).into(),
            Some(chosen) if chosen.health == ServiceHealth::Healthy => {
                let gateway = evidence.gateway.as_ref();
                let cause = gateway.and_then(|it| missing_port(import, &chosen.source, it));
                assessment.own_problems(
                    view.me,
                    cause.map(|cause| import_down(&key, "import port", cause)),
                );
                Verdict::Ok
            }
            Some(chosen) => {
                let summary = format!("{} is being updated ({})", import.service, chosen.source);
                let overdue =
                    import_down(&key, "import", format!("{summary}, and has no healthy replica"));
                Verdict::changing(
                    summary,
                    Deadline { limit: STEP_TIME_MAX, progress: <_>::default(), overdue },
                )
            }
        };
        assessment.member_of_project(&key, SubjectKind::Import, verdict);
    }
}

fn import_down(key: &ServiceKey, topic: &str, cause: String) -> Condition {
    Condition::new(
        AlertKind::ImportDown,
        key.to_string(),
        topic,
        format!("the import {key} is down"),
    )
    .critical_if(true)
    .in_project(&key.project)
    .because(cause, "fizz federation ls")
}

/// Why no cluster has the service.
fn missing_sources(import: &ImportSpec, links: &BTreeMap<NeighbourName, LinkState>) -> String {
    let service = &import.service;
    let causes = import.from.iter().map(|source| match source {
        ImportSource::Here => format!("{service} has no healthy replica here"),
        ImportSource::Neighbour(name) => match links.get(name) {
            None => format!("{name} is not a neighbour"),
            Some(LinkState::Up) => format!("{name} exports no healthy {service} to this cluster"),
            Some(_) => format!("the link to {name} is not up"),
        },
    });
    causes.collect::<Vec<_>>().join(", and ")
}

/// A port that the import's routes need, and its source does not export. Only gateways know the exported ports.
#[must_use]
pub fn missing_port(
    import: &ImportSpec,
    source: &ImportSource,
    gateway: &Gateway,
) -> Option<String> {
    let service = import.service.to_string();
    let link = gateway.links.iter().find(|it| it.neighbour == source.to_string())?;
    let offer = link.offers.iter().find(|offer| offer.service == service)?;
    let route =
        import.stand_in.x_fizz.forwarding_routes().find(|it| !offer.ports.contains(&it.port))?;
    let exported: Vec<String> = offer.ports.iter().map(u16::to_string).collect();
    Some(format!(
        "its route {} needs port {}, but {source} exports only port {} of {service}",
        route.name(),
        route.port,
        exported.join(", ")
    ))
}

fn link_problem(name: &NeighbourName, state: LinkState) -> Option<Condition> {
    let condition = |title| {
        Condition::new(AlertKind::LinkDown, SubjectPrefix::Neighbour.subject(name), "link", title)
    };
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
