//! Samples of the notices about backups, for the test of their encoding.

use std::sync::Arc;

use fizz_model::{NodeId, WallTime};

use crate::state::{BackupNotice, Change, NoticeKind, NoticeRecord};

pub(super) fn changes() -> [Change; 3] {
    let all = [
        BackupNotice::RestoreFailed { reason: "no".to_owned() },
        BackupNotice::Damaged { repository: "1".to_owned(), reason: "no".to_owned() },
        BackupNotice::Repaired { outcome: "ok".to_owned() },
    ];
    all.map(|about| {
        let notice = NoticeRecord {
            project: "p".parse().unwrap(),
            data: "v".to_owned(),
            node: NodeId(1),
            at: WallTime(2),
            kind: NoticeKind::Backups(about),
            is_acknowledged: false,
        };
        Change::Notice("n".to_owned(), Some(Arc::new(notice)))
    })
}
