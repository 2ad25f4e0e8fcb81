//! The record that a group is new, so that its members may start empty. A group without one is taken to have a database.

use std::collections::BTreeSet;

use fizz_model::{GroupName, ProjectName};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// Identifies a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupKey {
    /// Its project.
    pub project: ProjectName,
    /// Its name.
    pub group: GroupName,
}

/// The data that a group is creating. It exists from the first start of a member until a member with that data is healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapRecord {
    /// The paths at which the members mount that data.
    pub targets: BTreeSet<String>,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct BootstrapEncoding {
    targets: List<String>,
}

impl From<&BootstrapRecord> for BootstrapEncoding {
    fn from(record: &BootstrapRecord) -> Self {
        Self { targets: List(record.targets.iter().cloned().collect()) }
    }
}

impl BootstrapEncoding {
    pub(in crate::state) fn into_record(self) -> Result<BootstrapRecord, CodecError> {
        Ok(BootstrapRecord { targets: self.targets.0.into_iter().collect() })
    }
}
