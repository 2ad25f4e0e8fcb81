//! What a node finds on its disks, with the greatest time for something that was never emptied.

use std::{collections::BTreeMap, io, path::Path};

use fizz_cluster::state::{self, released::DataFinding};
use fizz_model::WallTime;
use fizz_node::DataSurvey;
use fizz_runtime::VolumeInfo;
use fizz_storage::probe;

use crate::conversion::Released;

/// What the daemon has found on this node's disks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataReport {
    pub findings: BTreeMap<String, (WallTime, DataFinding)>,
    pub survey: Option<DataSurvey>,
}

impl Released for DataReport {
    type Inner = fizz_node::DataReport;

    fn into_inner(self) -> Self::Inner {
        let findings = self
            .findings
            .into_iter()
            .map(|(name, (since, finding))| (name, (since, finding.into())));
        fizz_node::DataReport { findings: findings.collect(), survey: self.survey }
    }

    fn from_inner(inner: Self::Inner) -> Option<Self> {
        let findings = inner
            .findings
            .into_iter()
            .map(|(name, (since, finding))| (name, (since, finding.into_released())));
        Some(Self { findings: findings.collect(), survey: inner.survey })
    }
}

/// Looks at a volume that the runtime lists. `None` for one with another driver or with options, whose content is only
/// there while it is mounted.
#[must_use]
pub fn probe_volume(volume: &VolumeInfo) -> Option<DataFinding> {
    probe::probe_volume(volume).map(state::DataFinding::into_released)
}

/// Looks at a path on a local file system.
pub fn probe_path(path: &Path) -> io::Result<DataFinding> {
    probe::probe_path(path).map(state::DataFinding::into_released)
}
