//! Records in a repository which snapshots are damaged, so that every node knows, also one of a rebuilt cluster.
//!
//! A *report* is a tiny snapshot with the tag `fizz.report=damaged` or `fizz.report=intact`, and a tag
//! `fizz.about=ID` for each snapshot that it concerns. The newest report about a snapshot counts. Reports are only
//! added, so they work on append-only servers.

use std::collections::BTreeSet;

use super::snapshot::{Mark, REJECTED_TAG, REJECTS_TAG, Snapshot, tag_option};

const REPORT_TAG: &str = "fizz.report";
const ABOUT_TAG: &str = "fizz.about";

/// What a report says of its snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// They lack data, or have failed their verification.
    Damaged,
    /// They were read completely since.
    Intact,
}

impl Verdict {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Damaged => "damaged",
            Self::Intact => "intact",
        }
    }
}

/// The options of `restic backup` that make a snapshot a report about the snapshots with these ids.
pub(super) fn tag_options(verdict: Verdict, ids: &[&str]) -> Vec<String> {
    let subjects = ids.iter().map(|id| tag_option(ABOUT_TAG, id));
    subjects.chain([tag_option(REPORT_TAG, verdict.as_str())]).collect()
}

/// The options of `restic snapshots` that select all reports.
pub(super) fn filters() -> [String; 2] {
    [Verdict::Damaged, Verdict::Intact].map(|verdict| tag_option(REPORT_TAG, verdict.as_str()))
}

/// The ids of the snapshots that a report concerns. Other snapshots have none.
pub(super) fn subjects(report: &Snapshot) -> impl Iterator<Item = &str> {
    report.labels(ABOUT_TAG)
}

/// Takes the reports and the markers of rejections out of a list that has the oldest first. Marks the damaged
/// snapshots, and leaves out the rejected ones.
pub(super) fn apply(all: Vec<Snapshot>) -> Vec<Snapshot> {
    let (notes, mut snapshots): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| it.label(REPORT_TAG).or(it.label(REJECTED_TAG)).is_some());
    let rejected: Vec<&str> = notes.iter().filter_map(|note| note.label(REJECTS_TAG)).collect();
    snapshots.retain(|snapshot| !rejected.iter().any(|id| snapshot.id.starts_with(id)));
    let mut damaged = BTreeSet::new();
    for report in &notes {
        let is_damaged = report.label(REPORT_TAG) == Some(Verdict::Damaged.as_str());
        for id in subjects(report) {
            let position = snapshots.iter().position(|snapshot| snapshot.id.starts_with(id));
            match position {
                Some(position) if is_damaged => damaged.insert(position),
                Some(position) => damaged.remove(&position),
                None => continue,
            };
        }
    }
    for position in damaged {
        let snapshot = &mut snapshots[position];
        snapshot.is_reported = true;
        // A snapshot of empty or lost data keeps that mark, as it is no backup anyway.
        snapshot.description.mark.get_or_insert(Mark::Damaged);
    }
    snapshots
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn snapshot(id: &str, tags: &[&str]) -> Snapshot {
        let listed = json!({"id": id, "time": "2026-01-01T00:00:00Z", "paths": [], "tags": tags});
        serde_json::from_value(listed).unwrap()
    }

    #[test]
    fn the_newest_report_about_a_snapshot_counts() {
        let snapshots = apply(vec![
            snapshot("a1", &[]),
            snapshot("b1", &[]),
            snapshot("c1", &["fizz.marked=v", "fizz.data=empty"]),
            snapshot("r1", &["fizz.report=damaged", "fizz.about=a", "fizz.about=b1"]),
            snapshot("r2", &["fizz.report=damaged", "fizz.about=c1", "fizz.about=gone"]),
            snapshot("r3", &["fizz.report=intact", "fizz.about=a1"]),
        ]);
        let states: Vec<_> =
            snapshots.iter().map(|it| (it.is_damaged(), it.description.mark)).collect();
        assert_eq!(states, [(false, None), (true, Some(Mark::Damaged)), (true, Some(Mark::Empty))]);
    }
}
