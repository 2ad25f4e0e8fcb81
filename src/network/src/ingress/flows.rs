//! The connection tracking table of the load balancer for published ports. The eBPF programs add flows to it; the
//! daemon counts them and removes obsolete ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aya::maps::{HashMap, MapData};
use fizz_model::spec::Protocol;
use nix::time::{ClockId, clock_gettime};

use super::{
    error::{IngressError, ignore_missing},
    layout::{CLOSED_STATES, Flow, FlowKey, OPEN_STATES, ORIGINAL, REPLY},
};

/// How long a closed connection, or an idle UDP flow, is kept after its last packet. The same as conntrack's
/// (`nf_conntrack_tcp_timeout_time_wait`, `nf_conntrack_udp_timeout_stream`).
const ENDED_FLOW_TTL: Duration = Duration::from_secs(120);

/// How long a UDP client counts as connected after its last datagram. The same as conntrack's
/// (`nf_conntrack_udp_timeout`).
const UDP_ACTIVE_WINDOW: Duration = Duration::from_secs(30);

/// The LRU map `flows`: an entry for each direction of a connection.
pub(super) struct Flows(pub(super) HashMap<MapData, FlowKey, Flow>);

impl Flows {
    /// Removes the selected flows of these backends.
    pub(super) fn remove_of_backends(
        &mut self,
        backends: &BTreeSet<u32>,
        is_selected: impl Fn(&FlowKey) -> bool,
    ) -> Result<(), IngressError> {
        if backends.is_empty() {
            return Ok(());
        }
        let has_backend = |flow: &Flow| backends.contains(&flow.backend);
        let keys: Vec<FlowKey> = self
            .0
            .iter()
            .filter_map(Result::ok)
            .filter(|(key, flow)| has_backend(flow) && is_selected(key))
            .map(|(key, _)| key)
            .collect();
        self.remove_if(keys, has_backend)
    }

    /// Removes flows that ended a while ago, so that the map does not evict idle ones for them.
    pub(super) fn remove_ended(&mut self) -> Result<(), IngressError> {
        let now = now();
        let is_idle = |flow: &Flow| idle_time(flow, now) > ENDED_FLOW_TTL;
        let mut ended = vec![];
        for (key, flow) in self.0.iter().filter_map(Result::ok) {
            if !is_idle(&flow) || !has_ended(&key, &flow) {
                continue;
            }
            if key.direction != REPLY {
                let reply = reply_key(&key, &flow);
                // The reply direction may still be active.
                if self.0.get(&reply, 0).is_ok_and(|flow| !is_idle(&flow)) {
                    continue;
                }
                ended.extend([key, reply]);
            } else if flow.next_hop != 0 {
                // The connection entered by another node, and only its reply direction is stored here.
                ended.push(key);
            }
        }
        self.remove_if(ended, is_idle)
    }

    /// The number of open connections of each backend.
    pub(super) fn open_connections(&self) -> BTreeMap<u32, u64> {
        let now = now();
        let mut open_connections: BTreeMap<u32, u64> = BTreeMap::new();
        // A flow that disappears while the map is read is skipped.
        for (key, flow) in self.0.iter().filter_map(Result::ok) {
            let is_open = key.direction == ORIGINAL && OPEN_STATES.contains(&flow.state);
            let is_active =
                key.protocol != Protocol::Udp.number() || idle_time(&flow, now) < UDP_ACTIVE_WINDOW;
            if is_open && is_active {
                *open_connections.entry(flow.backend).or_default() += 1;
            }
        }
        open_connections
    }

    /// Checks each key again before it removes its flow. A new connection may have reused the key during the scan, and
    /// its packets would then be sent to another replica.
    fn remove_if(
        &mut self,
        keys: Vec<FlowKey>,
        is_obsolete: impl Fn(&Flow) -> bool,
    ) -> Result<(), IngressError> {
        for key in keys {
            if self.0.get(&key, 0).is_ok_and(|flow| is_obsolete(&flow)) {
                ignore_missing("flows", self.0.remove(&key))?;
            }
        }
        Ok(())
    }
}

fn has_ended(key: &FlowKey, flow: &Flow) -> bool {
    CLOSED_STATES.contains(&flow.state) || key.protocol == Protocol::Udp.number()
}

/// The flow key of a connection's reply direction.
fn reply_key(key: &FlowKey, flow: &Flow) -> FlowKey {
    FlowKey {
        from: flow.to,
        to: flow.from,
        from_port: flow.to_port,
        to_port: flow.from_port,
        direction: REPLY,
        ..*key
    }
}

/// The time by the clock that the eBPF programs use.
fn now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default()
}

/// The time since the last packet of a flow.
fn idle_time(flow: &Flow, now: Duration) -> Duration {
    now.saturating_sub(Duration::from_nanos(flow.last_seen_ns))
}
