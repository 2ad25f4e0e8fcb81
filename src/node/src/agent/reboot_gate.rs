//! Stops this node's containers before a planned reboot, and lets none start until it is over.

use std::collections::BTreeSet;

use fizz_model::{ProjectName, ServiceName};
use fizz_reconcile::{Plan, Step};

use super::ContainerAgent;
use crate::{Now, store::Store};

impl ContainerAgent {
    /// Replaces the planned steps of `services` with stops. Dependents stop first, and the gate of groups comes later.
    pub(super) fn hold_back_for_reboot(
        &self,
        store: &Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        plan: &mut Plan,
        now: Now,
    ) {
        let progress = store.state.node_reboots().get(&store.me);
        let parsed = store.projects.get(project);
        let Some(parsed) =
            parsed.filter(|_| progress.is_some_and(|it| it.stage.stops_containers()))
        else {
            return;
        };
        self.stop_services(store, (project, services, None), |_| false, &mut plan.steps, now);
        let own = store
            .containers
            .of_project(project)
            .filter(|it| it.node == store.me && it.state.is_up());
        let running: BTreeSet<&ServiceName> = own.map(|it| &it.service.service).collect();
        plan.steps.retain(|(service, step)| {
            !matches!(step, Step::Stop(_))
                || !parsed.dependents_of(service).iter().any(|it| running.contains(it))
        });
    }
}
