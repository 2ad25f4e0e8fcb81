//! Notices that nobody has acknowledged yet. They are over already, so they fire at once.

use fizz_cluster::state::{NoticeKind, NoticeRecord};
use fizz_model::{Millis, WallTime};
use fizz_node::{NodeView, leftover_data_name};
use fizz_wire::AlertKind;

use crate::Condition;

/// The conditions of the notices in a node's state.
pub fn notices(view: &NodeView) -> impl Iterator<Item = Condition> {
    let open = view.state.notices().iter().filter(|(_, notice)| !notice.is_acknowledged);
    open.map(|(id, notice)| {
        let NoticeRecord { project, data, .. } = &**notice;
        let subject = format!("volume:{data}");
        let acknowledge = format!("then run `fizz alert ack {subject}`");
        let condition = match &notice.kind {
            NoticeKind::WritesLost { copy, kept } => {
                let title = format!("a failover of {data} lost writes");
                let (cause, hint) = lost_writes(view, notice, *copy, kept);
                Condition::new(AlertKind::WritesLost, subject, "", title)
                    .because(cause, format!("{hint}, {acknowledge}"))
            }
            NoticeKind::StartedEmpty { service, target } => {
                let title = format!("{project}/{service} started without its data");
                let node = view.name_of(notice.node);
                let cause = format!("a deployment at {} took {data} away from {target}, and left that data on {node}", notice.at.utc());
                // After another deployment, a rollback would undo that one, which may be the repair.
                let deployment = view.state.deployments().get(project);
                let hint = match deployment.is_some_and(|it| it.updated == notice.at) {
                    true => format!("if that was a mistake, undo the change with `fizz rollback {project}`; {acknowledge}"),
                    false => format!("the project has changed since; check its data with `fizz volume ls`, {acknowledge}"),
                };
                Condition::new(AlertKind::StartedEmpty, subject, "", title).because(cause, hint)
            }
        };
        let mut condition = condition.critical_if(true).in_project(project);
        condition.alert.id.clone_from(id);
        Condition { pending_time: Millis(0), ..condition }
    })
}

/// Which writes are missing and where they are, and what a person can do about it.
fn lost_writes(
    view: &NodeView,
    notice: &NoticeRecord,
    copy: WallTime,
    kept: &[String],
) -> (String, String) {
    let node = view.name_of(notice.node);
    let missing = format!("the writes from {} to {} are missing", copy.utc(), notice.at.utc());
    let is_removed =
        view.state.has_left(notice.node) || view.state.nodes().get(&notice.node).is_none();
    if kept.is_empty() || is_removed {
        let fate = if is_removed { "is no longer in the cluster" } else { "has lost them" };
        let hint = "repeat those writes if you need them".to_owned();
        return (format!("{missing}; they were on {node}, which {fate}"), hint);
    }
    let copies: Vec<_> = kept.iter().map(|name| leftover_data_name(name, notice.at)).collect();
    let when = if view.is_dead(notice.node) { ", once that node is back" } else { "" };
    let cause = format!("{missing}; they are in {} on {node}{when}", copies.join(" and "));
    let hint = format!(
        "copy what you need from there, or return to that data with `fizz volume revert {} {}`",
        notice.data,
        leftover_data_name(&notice.data, notice.at)
    );
    (cause, hint)
}
