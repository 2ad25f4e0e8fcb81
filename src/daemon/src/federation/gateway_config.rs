//! Derives the relay's configuration from a view. It does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use fizz_cluster::{
    state::{InvitationRecord, LinkSide, NeighbourRecord, Pairing},
    topology::{FederationView, deployed_exports, deployed_imports},
};
use fizz_federation::{
    Endorsement, Export, GatewayConfig, Import, LinkAddress, LinkConfig, PrivateKey, PublicKey,
    Refusal, Replicas, Role, is_routable,
};
use fizz_model::{LinkId, NeighbourName, ServiceKey, WallTime, federation::Roster};
use fizz_node::NodeView;

use super::addresses::Resolved;
use crate::identity::Identity;

/// What the configuration depends on, besides the view.
pub(super) struct Inputs<'a> {
    pub(super) identity: &'a Identity,
    pub(super) relay_key: PublicKey,
    pub(super) resolved: &'a Resolved,
    pub(super) now: WallTime,
}

/// The configuration of this node's relay. It is empty if the node is not in the mesh.
pub(super) fn desired(view: &NodeView, inputs: &Inputs<'_>) -> GatewayConfig {
    let state = &view.state;
    let config = view.with_federation(|federation| {
        let own = state.gateways().get(&view.me);
        let imports = deployed_imports(state, &view.projects).map(|(key, spec)| {
            let address =
                own.and_then(|record| record.imports.get(&key)).map(|endpoint| endpoint.address);
            let local = replicas(federation, &spec.service);
            (key, Import { address, service: spec.service.clone(), from: spec.from.clone(), local })
        });
        let links = state
            .neighbours()
            .iter()
            .map(|(name, it)| (it.link, link(name, it, view, federation, inputs)));
        GatewayConfig {
            is_retiring: false,
            roster: state.roster(),
            links: links.collect(),
            imports: imports.collect(),
        }
    });
    config.unwrap_or_default()
}

/// The addresses from a neighbour's invitation.
pub(super) fn invited_addresses(record: &NeighbourRecord) -> Vec<LinkAddress> {
    match &record.side {
        LinkSide::Host(_) => vec![],
        LinkSide::Guest(addresses) => {
            addresses.iter().filter_map(|address| address.parse().ok()).collect()
        }
    }
}

fn link(
    name: &NeighbourName,
    record: &NeighbourRecord,
    view: &NodeView,
    federation: &FederationView<'_>,
    inputs: &Inputs<'_>,
) -> LinkConfig {
    let pairing = view.state.pairing(name);
    let roster = match pairing {
        Pairing::Paired(_, roster) => roster.clone(),
        Pairing::Unpaired | Pairing::Ambiguous => Roster::default(),
    };
    let role = match &record.side {
        LinkSide::Host(invitation) => host_role(record.link, invitation, pairing, inputs),
        LinkSide::Guest(_) => Role::Guest(dialled(record, &roster, view, inputs.resolved)),
    };
    let exported =
        deployed_exports(&view.state, &view.projects).filter(|(_, spec)| spec.to.contains(name));
    let exports: BTreeMap<_, _> = exported
        .map(|(key, spec)| {
            (
                key.clone(),
                Export { ports: spec.ports.clone(), replicas: replicas(federation, &key) },
            )
        })
        .collect();
    let Inputs { identity, relay_key, .. } = inputs;
    let endorsement =
        Endorsement::new(record.link, relay_key, identity.public(), |text| identity.sign(text));
    LinkConfig { name: name.clone(), endorsement, trusted: roster.nodes, role, exports }
}

fn host_role(
    link: LinkId,
    record: &InvitationRecord,
    pairing: Pairing<'_>,
    inputs: &Inputs<'_>,
) -> Role {
    let invitation = match (pairing, inputs.now < record.expires) {
        // The cluster that has accepted it may not have got the answer.
        (Pairing::Unpaired | Pairing::Paired(..), true) => {
            Ok(PrivateKey(record.host_key).endorse(link, &inputs.relay_key))
        }
        (Pairing::Unpaired, false) => Err(Refusal::Expired),
        (Pairing::Paired(..), false) | (Pairing::Ambiguous, _) => Err(Refusal::Used),
    };
    Role::Host { guest: record.guest, invitation, advertises: record.advertises }
}

/// The addresses from the invitation, and those that the neighbour has named since, in its roster or in DNS. It can't name
/// another port, or an address that has a meaning only on this machine or in this cluster.
fn dialled(
    record: &NeighbourRecord,
    roster: &Roster,
    view: &NodeView,
    resolved: &Resolved,
) -> BTreeSet<SocketAddr> {
    let invited = invited_addresses(record);
    let in_roster =
        roster.addresses.iter().filter_map(|ip| Some(SocketAddr::new(*ip, invited.first()?.port)));
    let in_dns = invited.iter().filter_map(|name| resolved.get(name)?.clone().ok()).flatten();
    let is_in_mesh = |address: IpAddr| view.address_plan.is_some_and(|plan| plan.contains(address));
    let named = in_roster
        .chain(in_dns)
        .filter(|it| is_routable(it.ip()) && !is_in_mesh(it.ip().to_canonical()));
    invited.iter().filter_map(LinkAddress::literal).chain(named).collect()
}

fn replicas(federation: &FederationView<'_>, key: &ServiceKey) -> Replicas {
    let (health, endpoints) = federation.replicas(key);
    Replicas { health, weights: endpoints.iter().map(|it| (it.address, it.weight)).collect() }
}
