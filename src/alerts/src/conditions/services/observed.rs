//! What only one node sees of a service: ports that accept no connections, and processes that were killed.

use std::collections::BTreeMap;

use fizz_cluster::state::ContainerRecord;
use fizz_model::Millis;
use fizz_wire::AlertKind;

use super::Service;
use crate::{
    Condition, Evidence, PortState, TakenPort,
    evidence::{PortUse, served_ports},
};

/// How long a program may take to listen: after its start, and after its health check has passed.
const LISTEN_TIME_MAX: Millis = Millis::from_secs(120);
const HEALTHY_LISTEN_TIME_MAX: Millis = Millis::from_secs(10);

/// By this time after a kill it is known whether the container has ended, which is a problem of its own.
const EXIT_TIME_MAX: Millis = Millis::from_secs(2);

/// The ports of a service's replicas on this node that accept no connections.
#[derive(Default)]
pub(super) struct ClosedPorts {
    pub(super) problems: Vec<Condition>,
    /// One that may still open.
    pub(super) awaited: Option<String>,
}

impl Service<'_> {
    /// Judges the ports of these replicas, which should accept connections.
    pub(super) fn closed_ports(
        &self,
        servers: &[&ContainerRecord],
        evidence: &Evidence,
    ) -> ClosedPorts {
        let mut found = ClosedPorts::default();
        if servers.is_empty() {
            return found;
        }
        let ports = self.spec.map_or_else(BTreeMap::new, served_ports);
        for (port, usage) in ports {
            let mut causes = vec![];
            for container in servers {
                let run = (container.id, container.restart_count);
                let Some(seen) = evidence.ports.get(&(run, port)) else { continue };
                let what = match seen.state {
                    PortState::Open => continue,
                    PortState::Closed if seen.was_open => {
                        format!("no longer listens on port {port}")
                    }
                    PortState::Closed => format!("does not listen on port {port}"),
                    PortState::Loopback(address) => {
                        format!(
                            "listens on port {port} only at {address}, which other hosts can't reach"
                        )
                    }
                };
                let limit = if container.has_health_check {
                    HEALTHY_LISTEN_TIME_MAX
                } else {
                    LISTEN_TIME_MAX
                };
                let text = format!("{} {what}", self.name_and_node(container));
                if seen.was_open || self.time_in_state(container) > limit {
                    causes.push(text);
                } else {
                    found.awaited = Some(text);
                }
            }
            found.problems.extend(self.closed_port(port, usage, &causes));
        }
        found
    }

    fn closed_port(&self, port: u16, usage: PortUse, causes: &[String]) -> Option<Condition> {
        let (name, setting) = match usage {
            PortUse::Published => ("published", "ports"),
            PortUse::Exported => ("exported", "x-fizz.export"),
            PortUse::Routed => ("routed", "x-fizz.http"),
        };
        let hint = format!("see `{}`, and compare the port with `{setting}`", self.command("logs"));
        // Many Compose files publish a port that is not always in use.
        let is_down = usage != PortUse::Published && self.working_count() <= causes.len();
        let title = format!("accepts no connections on its {name} port {port}");
        let problem = self.problem(AlertKind::PortClosed, &format!("port {port}"), &title);
        Some(problem.critical_if(is_down).because(causes.first()?, hint))
    }

    /// The published ports whose connections reach another program on this node.
    pub(super) fn taken_ports(&self, evidence: &Evidence) -> Vec<Condition> {
        let node = self.view.name_of(self.view.me);
        let taken =
            evidence.taken_ports.iter().filter(|it| it.service == *self.key && self.should_run());
        let problems = taken.map(|TakenPort { port, program, .. }| {
            let title = format!("gets no connections on its published port {port} on node {node}");
            self.problem(AlertKind::PortClosed, &format!("published port {port} on {node}"), &title)
                .because(
                    format!("the port is in use by {program}"),
                    "stop that program, or publish another port",
                )
        });
        problems.collect()
    }

    /// A notice about processes that the kernel has killed. A job's exit status says whether that mattered.
    pub(super) fn killed_processes(&self, evidence: &Evidence) -> Option<Condition> {
        if self.is_job() {
            return None;
        }
        let killed = self.live.iter().filter_map(|it| Some((it, evidence.kills.get(&it.id)?)));
        let (container, kills) = killed.max_by_key(|(_, kills)| kills.count)?;
        let processes = match kills.count {
            1 => "a process".to_owned(),
            count => format!("{count} processes"),
        };
        let cause = format!(
            "the kernel has killed {processes} of {} since {}",
            self.name_and_node(container),
            kills.first.utc()
        );
        let hint = format!("see `{}`, and raise the service's memory limit", self.command("stats"));
        let problem = self.problem(AlertKind::OutOfMemory, "memory", "runs out of memory");
        (self.now >= kills.first + EXIT_TIME_MAX)
            .then(|| Condition { pending_time: Millis(0), ..problem.because(cause, hint) })
    }
}
