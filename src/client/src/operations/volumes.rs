//! The data of services in volumes and paths: where it is, its moves, its recovery and its backups.

use fizz_wire as wire;

use super::change::Change;
use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The volumes of a project, or of all projects. Also returns a warning for each node that did not answer.
    pub async fn volumes(
        &self,
        project: Option<&str>,
    ) -> Result<(Vec<wire::Volume>, Vec<String>), Error> {
        let route = Route::new(&["volumes"]).with_optional("project", project);
        self.get_with_warnings(&route).await
    }

    /// A volume. `node` is needed if several nodes have a volume with the name.
    pub async fn volume(&self, name: &str, node: Option<&str>) -> Result<wire::Volume, Error> {
        let route = Route::new(&["volumes", name]).with_optional("node", node);
        self.get(&route).await
    }

    /// Removes a volume that a deployment created and that nothing uses. `node` is needed if several nodes have a
    /// volume with the name.
    pub fn remove_volume(&self, name: &str, node: Option<&str>) -> Change<'_, ()> {
        let route = Route::new(&["volumes", name]).with_optional("node", node);
        Change::delete(self, route).ignoring_response()
    }

    /// The volumes and paths in which the services of a project, or of all projects, store data.
    pub async fn data(&self, project: Option<&str>) -> Result<Vec<wire::Data>, Error> {
        let route = Route::new(&["data"]).with_optional("project", project);
        self.get(&route).await
    }

    /// The nodes that have the data of a volume or path, or of all of them, with any moves.
    pub async fn volume_locations(
        &self,
        volume: Option<&str>,
    ) -> Result<Vec<wire::VolumeLocation>, Error> {
        let route = Route::new(&["volume-locations"]).with_optional("volume", volume);
        self.get(&route).await
    }

    /// Starts or cancels the move of a node's data and its services to another node.
    pub fn move_volume(
        &self,
        from_node: &str,
        request: &wire::MoveVolume,
    ) -> Change<'_, wire::VolumeLocation> {
        Change::post(self, Route::new(&["nodes", from_node, "volume-moves"]), request)
    }

    /// Makes services use the data on a node instead of the data on other nodes.
    pub fn adopt_volume(&self, node: &str, request: &wire::AdoptVolume) -> Change<'_, ()> {
        Change::post(self, Route::new(&["nodes", node, "volume-adoptions"]), request)
            .ignoring_response()
    }

    /// Abandons lost data, so that its services start with empty storage.
    pub fn reset_volume(&self, request: &wire::ResetVolume) -> Change<'_, ()> {
        Change::post(self, Route::new(&["volume-resets"]), request).ignoring_response()
    }

    /// The volumes and paths that have backups configured, or that are lost.
    pub async fn volume_protections(&self) -> Result<Vec<wire::VolumeProtection>, Error> {
        self.get(&Route::new(&["volume-backups"])).await
    }

    /// The backups of a volume or path, the oldest first.
    pub async fn volume_backups(
        &self,
        request: &wire::VolumeBackupRequest,
    ) -> Result<Vec<wire::VolumeSnapshot>, Error> {
        self.post(&Route::new(&["volume-backups", "list"]), request).await
    }

    /// Backs up a volume or path, and waits until the backup is complete.
    pub fn back_up_volume(
        &self,
        request: &wire::VolumeBackupRequest,
    ) -> Change<'_, wire::VolumeBackedUp> {
        Change::post(self, Route::new(&["volume-backups"]), request)
    }

    /// Tests the repository of a volume or path without making a backup, and creates it if it is new.
    pub async fn check_backup_repository(
        &self,
        request: &wire::VolumeBackupRequest,
    ) -> Result<wire::VolumeBackupChecked, Error> {
        self.post(&Route::new(&["volume-backups", "check"]), request).await
    }

    /// Restores a volume or path from a backup, and sets its current data aside.
    pub fn restore_volume(
        &self,
        request: &wire::VolumeBackupRequest,
    ) -> Change<'_, wire::VolumeRestored> {
        Change::post(self, Route::new(&["volume-backups", "restore"]), request)
    }
}

#[doc(hidden)]
impl Client {
    /// The `.before-TIME` copies of a volume or path on all nodes, the oldest first. Also returns a warning for each
    /// node that did not answer.
    pub async fn earlier_copies(
        &self,
        volume: &str,
    ) -> Result<(Vec<wire::EarlierCopy>, Vec<String>), Error> {
        let route = Route::new(&["earlier-copies"]).with_param("volume", volume);
        self.get_with_warnings(&route).await
    }

    /// Starts to replace data with an earlier copy that a node has.
    pub fn revert_volume(
        &self,
        node: &str,
        request: &wire::RevertVolume,
    ) -> Change<'_, wire::VolumeRevert> {
        Change::post(self, Route::new(&["nodes", node, "volume-reverts"]), request)
    }

    /// The last revert of a volume or path.
    pub async fn last_volume_revert(&self, volume: &str) -> Result<wire::VolumeRevert, Error> {
        let route = Route::new(&["volume-reverts"]).with_param("volume", volume);
        self.get(&route).await
    }

    /// Removes one backup of a volume or path from its repository.
    pub fn remove_volume_backup(
        &self,
        request: &wire::VolumeBackupRequest,
    ) -> Change<'_, wire::VolumeBackupRemoved> {
        Change::post(self, Route::new(&["volume-backups", "remove"]), request)
    }
}
