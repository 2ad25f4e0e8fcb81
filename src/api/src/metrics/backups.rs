//! Metrics of the backups of volumes that this node makes.

use std::sync::atomic::AtomicU64;

use fizz_model::WallTime;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::{Registry, Unit},
};

#[derive(Debug, Default)]
pub(super) struct BackupMetrics {
    last_success: Family<VolumeLabel, Gauge<u64, AtomicU64>>,
    failed: Family<VolumeLabel, Gauge>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct VolumeLabel {
    project: String,
    volume: String,
}

/// The state of the backups of one volume.
#[derive(Clone, Copy, Debug)]
pub struct BackupSample<'a> {
    /// The project that asks for them.
    pub project: &'a str,
    /// The volume's name, or the path of a bind mount.
    pub volume: &'a str,
    /// When the last successful one ended.
    pub last_success: Option<WallTime>,
    /// Whether the last one failed.
    pub has_failed: bool,
}

impl BackupMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let name = "volume_backup_last_success_timestamp";
        let help =
            "The end time of this node's last successful backup of a volume, or 0 if there is none";
        registry.register_with_unit(name, help, Unit::Seconds, self.last_success.clone());
        let help = "Whether this node's last backup of a volume failed";
        registry.register("volume_backup_failed", help, self.failed.clone());
    }

    pub(super) fn replace<'a>(&self, samples: impl Iterator<Item = BackupSample<'a>>) {
        self.last_success.clear();
        self.failed.clear();
        for sample in samples {
            // The encoder does not escape values, and a path may have any character.
            let volume =
                sample.volume.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let label = VolumeLabel { project: sample.project.to_owned(), volume };
            let seconds = sample.last_success.map_or(0, |time| time.0 / 1000);
            self.last_success.get_or_create(&label).set(seconds);
            self.failed.get_or_create(&label).set(sample.has_failed.into());
        }
    }

    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        drop(self.last_success.get_or_create(&VolumeLabel::default()));
        drop(self.failed.get_or_create(&VolumeLabel::default()));
    }
}
