//! Decides which snapshots have expired.
//!
//! The rules of `keep` are those of `restic forget` (restic's manual, "Removing snapshots according to a policy"). But
//! restic can't apply them: it counts every snapshot that it keeps, so a snapshot that was made after an accident would
//! take the place of the good one before it.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::WallTime;

use super::snapshot::{Snapshot, Trigger};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The time that people have to notice a mistake. No snapshot expires sooner.
const AGE_MIN_MS: u64 = 2 * DAY_MS;

/// No manual snapshot expires sooner. Neither does one of an earlier release, which may be manual.
const MANUAL_AGE_MIN_MS: u64 = 30 * DAY_MS;

/// The expired ones of a node's snapshots of a volume. Both lists have the oldest first.
pub(super) fn expired<'a>(
    snapshots: &'a [Snapshot],
    keep: &BTreeMap<&str, u32>,
    now: WallTime,
) -> Vec<&'a Snapshot> {
    let has_rules = keep.values().any(|count| *count != 0);
    if !has_rules {
        return Vec::new();
    }
    let age_ms = |snapshot: &Snapshot| now.0.saturating_sub(snapshot.time.0);
    let counted = snapshots.iter().filter(|snapshot| {
        snapshot.is_backup()
            && snapshot.description.bytes.is_some()
            && snapshot.description.name.is_none()
            && snapshot.time <= now
            && (is_scheduled(snapshot) || age_ms(snapshot) >= AGE_MIN_MS)
    });
    let counted: Vec<&Snapshot> = counted.collect();
    // A damaged snapshot keeps its place, as some of its files may be needed. It never takes that of an intact one.
    let intact: Vec<&Snapshot> = counted.iter().copied().filter(|it| it.has_data()).collect();
    let mut kept = BTreeSet::new();
    for all in [counted, intact] {
        let scheduled: Vec<&Snapshot> = all.iter().copied().filter(|it| is_scheduled(it)).collect();
        for (rule, count) in keep {
            kept.extend(kept_by(rule, *count, &all));
            // A manual snapshot never takes the place of a scheduled one.
            kept.extend(kept_by(rule, *count, &scheduled));
        }
    }
    snapshots
        .iter()
        .filter(|snapshot| {
            let age_min_ms = if is_scheduled(snapshot) { AGE_MIN_MS } else { MANUAL_AGE_MIN_MS };
            age_ms(snapshot) >= age_min_ms
                && snapshot.description.name.is_none()
                && snapshot.description.bytes.is_some()
                && !kept.contains(snapshot.id.as_str())
        })
        .collect()
}

fn is_scheduled(snapshot: &Snapshot) -> bool {
    snapshot.description.trigger == Some(Trigger::Schedule)
}

/// The ids that one rule keeps: the newest snapshot of each of the last `count` periods that have one. If there are
/// fewer such periods, it also keeps the oldest snapshot, as restic does since 0.16.
fn kept_by<'a>(rule: &str, count: u32, snapshots: &[&'a Snapshot]) -> Vec<&'a str> {
    let format = match rule {
        "hourly" => Some("%F %H"),
        "daily" => Some("%F"),
        "weekly" => Some("%G %V"),
        "monthly" => Some("%Y %m"),
        "yearly" => Some("%Y"),
        _ => None,
    };
    let period = |snapshot: &Snapshot| {
        format
            .map_or_else(|| snapshot.id.clone(), |it| snapshot.local_time.strftime(it).to_string())
    };
    let periods = snapshots.chunk_by(|a, b| period(a) == period(b));
    let kept = periods.rev().filter_map(<[_]>::last).chain(snapshots.first());
    kept.take(count as usize).map(|snapshot| snapshot.id.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::snapshot::{Description, Mark},
        *,
    };

    const NOW: &str = "2026-03-31T12:00:00Z";

    /// A snapshot with data, whose id is its time.
    fn snapshot(time: &str, trigger: Option<Trigger>) -> Snapshot {
        let listed = json!({"id": time, "time": time, "paths": []});
        let mut snapshot: Snapshot = serde_json::from_value(listed).unwrap();
        snapshot.description = Description { trigger, bytes: Some(1), ..Description::default() };
        snapshot
    }

    fn made(hours_ago: i64, trigger: Option<Trigger>) -> Snapshot {
        let now: jiff::Timestamp = NOW.parse().unwrap();
        snapshot(&(now - jiff::SignedDuration::from_hours(hours_ago)).to_string(), trigger)
    }

    fn scheduled(hours_ago: i64) -> Snapshot {
        made(hours_ago, Some(Trigger::Schedule))
    }

    fn manual(hours_ago: i64) -> Snapshot {
        made(hours_ago, Some(Trigger::Manual))
    }

    fn changed(mut snapshot: Snapshot, change: impl FnOnce(&mut Description)) -> Snapshot {
        change(&mut snapshot.description);
        snapshot
    }

    /// The positions of the expired snapshots.
    fn expire(snapshots: &[Snapshot], keep: &[(&str, u32)]) -> Vec<usize> {
        let expired = expired(snapshots, &keep.iter().copied().collect(), scheduled(0).time);
        let position = |it: &&Snapshot| snapshots.iter().position(|other| other.id == it.id);
        expired.iter().filter_map(position).collect()
    }

    #[test]
    fn scheduled_snapshots_stay_for_two_days_and_all_others_for_thirty() {
        let hourly: Vec<Snapshot> = (0..50).rev().map(scheduled).collect();
        assert_eq!(expire(&hourly, &[("last", 1)]), [0, 1]);
        for trigger in [Some(Trigger::Manual), None] {
            let snapshots = [made(30 * 24, trigger), made(30 * 24 - 1, trigger), scheduled(0)];
            assert_eq!(expire(&snapshots, &[("last", 1)]), [0]);
        }
    }

    #[test]
    fn a_safety_backup_does_not_take_the_place_of_the_backup_before_it() {
        for good in [scheduled(9000), manual(9000), made(9000, None)] {
            assert!(expire(&[good, manual(47), manual(0)], &[("last", 1)]).is_empty());
        }
        assert_eq!(expire(&[manual(9000), manual(48)], &[("last", 1)]), [0]);
        let same_day = [scheduled(100), manual(99), scheduled(0)];
        assert!(expire(&same_day, &[("daily", 2)]).is_empty());
    }

    #[test]
    fn only_ordinary_snapshots_with_data_are_counted() {
        let others = [
            (changed(scheduled(900), |it| it.mark = Some(Mark::Empty)), true),
            (changed(manual(900), |it| it.mark = Some(Mark::Lost)), true),
            (changed(manual(900), |it| it.name = Some("kept".to_owned())), false),
            (changed(made(900, None), |it| it.bytes = None), false),
            (scheduled(-900), false),
        ];
        for (other, expires) in others {
            let expired = expire(&[manual(1000), other], &[("last", 1)]);
            assert_eq!(expired, Vec::from_iter(expires.then_some(1)));
        }
    }

    #[test]
    fn a_damaged_snapshot_keeps_its_place_and_takes_no_other() {
        let damaged = |hours| changed(scheduled(hours), |it| it.mark = Some(Mark::Damaged));
        let snapshots = [damaged(400), scheduled(300), scheduled(200), damaged(100)];
        assert_eq!(expire(&snapshots, &[("last", 1)]), [0, 1]);
    }

    #[test]
    fn without_rules_nothing_expires() {
        for keep in [&[][..], &[("last", 0)]] {
            assert!(expire(&[scheduled(9000), scheduled(0)], keep).is_empty());
        }
    }

    #[test]
    fn a_rule_keeps_the_newest_snapshot_of_each_period_in_local_time() {
        let times = [
            "2024-12-28T10:00:00Z",
            "2024-12-29T10:00:00Z",
            // This Monday is in the first week of 2025.
            "2024-12-30T10:00:00Z",
            "2024-12-31T10:00:00Z",
            "2025-01-01T00:30:00.123456789+02:00",
            "2025-01-01T10:00:00+02:00",
            "2025-01-01T10:30:00+02:00",
        ];
        let snapshots = times.map(|time| snapshot(time, Some(Trigger::Schedule)));
        for (rule, count, kept) in [
            ("last", 2, &[5, 6][..]),
            ("hourly", 2, &[4, 6]),
            ("daily", 3, &[2, 3, 6]),
            ("weekly", 2, &[1, 6]),
            ("monthly", 2, &[3, 6]),
            ("yearly", 5, &[0, 3, 6]),
        ] {
            let others: Vec<usize> = (0..times.len()).filter(|n| !kept.contains(n)).collect();
            assert_eq!(expire(&snapshots, &[(rule, count)]), others, "{rule}");
        }
    }
}
