//! Volumes and their standby copies.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Volume {
    /// Its name.
    pub name: String,
    /// Its project, if it belongs to one.
    pub project: Option<String>,
    /// Its key in the Compose file, if it belongs to a project.
    pub resource: Option<String>,
    /// The node that has it.
    pub node: String,
    /// That node's name.
    #[serde(default)]
    pub node_name: String,
    /// Its driver.
    pub driver: String,
    /// Its path on the node.
    pub mountpoint: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its driver's options.
    pub options: BTreeMap<String, String>,
    /// When it was created.
    pub created_ms: Option<u64>,
    /// Its standby copies, if any are configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::Standby>,
    /// Its state and its last backup, if a service stores data in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<super::Data>,
    /// The deployed services that mount it, as `PROJECT/SERVICE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub used_by: Vec<String>,
}

impl Volume {
    /// Whether its removal may delete data. With `driver_opts`, the files are on a device or at a path, and stay there.
    #[must_use]
    pub fn may_hold_data(&self) -> bool {
        self.data.as_ref().map_or(self.options.is_empty(), |data| data.used)
    }
}

impl From<super::Data> for Volume {
    /// The entry of recorded data that no runtime lists: a path, or a volume that is lost or on a dead node. It has no
    /// driver.
    fn from(data: super::Data) -> Self {
        Self {
            name: data.name.clone(),
            project: Some(data.project.clone()),
            node: data.node.clone(),
            node_name: data.node_name.clone(),
            data: Some(data),
            ..Self::default()
        }
    }
}
