//! Describes the writes of nodes, of rolling reboots and of upgrades.

use fizz_cluster::state::{Availability, Change, NodeRecord, UpgradeStage};
use fizz_model::{NodeId, NodeState};
use fizz_node::NodeView;
use fizz_wire::ActionPlan;

#[expect(clippy::wildcard_enum_match_arm, reason = "other modules describe the other records")]
pub(super) fn describe(view: &NodeView, changes: &[Change], plan: &mut ActionPlan) {
    for change in changes {
        match change {
            Change::Node(id, Some(new)) => node(view, *id, new, plan),
            Change::Reboot(Some(reboot)) if reboot.is_aborted => {
                plan.steps.push("the reboot ends before the next machine goes down".to_owned());
            }
            Change::Upgrade(Some(upgrade)) => {
                let consequence = match upgrade.stage {
                    UpgradeStage::Running => "continues",
                    UpgradeStage::Paused => "pauses before the next node",
                    UpgradeStage::Aborted => "is cancelled, and upgraded nodes keep that version",
                };
                plan.steps.push(format!("the upgrade to {} {consequence}", upgrade.version));
            }
            _ => {}
        }
    }
}

fn node(view: &NodeView, id: NodeId, new: &NodeRecord, plan: &mut ActionPlan) {
    let Some(old) = view.state.nodes().get(&id) else { return };
    let name = &new.name;
    if new.state == NodeState::Left {
        plan.steps.push(format!(
            "node {name} is removed from the cluster, and its replicas start on other nodes where they can"
        ));
    }
    if old.settings.availability != new.settings.availability {
        let consequence = match new.settings.availability {
            Availability::Schedulable => {
                "accepts new containers again. Running replicas stay where they are"
            }
            Availability::Cordoned => "accepts no new containers",
            Availability::Draining => {
                "accepts no new containers, and Fizz moves its replicas to other nodes where it can"
            }
        };
        plan.steps.push(format!("node {name} {consequence}"));
    }
    for (key, value) in &new.settings.labels {
        if old.settings.labels.get(key) != Some(value) {
            plan.steps.push(format!("node {name} gets the label `{key}={value}`"));
        }
    }
    for key in old.settings.labels.keys() {
        if !new.settings.labels.contains_key(key) {
            plan.steps.push(format!("node {name} loses the label `{key}`"));
        }
    }
}
