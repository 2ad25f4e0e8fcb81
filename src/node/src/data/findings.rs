//! What the daemon tells its node about the data on the machine's disks.

use std::collections::BTreeMap;

use fizz_cluster::state::DataFinding;
use fizz_model::{ContainerId, ProjectName, WallTime};

/// The anonymous volumes of containers: for each container, the volumes' names by the paths at which it mounts them.
pub type AnonymousMounts = BTreeMap<ContainerId, BTreeMap<String, String>>;

/// What the daemon has found on this node's disks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataReport {
    /// The findings for recorded data, by its name. Each comes with the field `since` of the record that the daemon
    /// knew when it began to look, so that a finding never applies to data that has arrived later.
    pub findings: BTreeMap<String, (WallTime, DataFinding)>,
    /// Data that may have no record yet, if the daemon has looked for it.
    pub survey: Option<DataSurvey>,
}

/// The data that a node's container runtime has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataSurvey {
    /// The anonymous volumes of this node's containers.
    pub anonymous_mounts: AnonymousMounts,
    /// The local volumes that deployments have created, with their projects.
    pub project_volumes: BTreeMap<String, ProjectName>,
}
