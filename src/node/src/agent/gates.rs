//! The order of the gates. A *gate* is a rule that returns [holds](super::hold).
//!
//! Each gate reads the plan that the earlier ones have left. No hold allows a start, so a start needs the consent of all
//! gates. A stop is different: a hold that forbids running adds stops, which only a later hold can delay.

use std::collections::BTreeSet;

use fizz_model::{ProjectName, ServiceName};
use fizz_reconcile::Plan;

use super::{
    ContainerAgent, bootstrap_gate, dependency_gate,
    hold::{Hold, Scope},
    ipv6_gate, migration_gate, partition_gate, reboot_gate, takeover_gate, undo_gate, update_gate,
    volume_gate, writer_gate,
};
use crate::{Now, store::Store};

type Gate = fn(&Scope<'_>, &Plan) -> Vec<Hold>;

/// The gates that write nothing.
const GATES: [Gate; 13] = [
    update_gate::queued_updates,
    migration_gate::waiting_versions,
    migration_gate::dropped_migrations,
    migration_gate::queued_migrations,
    dependency_gate::unreadable_dependencies,
    // Before the gates that stop containers, as a pending snapshot must not keep one running on data that changes.
    undo_gate::snapshots,
    undo_gate::abandoned_versions,
    undo_gate::reverts,
    volume_gate::unusable_volumes,
    // After the gates of data, as a start that they forbid must not count as a writer.
    writer_gate::second_writers,
    reboot_gate::reboots,
    // After all gates that stop containers, as these delay their stops.
    reboot_gate::running_dependents,
    migration_gate::running_migrations,
];

impl ContainerAgent {
    /// Applies the holds of all gates to the plan for `services`, and returns them.
    pub(super) fn apply_gates(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        plan: &mut Plan,
        now: Now,
    ) -> Vec<Hold> {
        // It notes which containers the other nodes have confirmed, and asks them.
        let second_runs = self.second_runs(store, (project, services), plan, now);

        let local = &self.containers;
        let mut applied = vec![];
        let mut apply = |store: &Store, holds: Vec<Hold>, plan: &mut Plan| {
            for hold in holds {
                hold.apply(&Scope { store, project, services, local, now }, plan);
                applied.push(hold);
            }
        };
        apply(store, second_runs, plan);
        if !self.majority.has_seen_majority() {
            let holds = takeover_gate::takeovers(&Scope { store, project, services, local, now });
            apply(store, holds, plan);
        }

        // Before the gates that stop containers, as it must not delay their stops.
        let scope = Scope { store, project, services, local, now };
        let holds = ipv6_gate::last_ipv6_replicas(&scope, plan);
        if !holds.is_empty() {
            plan.wake = plan.wake.into_iter().chain([ipv6_gate::RECHECK_INTERVAL]).min();
        }
        apply(store, holds, plan);

        for gate in GATES {
            let holds = gate(&Scope { store, project, services, local, now }, plan);
            apply(store, holds, plan);
        }

        // The gates of groups write which starts and stops remain: a bootstrap, and tickets.
        let holds = bootstrap_gate::empty_members(store, project, services, plan, now);
        apply(store, holds, plan);
        let turns = self.groups.take_turns(store, local, (project, services), plan, now);
        plan.wake = plan.wake.into_iter().chain(turns.wake).min();
        apply(store, turns.holds, plan);

        // This gate changes no stop. A member whose start it delays for some seconds keeps its turn.
        if let Some(until) = store.cluster.partition_recovery_until(now.monotonic) {
            let holds = partition_gate::returning_nodes(store, project, plan);
            if !holds.is_empty() {
                plan.wake = plan.wake.into_iter().chain([until - now.monotonic]).min();
            }
            apply(store, holds, plan);
        }
        applied
    }
}
