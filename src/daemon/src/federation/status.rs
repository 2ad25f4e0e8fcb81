//! Describes this node's links for the API.

use fizz_federation::LinkReport;
use fizz_node::NodeView;
use fizz_relay::{Connections, Report};
use fizz_wire as wire;

use super::{addresses::Resolved, gateway_config::invited_addresses};

pub(super) fn links(
    view: &NodeView,
    report: &Report,
    resolved: &Resolved,
) -> Vec<wire::GatewayLink> {
    let links = view.state.neighbours().iter().map(|(name, record)| {
        let activity = report.activity.get(&record.link).cloned().unwrap_or_default();
        let link = report.gateway.links.get(&record.link);
        let error = if link.is_some() {
            None
        } else {
            activity.error.or_else(|| {
                invited_addresses(record).iter().find_map(|it| resolved.get(it)?.clone().err())
            })
        };
        wire::GatewayLink {
            neighbour: name.to_string(),
            connected: link.is_some(),
            round_trip_ms: link.and_then(|link| link.round_trip_ms),
            error,
            offers: link.map(offers).unwrap_or_default(),
            imported: connections(activity.imported),
            exported: connections(activity.exported),
        }
    });
    links.collect()
}

fn offers(link: &LinkReport) -> Vec<wire::OfferedService> {
    let offers = link.offers.iter().map(|(service, offer)| wire::OfferedService {
        service: service.to_string(),
        ports: offer.ports.iter().copied().collect(),
        health: offer.health.into(),
    });
    offers.collect()
}

fn connections(Connections { connected, closed, failed }: Connections) -> wire::RelayedConnections {
    wire::RelayedConnections { open: connected.saturating_sub(closed), connected, failed }
}
