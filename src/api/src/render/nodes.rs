//! Converts nodes and join tokens to the API's types, from a [`NodeView`].

use std::collections::BTreeMap;

use fizz_cluster::{
    gossip::Epoch,
    state::{Admission, Availability, NodeRecord},
};
use fizz_model::{Device, Millis, NodeId, NodeState, TokenId, WallTime};
use fizz_node::{NodeView, RuntimeStatus};
use fizz_scheduler::NodeDevices;
use fizz_wire as wire;

use super::names;
use crate::backend::TokenStatus;

/// How long a node may take to join.
const JOIN_TIMEOUT: Millis = Millis::from_secs(60);

/// The state of a node as this node sees it, and the time of its last change.
pub(crate) fn member_status(
    view: &NodeView,
    id: NodeId,
    record: &NodeRecord,
    now: WallTime,
) -> (NodeState, WallTime) {
    if view.state.has_left(id) {
        return (NodeState::Left, record.state_since);
    }
    let member = view.cluster.as_ref().and_then(|cluster| cluster.members.get(&id));
    match (record.state, member) {
        // The node was admitted, and the failure detector does not list it as a member yet.
        (NodeState::Joining, None)
            if now.0 > record.state_since.0.saturating_add(JOIN_TIMEOUT.0) =>
        {
            (NodeState::JoinFailed, record.state_since)
        }
        (_, Some(member)) => (member.state, member.state_since),
        (state, None) => (state, record.state_since),
    }
}

/// Data for rendering nodes that is computed once for all of them.
struct RenderContext<'a> {
    token_uses: BTreeMap<TokenId, usize>,
    /// The WireGuard network between the nodes, if this node is in it.
    mesh: Option<names::MeshSnapshot<'a>>,
}

impl<'a> RenderContext<'a> {
    fn new(view: &'a NodeView) -> Self {
        Self { token_uses: view.state.token_uses(), mesh: names::MeshSnapshot::new(view) }
    }
}

/// All nodes, sorted by name. With `all`, also those that have left.
pub(crate) fn nodes(view: &NodeView, all: bool, now: WallTime) -> Vec<wire::Node> {
    let context = RenderContext::new(view);
    let records = view.state.nodes();
    let listed = records.iter().filter(|(id, _)| all || !view.state.has_left(**id));
    let mut list: Vec<wire::Node> =
        listed.map(|(id, record)| render_node(view, *id, record, &context, now)).collect();
    list.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    list
}

/// A node.
pub(crate) fn node(view: &NodeView, id: NodeId, record: &NodeRecord, now: WallTime) -> wire::Node {
    render_node(view, id, record, &RenderContext::new(view), now)
}

/// How a node joined: which node admitted it, when, and with which join token.
fn admission(
    view: &NodeView,
    admission: &Admission,
    token_uses: &BTreeMap<TokenId, usize>,
) -> wire::Admission {
    let token_overused = admission.token.is_some_and(|(token, uses_max)| {
        uses_max != 0 && token_uses.get(&token).is_some_and(|used| *used > usize::from(uses_max))
    });
    let admitting_node = view.state.nodes().get(&admission.admitted_by);
    wire::Admission {
        by: admission.admitted_by.to_string(),
        by_name: admitting_node.map(|node| node.name.to_string()).unwrap_or_default(),
        at_ms: admission.admitted_at.0,
        token: admission.token.map(|(token, _)| token.to_string()),
        token_overused,
    }
}

fn render_node(
    view: &NodeView,
    id: NodeId,
    record: &NodeRecord,
    context: &RenderContext<'_>,
    now: WallTime,
) -> wire::Node {
    let is_self = id == view.me;
    let runtime_problem = match &view.runtime {
        RuntimeStatus::Down(why) if is_self => Some(why.to_string()),
        RuntimeStatus::Down(_) | RuntimeStatus::Up | RuntimeStatus::Unknown => None,
    };
    let running = view.state.containers_on(id).filter(|container| container.state.is_up()).count();
    let member = view.cluster.as_ref().and_then(|cluster| cluster.members.get(&id));
    let (state, since) = member_status(view, id, record, now);
    // A node advertises its devices in one list with its volumes and images.
    let NodeDevices { devices, generic, .. } = NodeDevices::from_resources(&record.local_resources);
    wire::Node {
        id: id.to_string(),
        name: record.name.to_string(),
        state: state.into(),
        availability: availability(record.settings.availability),
        address: record.address.map(|address| address.to_string()),
        version: record.release().to_owned(),
        labels: record.all_labels(),
        cpus: record.cpus,
        memory_bytes: record.memory_bytes,
        architecture: record.architecture.clone(),
        kernel: record.kernel.clone(),
        runtime: if runtime_problem.is_none() { record.runtime.clone() } else { None },
        runtime_problem,
        since_ms: since.0,
        containers: u32::try_from(running).unwrap_or(u32::MAX),
        is_self,
        round_trip_ms: member.and_then(|member| member.round_trip).map(|millis| millis.0),
        key_epoch: Epoch(record.key_epoch).number(),
        admission: record
            .admission
            .as_ref()
            .map(|record| admission(view, record, &context.token_uses)),
        mesh: context.mesh.as_ref().and_then(|mesh| names::node_mesh(mesh, id, record)),
        devices: devices.iter().map(Device::qualified_name).collect(),
        generic_resources: generic,
    }
}

fn availability(availability: Availability) -> wire::NodeAvailability {
    match availability {
        Availability::Schedulable => wire::NodeAvailability::Open,
        Availability::Cordoned => wire::NodeAvailability::Cordoned,
        Availability::Draining => wire::NodeAvailability::Draining,
    }
}

/// A join token.
pub(crate) fn token(view: &NodeView, token: &TokenStatus) -> wire::Token {
    let creator = view.state.nodes().get(&token.created_by);
    let state = if token.revoked {
        wire::TokenState::Revoked
    } else if token.expired {
        wire::TokenState::Expired
    } else if token.stale {
        wire::TokenState::Stale
    } else if token.uses != 0 && token.used >= usize::from(token.uses) {
        wire::TokenState::Used
    } else {
        wire::TokenState::Good
    };
    wire::Token {
        id: token.id.to_string(),
        state,
        created_ms: token.created.0,
        by: token.created_by.to_string(),
        by_name: creator.map(|node| node.name.to_string()).unwrap_or_default(),
        expires_ms: token.expires.0,
        uses: token.uses,
        used: u32::try_from(token.used).unwrap_or(u32::MAX),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use fizz_cluster::state::{Change, ClusterState, WriterId};

    use super::*;

    /// A view of nodes with these names, states and admissions.
    pub(crate) fn view(nodes: &[(&str, NodeState, Option<Admission>)]) -> NodeView {
        let mut cluster_state = ClusterState::new(WriterId(1));
        for (number, (name, state, admission)) in (1..).zip(nodes) {
            let record = NodeRecord {
                writer: WriterId(number),
                admission: admission.clone(),
                ..NodeRecord::without_machine_facts(name.parse().unwrap(), *state, WallTime(1_000))
            };
            let id = NodeId(u128::from(number));
            let change = Change::Node(id, Some(Arc::new(record)));
            let _ = cluster_state.write_change(change, WallTime(number));
        }
        NodeView::from(fizz_node::BaseView {
            me: NodeId(1),
            state: Arc::new(cluster_state),
            projects: BTreeMap::new(),
            old_specs_with_routes: BTreeMap::new(),
            activities: BTreeMap::new(),
            checks: BTreeMap::new(),
            stuck: BTreeMap::new(),
            ready: Default::default(),
            without_data: Default::default(),
            runtime: RuntimeStatus::Up,
            address_plan: None,
            cluster: None,
            lock_keys: Default::default(),
            volume_tasks: vec![],
            services_on_one_node: BTreeMap::new(),
            groups: vec![],
        })
    }

    fn admitted_with(token: u64, uses: u16) -> Option<Admission> {
        let token = Some((TokenId(token), uses));
        Some(Admission { admitted_by: NodeId(1), admitted_at: WallTime(5), token })
    }

    #[test]
    fn a_node_that_joins_for_too_long_has_failed_and_nodes_that_left_are_listed_on_request() {
        let view = view(&[
            ("a", NodeState::Alive, None),
            ("b", NodeState::Joining, admitted_with(1, 1)),
            ("c", NodeState::Left, None),
        ]);
        let states = |all, now| -> Vec<String> {
            nodes(&view, all, WallTime(now)).iter().map(|node| node.state.to_string()).collect()
        };
        assert_eq!(states(false, 60_000), ["alive", "joining"]);
        assert_eq!(states(false, 62_000), ["alive", "failed"]);
        assert_eq!(states(true, 60_000), ["alive", "joining", "left"]);
    }

    #[test]
    fn all_nodes_that_joined_with_an_overused_token_are_marked() {
        let view = view(&[
            ("a", NodeState::Alive, None),
            ("b", NodeState::Alive, admitted_with(1, 1)),
            ("c", NodeState::Alive, admitted_with(1, 1)),
            ("d", NodeState::Alive, admitted_with(2, 2)),
            ("e", NodeState::Alive, admitted_with(3, 0)),
            ("f", NodeState::Alive, admitted_with(3, 0)),
        ]);
        let all = nodes(&view, false, WallTime(0));
        let marked =
            all.iter().filter(|node| node.admission.as_ref().is_some_and(|it| it.token_overused));
        let marked: Vec<&str> = marked.map(|node| node.name.as_str()).collect();
        assert_eq!(marked, ["b", "c"]);
        let admission = all[1].admission.as_ref().unwrap();
        assert_eq!(
            (admission.by_name.as_str(), admission.token.as_deref()),
            ("a", Some("0000000000000001"))
        );
    }

    #[test]
    fn an_invalid_token_has_the_reason_as_its_state() {
        let view = view(&[("a", NodeState::Alive, None)]);
        let valid = TokenStatus {
            id: TokenId(1),
            created: WallTime(1),
            created_by: NodeId(1),
            expires: WallTime(2),
            uses: 1,
            used: 0,
            revoked: false,
            stale: false,
            expired: false,
        };
        let state = |status: TokenStatus| token(&view, &status).state.to_string();
        assert_eq!(state(valid), "good");
        assert_eq!(state(TokenStatus { used: 1, ..valid }), "used");
        assert_eq!(state(TokenStatus { used: 9, uses: 0, ..valid }), "good");
        assert_eq!(state(TokenStatus { stale: true, used: 1, ..valid }), "stale");
        assert_eq!(state(TokenStatus { expired: true, stale: true, ..valid }), "expired");
        assert_eq!(state(TokenStatus { revoked: true, expired: true, ..valid }), "revoked");
    }
}
