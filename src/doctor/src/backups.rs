//! The backups of volumes in the whole cluster: whether the last one of each succeeded, and how long ago.

use fizz_model::Millis;

use super::{Check, FactResult, Finding, finding::join_names};

const NAME: &str = "backups";

/// The facts about backups of volumes.
#[derive(Clone, Debug, Default)]
pub struct BackupFacts {
    /// The configured backups, for each node that has their data.
    pub volumes: Vec<VolumeBackupFacts>,
    /// The volumes and paths whose repository a restore has found damaged, each with what it has found.
    pub damaged: Vec<(String, String)>,
    /// The capabilities that a restore may need, and that this node's daemon lacks.
    pub missing_capabilities: Vec<&'static str>,
}

/// The backups of one volume or path on one node.
#[derive(Clone, Debug, Default)]
pub struct VolumeBackupFacts {
    /// The volume's name, or the path.
    pub volume: String,
    /// The name of the node that has the data.
    pub node: String,
    /// The time since the last successful backup.
    pub age: Option<Millis>,
    /// If the last attempt failed, the time since then and the reason.
    pub failure: Option<(Millis, String)>,
    /// Whether a scheduled backup should have been made hours ago.
    pub is_overdue: bool,
}

pub(super) fn check(facts: &FactResult<BackupFacts>) -> Check {
    let BackupFacts { volumes, damaged, missing_capabilities } = match facts {
        Ok(facts) => facts,
        Err(reason) => return Check::unchecked(NAME, reason),
    };
    if volumes.is_empty() && damaged.is_empty() {
        return Check::new(NAME, "no volume in use has `x-fizz.backup`", Vec::new());
    }
    let mut findings: Vec<Finding> = volumes.iter().filter_map(finding).collect();
    for (volume, reason) in damaged {
        let finding = Finding::failed(format!("the backup repository of {volume} is damaged"))
            .seen(reason)
            .why(format!("the backups that `fizz volume backups {volume}` marks can't be restored"))
            .fix(format!("run `fizz volume backup {volume}`, which repairs the repository"));
        findings.push(finding);
    }
    if !missing_capabilities.is_empty() {
        let finding = Finding::warning("this node can't restore every kind of file")
            .seen(format!("the daemon lacks {}", join_names(missing_capabilities)))
            .why("a restore fails on device nodes, or omits file capabilities")
            .fix("install the current package or its systemd unit, and restart the daemon");
        findings.push(finding);
    }
    let ages = volumes.iter().map(|facts| format!("{} {}", facts.volume, last_success(facts)));
    Check::new(NAME, ages.collect::<Vec<_>>().join("; "), findings)
}

fn finding(facts: &VolumeBackupFacts) -> Option<Finding> {
    let VolumeBackupFacts { volume, node, .. } = facts;
    let finding = match &facts.failure {
        Some((age, reason)) => {
            Finding::failed(format!("the last backup of {volume} on {node} failed {}", ago(*age)))
                .seen(reason)
        }
        None if facts.is_overdue => {
            Finding::warning(format!("the scheduled backup of {volume} on {node} is overdue"))
                .seen("the node is down, the data is lost, or a backup is still running")
        }
        None => return None,
    };
    let fix = format!("fix the cause, and run `fizz volume backup {volume}`");
    Some(finding.why(format!("{volume} {}", last_success(facts))).fix(fix))
}

fn last_success(facts: &VolumeBackupFacts) -> String {
    facts
        .age
        .map_or_else(|| "has no backup yet".to_owned(), |age| format!("was backed up {}", ago(age)))
}

fn ago(age: Millis) -> String {
    match age.0 / 60_000 {
        0 | 1 => "just now".to_owned(),
        minutes @ 2..120 => format!("{minutes} minutes ago"),
        minutes @ 120..2880 => format!("{} hours ago", minutes / 60),
        minutes => format!("{} days ago", minutes / (24 * 60)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn result(change: impl Fn(&mut BackupFacts)) -> (Severity, String) {
        let volume = VolumeBackupFacts {
            volume: "shop_data".into(),
            node: "cellar".into(),
            age: Some(Millis::from_secs(6 * 60 * 60)),
            ..VolumeBackupFacts::default()
        };
        let mut facts = BackupFacts { volumes: vec![volume], ..BackupFacts::default() };
        change(&mut facts);
        let Check { severity, summary, .. } = check(&Ok(facts));
        (severity, summary)
    }

    #[test]
    fn the_age_and_the_result_of_the_last_backup_are_shown() {
        assert_eq!(result(|_| {}), (Severity::Ok, "shop_data was backed up 6 hours ago".into()));
        assert_eq!(
            result(|facts| facts.volumes[0].failure = Some((Millis(300_000), "full".into()))),
            (
                Severity::Failed,
                "the last backup of shop_data on cellar failed 5 minutes ago".into()
            )
        );
        assert_eq!(
            result(|facts| facts.damaged.push(("shop_data".into(), "a pack is lost".into()))),
            (Severity::Failed, "the backup repository of shop_data is damaged".into())
        );
        assert_eq!(result(|facts| facts.volumes[0].is_overdue = true).0, Severity::Warning);
        assert_eq!(
            result(|facts| facts.missing_capabilities.push("CAP_MKNOD")).0,
            Severity::Warning
        );
    }
}
