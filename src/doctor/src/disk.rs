//! Full disks: the free bytes and inodes of the file systems to which the daemon, the runtime and services write.

use fizz_model::Millis;

use super::{Check, FactResult, Finding};

const NAME: &str = "disk";

/// A file system fails or warns if its free space is below both limits: the bytes, and the share of its size in
/// thousandths.
const FAILURE_BYTES: u64 = 64 << 20;
const FAILURE_PERMILLE: u64 = 10;
const WARNING_BYTES: u64 = 1 << 30;
const WARNING_PERMILLE: u64 = 100;

/// The same limits for free inodes, in thousandths. Some file systems do not count inodes.
const FAILURE_INODES_PERMILLE: u64 = 10;
const WARNING_INODES_PERMILLE: u64 = 50;

/// A file system that was full has recovered once it has this many times the limits of a failure.
const RECOVERY_FACTOR: u64 = 2;

/// What a node uses a file system for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskUse {
    /// The data of the daemon or of the runtime.
    Node,
    /// The daemon's sockets and secrets. It is usually small, and in memory.
    RunDirectory,
    /// Only the data of services.
    Services,
}

/// A file system to which the daemon, the runtime or a service writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSystem {
    /// What the node uses it for.
    pub used_for: DiskUse,
    /// What is stored there, as text for users, such as `the daemon's data`.
    pub contents: &'static str,
    /// The path of the directory.
    pub path: String,
    /// The name of the setting for this path, if there is one.
    pub setting: Option<&'static str>,
    /// The free bytes, and the size.
    pub bytes: (u64, u64),
    /// The free inodes, and their total number. The total is 0 if they are not counted.
    pub inodes: (u64, u64),
    /// Whether it is mounted read-only.
    pub is_read_only: bool,
}

pub(super) fn check(file_systems: &[FactResult<FileSystem>]) -> Check {
    let mut findings = Vec::new();
    for file_system in file_systems {
        match file_system {
            Ok(file_system) => findings.extend(finding(file_system)),
            Err(error) => findings.push(Finding::unchecked(error.clone())),
        }
    }
    let least_free = file_systems.iter().flatten().min_by_key(|file_system| file_system.bytes.0);
    let summary = least_free.map_or_else(
        || "no disks were checked".to_owned(),
        |file_system| {
            format!(
                "{} free on the disk with the least space, {}",
                bytes_text(file_system.bytes.0),
                file_system.path
            )
        },
    );
    Check::new(NAME, summary, findings)
}

/// The finding if the disk of the data directory has not finished a write for this long.
#[must_use]
pub fn stall_finding(stall: Millis) -> Finding {
    Finding::failed("the disk of the data directory does not respond")
        .seen(format!("a write has not finished for {stall}"))
        .why(
            "the node refuses changes, and after a minute the other nodes take over its containers",
        )
        .fix("look for errors of the disk with `dmesg`, and at the status page of your provider")
        .fix("if its file system is frozen, thaw it with `fsfreeze -u MOUNT_POINT`")
}

/// Whether nothing is free, or less than `free_min` and less than the share `permille` of the total. So a small file
/// system, such as `/run`, is not reported only because it is small.
fn is_low((free, total): (u64, u64), free_min: u64, permille: u64) -> bool {
    let share = u128::from(total) * u128::from(permille) / 1000;
    free == 0 && total != 0 || u128::from(free) < share && free < free_min
}

impl FileSystem {
    /// Whether only services write to it, and neither the daemon nor the runtime.
    #[must_use]
    pub fn has_only_service_data(&self) -> bool {
        self.used_for == DiskUse::Services
    }

    /// Whether it is full or read-only. One that `was_full` needs a margin, so that the answer does not alternate while
    /// its free space is near the limit.
    #[must_use]
    pub fn is_full(&self, was_full: bool) -> bool {
        let factor = if was_full { RECOVERY_FACTOR } else { 1 };
        self.is_read_only
            || is_low(self.bytes, factor * FAILURE_BYTES, factor * FAILURE_PERMILLE)
            || is_low(self.inodes, u64::MAX, factor * FAILURE_INODES_PERMILLE)
    }

    /// Its problem, if it has one.
    #[must_use]
    pub fn problem(&self) -> Option<Finding> {
        finding(self)
    }
}

fn finding(file_system: &FileSystem) -> Option<Finding> {
    let path = &file_system.path;
    let contents = file_system.contents;
    let free = format!(
        "{} of {} bytes are free at {path}",
        bytes_text(file_system.bytes.0),
        bytes_text(file_system.bytes.1)
    );
    let inodes =
        format!("{} of {} inodes are free at {path}", file_system.inodes.0, file_system.inodes.1);
    let inodes_are_low = |permille| is_low(file_system.inodes, u64::MAX, permille);
    let finding = if file_system.is_read_only {
        Finding::failed(format!("{contents} are on a read-only file system ({path})"))
            .seen("it is mounted `ro`, which can happen after a disk error")
            .fix("check `dmesg` for disk errors, then remount it with `mount -o remount,rw`")
    } else if is_low(file_system.bytes, FAILURE_BYTES, FAILURE_PERMILLE) {
        add_space_cures(
            Finding::failed(format!("the disk with {contents} is full ({path})")).seen(free),
            file_system,
        )
    } else if inodes_are_low(FAILURE_INODES_PERMILLE) {
        add_inode_cures(
            Finding::failed(format!("the disk with {contents} has no inodes left ({path})"))
                .seen(inodes),
            file_system,
        )
    } else if is_low(file_system.bytes, WARNING_BYTES, WARNING_PERMILLE) {
        add_space_cures(
            Finding::warning(format!("the disk with {contents} is nearly full ({path})"))
                .seen(free),
            file_system,
        )
    } else if inodes_are_low(WARNING_INODES_PERMILLE) {
        add_inode_cures(
            Finding::warning(format!("the disk with {contents} is low on inodes ({path})"))
                .seen(inodes),
            file_system,
        )
    } else {
        return None;
    };
    if file_system.has_only_service_data() {
        return Some(finding.why("without free space, the service can't write its data"));
    }
    Some(finding.why("without free space, the node can't save changes, pull images or start containers: it refuses changes or stops"))
}

fn add_space_cures(finding: Finding, file_system: &FileSystem) -> Finding {
    let finding = finding.fix(format!(
        "find what uses the space: `du -xh --max-depth=2 {} | sort -h | tail`",
        file_system.path
    ));
    if file_system.has_only_service_data() {
        return add_move_cure(finding, file_system);
    }
    add_move_cure(
        finding.fix(
            "remove unused images and logs: `docker system prune` or `podman system prune`, `journalctl --vacuum-size=200M`",
        ),
        file_system,
    )
}

fn add_inode_cures(finding: Finding, file_system: &FileSystem) -> Finding {
    let finding = finding.fix(format!(
        "find what uses the inodes: `du -x --inodes --max-depth=2 {} | sort -n | tail`",
        file_system.path
    ));
    add_move_cure(finding, file_system)
}

fn add_move_cure(finding: Finding, file_system: &FileSystem) -> Finding {
    match file_system.setting {
        Some(setting) => finding.fix(format!("or use a larger disk: stop fizz, move the directory, and set `{setting}` in /etc/fizz/config.yaml")),
        None => finding.fix("or use a larger disk"),
    }
}

fn bytes_text(bytes: u64) -> String {
    const UNITS: [(u64, &str); 4] =
        [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match UNITS.into_iter().find(|(unit, _)| *unit <= bytes) {
        Some((unit, name)) => format!("{}.{} {name}", bytes / unit, bytes % unit * 10 / unit),
        None => format!("{bytes} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn run_check(change: impl FnOnce(&mut FileSystem)) -> Check {
        let mut file_system = FileSystem {
            used_for: DiskUse::Node,
            contents: "the daemon's data",
            path: "/var/lib/fizz".to_owned(),
            setting: Some("data_dir"),
            bytes: (50 << 30, 100 << 30),
            inodes: (500, 1000),
            is_read_only: false,
        };
        change(&mut file_system);
        check(&[Ok(file_system)])
    }

    #[test]
    fn a_full_disk_fails_and_a_nearly_full_one_warns() {
        assert_eq!(
            run_check(|_| {}).summary,
            "50.0 GiB free on the disk with the least space, /var/lib/fizz"
        );
        let full = run_check(|file_system| file_system.bytes.0 = 0);
        let fault = "the disk with the daemon's data is full (/var/lib/fizz)";
        assert_eq!((full.severity, full.summary.as_str()), (Severity::Failed, fault));
        assert!(full.findings[0].cure[2].contains("`data_dir`"));
        for (free, severity) in [
            (FAILURE_BYTES - 1, Severity::Failed),
            (FAILURE_BYTES, Severity::Warning),
            (WARNING_BYTES - 1, Severity::Warning),
            (WARNING_BYTES, Severity::Ok),
        ] {
            assert_eq!(
                run_check(|file_system| file_system.bytes.0 = free).severity,
                severity,
                "{free}"
            );
        }
    }

    fn disk(free_bytes: u64, free_inodes: u64) -> FileSystem {
        FileSystem {
            used_for: DiskUse::Node,
            contents: "images and containers",
            path: "/var/lib/docker".to_owned(),
            setting: None,
            bytes: (free_bytes, 100 << 30),
            inodes: (free_inodes, 1000),
            is_read_only: false,
        }
    }

    #[test]
    fn a_disk_that_was_full_needs_a_margin_to_recover() {
        for (disk, becomes_full, stays_full) in [
            (disk(FAILURE_BYTES - 1, 500), true, true),
            (disk(FAILURE_BYTES, 500), false, true),
            (disk(2 * FAILURE_BYTES, 500), false, false),
            (disk(1 << 30, 9), true, true),
            (disk(1 << 30, 10), false, true),
            (disk(1 << 30, 20), false, false),
        ] {
            assert_eq!(disk.is_full(false), becomes_full, "{disk:?}");
            assert_eq!(disk.is_full(true), stays_full, "{disk:?}");
        }
    }

    #[test]
    fn a_small_file_system_is_not_reported_because_of_its_size() {
        let severity = |free: u64, total: u64| {
            run_check(|file_system| file_system.bytes = (free << 20, total << 20)).severity
        };
        assert_eq!(severity(60, 64), Severity::Ok);
        assert_eq!(severity(6, 64), Severity::Warning);
        assert_eq!(severity(0, 64), Severity::Failed);
        assert_eq!(
            run_check(|file_system| file_system.bytes = (0, 0)).severity,
            Severity::Ok,
            "its size is unknown"
        );
    }

    #[test]
    fn missing_inodes_and_a_read_only_file_system_are_reported() {
        let inodes = |free| run_check(|file_system| file_system.inodes = (free, 1000)).severity;
        assert_eq!(
            (inodes(0), inodes(9), inodes(10), inodes(49), inodes(50)),
            (
                Severity::Failed,
                Severity::Failed,
                Severity::Warning,
                Severity::Warning,
                Severity::Ok
            )
        );
        assert_eq!(
            run_check(|file_system| file_system.inodes = (0, 0)).severity,
            Severity::Ok,
            "btrfs does not count inodes"
        );
        assert_eq!(
            run_check(|file_system| file_system.is_read_only = true).severity,
            Severity::Failed
        );
        assert_eq!(check(&[Err("no".to_owned())]).severity, Severity::Unchecked);
    }
}
