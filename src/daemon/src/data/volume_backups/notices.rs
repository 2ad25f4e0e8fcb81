//! Raises and ends the notices about restores and damaged repositories, which `fizz status` shows.

use fizz_cluster::state::{BackupNotice, NoticeKind, NoticeRecord};
use fizz_model::ProjectName;
use fizz_node::{BackupSource, NodeView, RecordRequest, Request};
use fizz_storage::restic::{Restic, ResticError};
use tracing::debug;

use super::{context::Context, error::BackupError, history::shorten};

/// A restore that has ended.
pub(super) struct EndedRestore<'a> {
    pub(super) target: &'a BackupSource,
    /// The data that the snapshot was made of.
    pub(super) from: &'a BackupSource,
    /// Whether the repository is that of `x-fizz.backup`, and not one that the request names.
    pub(super) is_configured: bool,
    pub(super) error: Option<&'a BackupError>,
}

/// Raises a notice if a restore has failed, and ends it if one has succeeded.
pub(super) async fn restored(context: &Context, restore: EndedRestore<'_>) {
    let EndedRestore { target, from, is_configured, error } = restore;
    match error {
        Some(error) if error.is_failure(is_configured) => {
            let reason = shorten(&error.to_string());
            raise(context, target, BackupNotice::RestoreFailed { reason }).await;
        }
        Some(_) => {}
        None => {
            let view = context.node.view();
            // Other nodes may have data of the same name, which still needs its restore.
            end(context, |notice, about| {
                matches!(about, BackupNotice::RestoreFailed { .. })
                    && notice.data == target.as_str()
                    && (notice.node == view.me || target.record(&view, notice.node).is_none())
            })
            .await;
        }
    }
    if let Some(BackupError::Download { error: error @ ResticError::Damaged(_), .. }) = error
        && is_configured
        && let Ok((restic, _)) = context.open(from, None)
    {
        found_damage(context, &restic, from, error).await;
    }
}

async fn found_damage(context: &Context, restic: &Restic, from: &BackupSource, why: &ResticError) {
    let repository = restic.repository_id().await.unwrap_or_default();
    let reason = shorten(&format!("a restore failed: {why}"));
    raise(context, from, BackupNotice::Damaged { repository, reason }).await;
}

/// Whether a restore has found damage in the repository with this id, and no backup has been verified since.
pub(super) fn is_damaged(view: &NodeView, repository_id: &str) -> bool {
    all(view).any(|(_, _, about)| is_damage_of(about, repository_id))
}

/// Ends the notices of damage once a backup of some data was verified, in the same repository or in a new one.
pub(super) async fn verified(context: &Context, source: &BackupSource, repository_id: &str) {
    end(context, |notice, about| {
        is_damage_of(about, repository_id)
            || (matches!(about, BackupNotice::Damaged { .. }) && notice.data == source.as_str())
    })
    .await;
}

fn is_damage_of(about: &BackupNotice, repository_id: &str) -> bool {
    matches!(about, BackupNotice::Damaged { repository, .. } if repository == repository_id)
}

/// Raises a notice about some data, unless no project uses that.
pub(super) async fn raise(context: &Context, source: &BackupSource, about: BackupNotice) {
    let Some(project) = project_of(&context.node.view(), source) else { return };
    let notice = NoticeRecord {
        project,
        data: source.to_string(),
        node: context.me,
        at: context.clock.now().wall,
        kind: NoticeKind::Backups(about),
        is_acknowledged: false,
    };
    send(context, RecordRequest::raise_backup_notice(notice)).await;
}

async fn end(context: &Context, is_over: impl Fn(&NoticeRecord, &BackupNotice) -> bool) {
    let view = context.node.view();
    let mut ids = Vec::new();
    for (id, notice, about) in all(&view) {
        if is_over(notice, about) {
            ids.push(id.clone());
        }
    }
    for id in ids {
        send(context, RecordRequest::end_notice(id)).await;
    }
}

fn all(view: &NodeView) -> impl Iterator<Item = (&String, &NoticeRecord, &BackupNotice)> {
    view.state.notices().iter().filter_map(|(id, notice)| {
        let NoticeKind::Backups(about) = &notice.kind else { return None };
        Some((id, &**notice, about))
    })
}

fn project_of(view: &NodeView, source: &BackupSource) -> Option<ProjectName> {
    let project = view.projects.values().find(|project| {
        source.services(project).next().is_some()
            || project.volumes.values().any(|volume| volume.name == source.as_str())
    });
    project.map(|project| project.name.clone())
}

async fn send(context: &Context, request: RecordRequest) {
    if let Err(refusal) = context.node.request(Request::Record(Box::new(request))).await {
        debug!(%refusal, "can't write a notice about backups");
    }
}
