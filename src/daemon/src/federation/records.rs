//! Decides what a gateway writes to the replicated state. Neighbours cause these writes, so their rate is limited.

use std::collections::BTreeMap;

use fizz_cluster::{
    state::{GatewayRecord, Pairing},
    topology::deployed_imports,
};
use fizz_federation::Budget;
use fizz_model::{LinkId, Millis, MonotonicTime};
use fizz_node::{FederationRequest, GatewayStatus, NodeView};
use fizz_relay::Report;

use crate::mesh::ImportPorts;

/// A gateway changes its record and its firewall once a second, and up to five times at once.
const CHANGE_COST: Millis = Millis(1_000);
const CHANGE_BURST: Millis = Millis(5_000);

/// How often an unchanged status is reported. The node then replaces the addresses from blocks that it has lost.
const REPEAT_INTERVAL: Millis = Millis(5_000);

/// The time between two changes of a neighbour's roster.
const ROSTER_INTERVAL: Millis = Millis(5_000);

/// The limits of a gateway's writes.
#[derive(Default)]
pub(super) struct Records {
    changes: Budget,
    repeats: Budget,
    rosters: BTreeMap<LinkId, Budget>,
    ports: Option<ImportPorts>,
}

impl Records {
    /// The requests that record what the neighbours have said about their nodes.
    pub(super) fn rosters(
        &mut self,
        view: &NodeView,
        report: &Report,
        now: MonotonicTime,
    ) -> Vec<FederationRequest> {
        self.rosters.retain(|_, budget| !budget.is_full(now));
        let requests = view.state.neighbours().iter().filter_map(|(name, record)| {
            match view.state.pairing(name) {
                Pairing::Unpaired => Some(FederationRequest::Accepted(
                    record.link,
                    report.activity.get(&record.link)?.acceptance.clone()?,
                )),
                Pairing::Paired(_, stored) => {
                    let roster = report
                        .gateway
                        .links
                        .get(&record.link)?
                        .roster
                        .as_ref()
                        .filter(|it| *it != stored)?;
                    let is_due = self.rosters.entry(record.link).or_default().spend(
                        ROSTER_INTERVAL,
                        ROSTER_INTERVAL,
                        now,
                    );
                    is_due.then(|| FederationRequest::Roster(record.link, roster.clone()))
                }
                Pairing::Ambiguous => None,
            }
        });
        requests.collect()
    }

    /// The new record of this gateway, and the new open ports of its imports, each if it is to be changed now.
    pub(super) fn changes(
        &mut self,
        view: &NodeView,
        report: &Report,
        is_replaced: bool,
        now: MonotonicTime,
    ) -> (Option<GatewayStatus>, Option<ImportPorts>) {
        let stored = view.state.gateways().get(&view.me).map(|record| status_of(record));
        // A replaced gateway offers nothing, so that its addresses leave DNS. Clients that still use them are served.
        let mut status = match (is_replaced, report.gateway.is_settled) {
            (true, _) => GatewayStatus::default(),
            (false, true) => reported_status(view, report),
            (false, false) => stored.clone().unwrap_or_default(),
        };
        let keys = deployed_imports(&view.state, &view.projects).map(|(key, _)| key);
        status.imports =
            keys.map(|key| (key.clone(), status.imports.remove(&key).flatten())).collect();
        let is_due =
            !status.imports.is_empty() && self.repeats.spend(REPEAT_INTERVAL, REPEAT_INTERVAL, now);
        let status = Some(status).filter(|status| is_due || stored.as_ref() != Some(status));
        let ports = report
            .gateway
            .imports
            .iter()
            .map(|(key, it)| (key.clone(), it.ports.clone()))
            .collect();
        let ports = Some(ports)
            .filter(|ports| report.gateway.is_settled && self.ports.as_ref() != Some(ports));
        if (status.is_none() && ports.is_none())
            || !self.changes.spend(CHANGE_COST, CHANGE_BURST, now)
        {
            return (None, None);
        }
        self.ports = ports.clone().or(self.ports.take());
        (status, ports)
    }
}

fn status_of(record: &GatewayRecord) -> GatewayStatus {
    let imports =
        record.imports.iter().map(|(key, endpoint)| (key.clone(), endpoint.source.clone()));
    GatewayStatus { connected: record.connected.clone(), imports: imports.collect() }
}

fn reported_status(view: &NodeView, Report { gateway, .. }: &Report) -> GatewayStatus {
    let connected = view
        .state
        .neighbours()
        .iter()
        .filter(|(_, record)| gateway.links.contains_key(&record.link));
    GatewayStatus {
        connected: connected.map(|(name, _)| name.clone()).collect(),
        imports: gateway
            .imports
            .iter()
            .map(|(key, it)| (key.clone(), Some(it.source.clone())))
            .collect(),
    }
}
