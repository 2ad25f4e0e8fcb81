//! Upgrades and reboots of the nodes, one at a time.

use fizz_wire as wire;

use super::change::Change;
use crate::{
    api::{Client, HttpResponse, RequestBody, Route},
    error::Error,
};

impl Client {
    /// The cluster's last upgrade.
    pub async fn upgrade_status(&self) -> Result<wire::Upgrade, Error> {
        self.get(&Route::new(&["cluster", "upgrade"])).await
    }

    /// Uploads a Fizz binary to the node, for [`Client::start_upgrade`].
    pub async fn upload_fizz_binary(&self, binary: RequestBody) -> Result<wire::Program, Error> {
        self.upload_program(&Route::new(&["cluster", "upgrade", "program"]), binary).await
    }

    /// Streams the Fizz binary that the node runs.
    pub async fn download_fizz_binary(&self) -> Result<HttpResponse, Error> {
        self.download(&Route::new(&["cluster", "upgrade", "program"])).await
    }

    /// Starts to upgrade all nodes to an uploaded binary.
    pub async fn start_upgrade(
        &self,
        request: &wire::StartUpgrade,
    ) -> Result<wire::Upgrade, Error> {
        self.post(&Route::new(&["cluster", "upgrade"]), request).await
    }

    /// Pauses, resumes or aborts the upgrade.
    pub fn act_on_upgrade(&self, action: &wire::UpgradeAction) -> Change<'_, wire::Upgrade> {
        Change::post(self, Route::new(&["cluster", "upgrade", "actions"]), action)
    }
}

#[doc(hidden)]
impl Client {
    /// The cluster's last rolling reboot.
    pub async fn reboot_status(&self) -> Result<wire::Reboot, Error> {
        self.get(&Route::new(&["cluster", "reboot"])).await
    }

    /// Starts to drain and reboot nodes.
    pub async fn start_reboot(&self, request: &wire::StartReboot) -> Result<wire::Reboot, Error> {
        self.post(&Route::new(&["cluster", "reboot"]), request).await
    }

    /// Ends the rolling reboot before the next machine goes down.
    pub fn abort_reboot(&self) -> Change<'_, wire::Reboot> {
        Change::delete(self, Route::new(&["cluster", "reboot"]))
    }
}
