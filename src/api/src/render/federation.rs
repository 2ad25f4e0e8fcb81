//! Lists neighbours, exports and imports, from a [`NodeView`] and the reports of the gateways.

use std::fmt::Display;

use fizz_cluster::{
    state::LinkSide,
    topology::{deployed_exports, deployed_imports},
};
use fizz_model::{NeighbourName, WallTime};
use fizz_node::{LinkState, NodeView};
use fizz_wire as wire;

pub(crate) fn federation(
    view: &NodeView,
    gateways: Vec<wire::Gateway>,
    now: WallTime,
) -> wire::Federation {
    let links = view.link_states(now);
    let routes = view.import_routes();
    let imports = deployed_imports(&view.state, &view.projects).map(|(key, spec)| {
        let chosen = routes.get(&key).and_then(|route| route.source.as_ref());
        wire::ImportedService {
            name: key.to_string(),
            service: spec.service.to_string(),
            from: texts(&spec.from),
            source: chosen.map(|it| it.source.to_string()),
            health: chosen.map(|it| it.health).unwrap_or_default().into(),
        }
    });
    wire::Federation {
        neighbours: links
            .iter()
            .filter_map(|(name, state)| neighbour(view, name, *state, &gateways))
            .collect(),
        exports: exports(view).unwrap_or_default(),
        imports: imports.collect(),
        gateways,
        warnings: vec![],
    }
}

fn exports(view: &NodeView) -> Option<Vec<wire::ExportedService>> {
    let mut deployed = deployed_exports(&view.state, &view.projects).peekable();
    deployed.peek()?;
    view.with_federation(|federation| {
        let exports = deployed.map(|(key, spec)| wire::ExportedService {
            service: key.to_string(),
            ports: spec.ports.iter().copied().collect(),
            to: texts(&spec.to),
            health: federation.replicas(&key).0.into(),
        });
        exports.collect()
    })
}

fn neighbour(
    view: &NodeView,
    name: &NeighbourName,
    state: LinkState,
    gateways: &[wire::Gateway],
) -> Option<wire::Neighbour> {
    let record = view.state.neighbours().get(name)?;
    let (role, expires) = match &record.side {
        LinkSide::Host(invitation) => (wire::LinkRole::Host, Some(invitation.expires)),
        LinkSide::Guest(_) => (wire::LinkRole::Guest, None),
    };
    let links =
        || gateways.iter().flat_map(|it| &it.links).filter(|link| link.neighbour == name.as_str());
    let nearest = links()
        .filter(|link| link.connected)
        .min_by_key(|link| link.round_trip_ms.unwrap_or(u64::MAX));
    let relay_errors =
        gateways.iter().filter_map(|it| Some(format!("{}: {}", it.node_name, it.error.as_ref()?)));
    let mut errors = relay_errors.chain(links().filter_map(|link| link.error.clone()));
    let mut connected: Vec<String> =
        view.connected_gateways(name).map(|node| view.name_of(node)).collect();
    connected.sort();
    let is_invitation = matches!(state, LinkState::Invited | LinkState::Expired);
    Some(wire::Neighbour {
        name: name.to_string(),
        state: state.name().into(),
        role,
        created_ms: record.created.0,
        expires_ms: if is_invitation { expires.map(|it| it.0) } else { None },
        gateways: connected,
        round_trip_ms: nearest.and_then(|link| link.round_trip_ms),
        error: if state == LinkState::Up { None } else { errors.next() },
        offers: nearest.map(|link| link.offers.clone()).unwrap_or_default(),
    })
}

fn texts(items: impl IntoIterator<Item = impl Display>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}
