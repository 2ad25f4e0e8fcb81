//! The problems of data: losses, backups and standby copies.

use fizz_cluster::state::{DataKind, DataLoss, DataRecord};
use fizz_model::{Millis, WallTime};
use fizz_node::{ConfiguredBackup, NodeView, describe_data, describe_loss, describe_outdated_copy};
use fizz_wire::AlertKind;

use crate::{Condition, SubjectPrefix};

/// A standby copy is out of date after this many intervals, and after at least [`COPY_TIME_MAX`].
const MISSED_COPIES_MAX: u64 = 3;

/// How long a copy may take. The first one of a large volume takes longest.
const COPY_TIME_MAX: Millis = Millis::from_secs(30 * 60);

const MEMBER_STARTS_EMPTY: &str = "its member starts empty by itself once most other members are healthy, and a node \
                                   without a member can take it";

pub(super) fn problems(view: &NodeView, now: WallTime) -> Vec<Condition> {
    let mut all = losses(view);
    all.extend(failed_backups(view, now));
    all.extend(stale_copies(view, now));
    all
}

fn losses(view: &NodeView) -> Vec<Condition> {
    let state = &view.state;
    let awaited = state.all_data().filter(|(key, record)| {
        record.kind != DataKind::StandbyCopies
            && state.is_current_data(key)
            && view.projects.contains_key(&record.project)
    });
    let losses = awaited.filter_map(|(key, record)| {
        let data = describe_data(&key.name, &record.kind);
        let node = view.name_of(key.node);
        let (title, cause, hint) = match state.data_loss(key) {
            Some(loss) => {
                let cause = describe_loss(state, key, record, loss);
                let mut hint = view.ways_out_of_loss(key, record);
                if loss == DataLoss::NodeRemoved && is_of_member(view, record) {
                    hint = format!("{MEMBER_STARTS_EMPTY}; otherwise {hint}");
                }
                (format!("{data} is lost"), cause, hint)
            }
            None if view.is_dead(key.node) && record.ties_to_node() => {
                let hint = format!(
                    "start {node} again; if it is gone for good, run `fizz node rm {node}`"
                );
                (format!("{data} is unavailable"), format!("it is on {node}, which is dead"), hint)
            }
            None => return None,
        };
        let hint =
            Vec::from_iter([hint].into_iter().chain(describe_outdated_copy(state, &key.name)));
        let hint = hint.join("; ");
        let problem = Condition::new(
            AlertKind::DataLost,
            SubjectPrefix::Volume.subject(&key.name),
            &format!("data on {node}"),
            title,
        );
        Some(problem.critical_if(true).in_project(&record.project).because(cause, hint))
    });
    losses.collect()
}

/// Whether a member of a group uses the data.
fn is_of_member(view: &NodeView, record: &DataRecord) -> bool {
    let project = view.projects.get(&record.project);
    let mut specs = record.services.iter().filter_map(|service| project?.services.get(service));
    specs.any(|spec| spec.x_fizz.group.is_some())
}

fn failed_backups(view: &NodeView, now: WallTime) -> Vec<Condition> {
    let mut all = Vec::new();
    for backup in ConfiguredBackup::all(view) {
        let source = &backup.source;
        for node in source.holders(view) {
            let Some(record) = source.record(view, node) else { continue };
            let is_left_to_other = backup.is_left_to_other_member(view, node);
            let node = view.name_of(node);
            let (outcome, cause) = match &record.backup.failure {
                Some((time, _))
                    if is_left_to_other && Some(*time) < backup.last_success(view, record) =>
                {
                    continue;
                }
                Some((_, reason)) => ("failed", reason.to_string()),
                None if !is_left_to_other && backup.is_overdue(view, record, now) => {
                    ("is overdue", "no scheduled backup has completed".to_owned())
                }
                None => continue,
            };
            let title = format!("the backup of {source} on {node} {outcome}");
            let problem = Condition::new(
                AlertKind::BackupFailed,
                SubjectPrefix::Volume.subject(source),
                &format!("backup on {node}"),
                title,
            );
            all.push(
                problem.in_project(&backup.project.name).because(
                    cause,
                    format!("fix the cause, and run `fizz volume backup {source}`"),
                ),
            );
        }
    }
    all
}

fn stale_copies(view: &NodeView, now: WallTime) -> impl Iterator<Item = Condition> {
    let volumes = view
        .projects
        .values()
        .flat_map(|project| project.volumes.values().map(move |volume| (project, volume)));
    volumes.filter_map(move |(project, volume)| {
        let spec = volume.x_fizz.standby?;
        let name = &volume.name;
        let record = view.state.volume(name).filter(|record| !view.is_dead(record.owner))?;
        let age_max = Millis(spec.every.0.saturating_mul(MISSED_COPIES_MAX)).max(COPY_TIME_MAX);
        let is_current = |time: WallTime| now < time + age_max && !time.is_far_ahead_of(now);
        let copies = view.state.standby_copies(record).filter(|copy| {
            let is_renewed = !copy.is_outdated || is_current(view.state.standby_cutoff(record));
            !view.is_dead(copy.holder) && is_current(copy.time) && is_renewed
        });
        let unready: Vec<_> = record
            .standby
            .keys()
            .filter_map(|node| Some((*node, view.state.standby_obstacle(record, *node)?)))
            .collect();
        let count = copies.count();
        let wanted = usize::from(spec.copies);
        let deployed = view.state.deployments().get(&project.name)?.updated;
        let has_first_copy = record.standby.values().any(Option::is_some);
        let is_new = is_current(record.since) || (!has_first_copy && is_current(deployed));
        let cause = match &record.standby_copy_failure {
            Some(reason) => reason.to_string(),
            // As long as another node is getting a copy in its place, as during a drain, that is no problem.
            None if !unready.is_empty() && record.standby.len() - unready.len() < wanted => {
                let causes = unready.iter().map(|(node, why)| {
                    format!("the copy on {} can't take over: {why}", view.name_of(*node))
                });
                causes.collect::<Vec<_>>().join("; ")
            }
            None if count < wanted && !is_new => {
                format!("{count} of {wanted} copies are on live nodes and newer than {age_max}")
            }
            None => return None,
        };
        let title = format!("the standby copies of volume {name} are out of date");
        let problem = Condition::new(
            AlertKind::StandbyStale,
            SubjectPrefix::Volume.subject(name),
            "standby",
            title,
        );
        Some(problem.in_project(&project.name).because(cause, "fizz volume ls"))
    })
}
