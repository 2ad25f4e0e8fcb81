//! Describes the writes that decide which data services use: those of adoptions, resets and the removal of a node.

use fizz_cluster::state::{Change, DataCondition, DataKey, DataRecord, VolumeRecord};
use fizz_node::{NodeView, describe_data};
use fizz_wire::{ActionPlan, DataChange, DataEffect};

use super::removed_data::removed_service;

#[expect(clippy::wildcard_enum_match_arm, reason = "other modules describe the other records")]
pub(super) fn describe(view: &NodeView, changes: &[Change], plan: &mut ActionPlan) {
    // `removed_data` describes the data that is given up with its services.
    if changes.iter().any(|change| removed_service(change).is_some()) {
        return;
    }
    for change in changes {
        match change {
            Change::Data(key, Some(new)) => data(view, key, new, plan),
            Change::Volume(name, Some(new)) => takeover(view, name, new, plan),
            Change::Bootstrap(group, Some(new)) => {
                let old = view.state.bootstraps().get(group);
                if old.is_none_or(|old| !new.targets.is_subset(&old.targets)) {
                    plan.steps.push(format!(
                        "the empty members of the group {} start without waiting for a member with the data",
                        group.group
                    ));
                }
            }
            _ => {}
        }
    }
}

fn data(view: &NodeView, key: &DataKey, new: &DataRecord, plan: &mut ActionPlan) {
    let old = view.state.data(&key.name, key.node);
    let was_lost = view.state.data_loss(key).is_some();
    let was_used = old.is_some_and(|old| old.is_needed()) && !was_lost;
    let subject = describe_data(&key.name, &new.kind);
    let node = view.name_of(key.node);
    let (effect, message) = match new.condition {
        DataCondition::Present if new.is_used && !was_used => {
            plan.steps.push(format!("services use {subject} on {node}"));
            return;
        }
        DataCondition::Released if was_lost => {
            (DataEffect::Lost, format!("was lost on {node}, and services no longer wait for it"))
        }
        DataCondition::Released if was_used => {
            (DataEffect::LeftBehind, format!("stays on {node}, and services no longer use it"))
        }
        DataCondition::Lost(_) if !was_lost => {
            (DataEffect::Lost, format!("stays on {node}, so the cluster loses it"))
        }
        DataCondition::Present
        | DataCondition::MayBeEmpty
        | DataCondition::Released
        | DataCondition::Lost(_) => return,
    };
    let last_backup_ms = new.backup.last_success.map(|time| time.0);
    plan.data.push(DataChange { effect, subject, message, last_backup_ms });
}

fn takeover(view: &NodeView, name: &str, new: &VolumeRecord, plan: &mut ActionPlan) {
    let Some(old) = view.state.volume(name) else { return };
    if old.owner == new.owner {
        return;
    }
    let from = view.name_of(old.owner);
    let to = view.name_of(new.owner);
    plan.steps.push(format!("node {to} takes over {name} from {from}"));
    if old.failover_copy_time != new.failover_copy_time
        && let Some(time) = new.failover_copy_time
    {
        let time = time.utc().strftime("%Y-%m-%d %H:%M UTC");
        plan.warnings.push(format!("`{name}` loses all writes since its standby copy of {time}"));
    }
}
