//! The items of `fizz::alerts` that take a view of the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_alerts::{Assessment, Condition, PortState, RequestCounts, Run, TakenPort};
use fizz_doctor::{Failure, TaskState};
use fizz_model::{ContainerId, MonotonicTime, ServiceKey, WallTime};
use fizz_node::{BaseView, HealthCheckResult};
use fizz_wire::{Certificate, Gateway};

use crate::{disks::LocalFacts, node::inner_view};

/// The state of everything in the cluster, with the problems that only this node can see.
#[must_use]
pub fn assess(
    view: &BaseView,
    certificates: &[Certificate],
    facts: &LocalFacts,
    evidence: &Evidence,
    now: WallTime,
) -> Assessment {
    let mut view = inner_view(view);
    view.missing_replicas.clone_from(&evidence.missing_replicas);
    fizz_alerts::assess(&view, certificates, &facts.to_inner(), &evidence.inner, now)
}

/// The problems that [`assess`] finds without any evidence.
#[must_use]
pub fn conditions(
    view: &BaseView,
    certificates: &[Certificate],
    facts: &LocalFacts,
    now: WallTime,
) -> Vec<Condition> {
    assess(view, certificates, facts, &Evidence::default(), now).take_conditions()
}

/// The notices that nobody has acknowledged.
pub fn notices(view: &BaseView) -> impl Iterator<Item = Condition> {
    Vec::from_iter(fizz_alerts::notices(&inner_view(view))).into_iter()
}

/// What only this node sees of its containers and its routes.
#[derive(Debug, Default)]
pub struct Evidence {
    inner: fizz_alerts::Evidence,
    missing_replicas: BTreeMap<ServiceKey, Arc<str>>,
}

impl Evidence {
    pub fn record_port(&mut self, run: Run, port: u16, state: PortState) {
        self.inner.record_port(run, port, state);
    }

    pub fn record_taken_ports(&mut self, ports: Vec<TakenPort>) {
        self.inner.record_taken_ports(ports);
    }

    pub fn record_requests(
        &mut self,
        view: &BaseView,
        routes: impl IntoIterator<Item = (ServiceKey, String, RequestCounts)>,
        now: MonotonicTime,
    ) {
        self.inner.record_requests(view, routes, now);
    }

    pub fn record_oom_kill(&mut self, container: ContainerId) {
        self.inner.record_oom_kill(container);
    }

    pub fn record_listener(&mut self, name: &'static str, failure: Option<String>) {
        self.inner.record_listener(name, failure);
    }

    pub fn record_tasks(&mut self, tasks: BTreeMap<&'static str, TaskState>) {
        self.inner.record_tasks(tasks);
    }

    pub fn record_gateway(&mut self, gateway: Option<Gateway>) {
        self.inner.record_gateway(gateway);
    }

    pub fn advance(&mut self, view: &BaseView, now: WallTime) -> BTreeMap<ContainerId, u32> {
        self.inner.advance(view, now)
    }
}

#[doc(hidden)]
impl Evidence {
    pub fn record_missing_replicas(&mut self, reasons: BTreeMap<ServiceKey, Arc<str>>) {
        self.missing_replicas = reasons;
    }

    pub fn record_failures(&mut self, failures: Vec<Failure>) {
        self.inner.record_failures(failures);
    }

    pub fn record_monitor(
        &mut self,
        container: ContainerId,
        result: &HealthCheckResult,
        retries: u32,
        now: WallTime,
    ) {
        self.inner.record_monitor(container, result, retries, now);
    }

    pub fn retain_monitors(&mut self, containers: &BTreeSet<ContainerId>) {
        self.inner.retain_monitors(containers);
    }
}
