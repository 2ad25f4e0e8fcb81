//! Health checks of this node's containers: starts their *checkers*, which schedule the checks and count failures, and
//! applies the results.

use std::collections::BTreeSet;

use fizz_cluster::state::ContainerReason;
use fizz_model::{
    ContainerEvent, ContainerId, ContainerState, Millis, MonotonicTime, NodeState, ProjectName,
    ServiceName, spec::HealthTest,
};

use super::{ContainerAgent, local_container::REPLACEMENT_BACKOFF_MIN};
use crate::{
    HealthCheckResult, Now,
    health::{HealthCheck, HealthChecker, Verdict},
    nature::Nature,
    store::Store,
};

impl ContainerAgent {
    /// The health check of a container, from its service's spec and its image. If these have none and do not disable it,
    /// a replica with an HTTP route is checked for whether it listens.
    pub(super) fn health_check_of(&self, store: &Store, id: ContainerId) -> Option<HealthCheck> {
        let record = store.state.container(id)?;
        let image = self.containers.get(&id).and_then(|container| container.image_health.as_ref());
        let spec = store.projects.spec_of_template(&record.service, record.template_hash)?;
        let own = spec.container.health.as_ref();
        HealthCheck::new(own, image, spec.x_fizz.failed_after).or_else(|| {
            let is_disabled = own.is_some_and(|health| health.test == Some(HealthTest::Disabled));
            if is_disabled || record.one_off.is_some() {
                return None;
            }
            // A route with redirects may answer all its requests itself, and then its port means nothing.
            let route =
                spec.x_fizz.forwarding_routes().find(|route| route.filters.redirects.is_empty());
            route.map(HealthCheck::of_route)
        })
    }

    /// Starts the checkers of a container whose process has just started.
    pub(super) fn start_checking(&mut self, store: &mut Store, id: ContainerId, now: Now) {
        let check = self.health_check_of(store, id);
        let Some(local_container) = self.containers.get_mut(&id) else { return };
        let checker = check.map(|check| HealthChecker::new(check, now.monotonic));
        local_container.health_checker = if replaces_lost_replica(store, id) {
            checker.map(|checker| checker.with_early_checks(now.monotonic))
        } else {
            checker
        };
        local_container.primary_checker = None;
        store.update_container_record(id, now, |record| record.passes_primary_check = false);
        self.update_primary_checker(store, id, now);
    }

    /// Replaces the health checker of a running container if its service's or image's health check has changed. The
    /// container stays in its state until the new checker has decided whether it is healthy. `run_time` is the time
    /// since its process started.
    pub(super) fn update_health_checker(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        run_time: Millis,
        now: Now,
    ) {
        self.update_primary_checker(store, id, now);
        let Some(record) = store.state.container(id).filter(|container| container.state.is_up())
        else {
            return;
        };
        let is_starting = record.state == ContainerState::Running;
        let had_health_check = record.has_health_check || !is_starting;
        if store.projects.spec_of_template(&record.service, record.template_hash).is_none() {
            // This Fizz release cannot read the deployment, so its containers stay as they are.
            return;
        }
        let check = self.health_check_of(store, id);
        let Some(local_container) =
            self.containers.get_mut(&id).filter(|container| container.alive)
        else {
            return;
        };
        if local_container.health_checker.as_ref().map(HealthChecker::check) != check.as_ref() {
            local_container.health_checker = check
                .map(|check| HealthChecker::resumed(check, is_starting, run_time, now.monotonic));
        }
        if local_container.health_checker.is_none() && had_health_check {
            store.update_container_record(id, now, |record| record.has_health_check = false);
            store.transition(id, ContainerEvent::HealthCheckRemoved, None, now);
        }
    }

    /// Updates the health checkers of this node's containers to the current definitions of these services, which
    /// another node may have changed.
    pub(super) fn update_health_checkers(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        now: Now,
    ) {
        let containers = store
            .containers
            .of_services(project, services)
            .filter(|container| container.node == store.me);
        let alive_since = containers.filter_map(|container| {
            let local = self.containers.get(&container.id)?;
            local.alive.then_some((container.id, local.alive_since))
        });
        let alive_since: Vec<(ContainerId, MonotonicTime)> = alive_since.collect();
        for (id, since) in alive_since {
            self.update_health_checker(store, id, now.monotonic - since, now);
        }
    }

    /// Whether the container's current health check has found it healthy.
    pub(super) fn is_known_healthy(&self, store: &Store, id: ContainerId) -> bool {
        let checker =
            self.containers.get(&id).and_then(|container| container.health_checker.as_ref());
        checker.is_some_and(HealthChecker::has_verdict)
            && store
                .state
                .container(id)
                .is_some_and(|record| record.state == ContainerState::Healthy)
    }

    /// Applies the result of a health check.
    pub(crate) fn health_checked(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        result: Option<HealthCheckResult>,
        now: Now,
    ) {
        let Some(local_container) = self.containers.get_mut(&id) else { return };
        let is_checkable = local_container.is_checkable();
        local_container.is_probing = false;
        // The result does not count if the check started for an earlier run or by an earlier definition.
        let Some(checker) =
            local_container.health_checker.as_mut().filter(|checker| checker.due().is_none())
        else {
            return;
        };
        // A failure does not count if the container was paused or asked to stop in the meantime, or if it is early.
        let result = result.filter(|result| result.passed || (is_checkable && !checker.is_early()));
        let Some(HealthCheckResult { passed, output }) = result else {
            checker.skip_check(now.monotonic);
            return;
        };
        let verdict = checker.record_result(passed, now.monotonic);
        local_container.record_check(passed, output.clone(), now);
        let failure = format!("health check failed: {}", output.trim());
        let reason = ContainerReason::Other(&failure);
        if verdict != Verdict::Undecided {
            store.update_container_record(id, now, |record| record.has_health_check = true);
        }
        match verdict {
            Verdict::LivenessFailed if !is_replaced_when_unhealthy(store, id) => {
                store.transition(id, ContainerEvent::BecameUnhealthy, Some(reason), now);
            }
            Verdict::Undecided => {}
            Verdict::Passed => store.transition(id, ContainerEvent::HealthCheckPassed, None, now),
            Verdict::BecameUnhealthy => {
                store.transition(id, ContainerEvent::BecameUnhealthy, Some(reason), now)
            }
            Verdict::LivenessFailed => self.liveness_failed(store, id, reason, now),
        }
        self.record_pause(store, id, now);
        if let Some(subject) = store.event_subject(id) {
            let state = if passed { "passed" } else { "failed" };
            store.pending_output.notify(
                "container.health",
                subject,
                Some(state.to_owned()),
                Some(output),
            );
        }
    }

    /// Marks a container as failed because it stayed unhealthy. It is replaced after a backoff.
    fn liveness_failed(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        reason: ContainerReason<'_>,
        now: Now,
    ) {
        store.transition(id, ContainerEvent::LivenessFailed, Some(reason), now);
        store.update_container_record(id, now, |record| record.liveness_failed = true);
        let attempts = store.state.container(id).map_or(0, |record| record.consecutive_restarts);
        if let Some(local_container) = self.containers.get_mut(&id) {
            local_container.health_checker = None;
            local_container.back_off(Some(REPLACEMENT_BACKOFF_MIN), attempts, now.monotonic);
        }
        self.crash_loops.container_crashed(store, id, now);
    }
}

/// Whether a container that stays unhealthy is replaced. One of `fizz run` never is.
fn is_replaced_when_unhealthy(store: &Store, id: ContainerId) -> bool {
    let Some(record) = store.state.container(id) else { return false };
    let nature = Nature::of_template(store, &record.service, record.template_hash);
    record.one_off.is_none() && nature.is_some_and(Nature::is_replaced_when_unhealthy)
}

/// Whether a container is on its first run in place of a healthy one of the same template, whose node has died.
fn replaces_lost_replica(store: &Store, id: ContainerId) -> bool {
    store.state.container(id).is_some_and(|new| {
        let is_first_run = new.restart_count == 0 && new.one_off.is_none();
        is_first_run
            && store.containers.of_service(&new.service).any(|old| {
                (old.slot, old.template_hash) == (new.slot, new.template_hash)
                    && old.is_healthy()
                    && store.cluster.node_state(old.node) == Some(NodeState::Dead)
            })
    })
}
