//! The Fizz binaries that clients upload for an upgrade of the cluster.

use std::io;

use bytes::Bytes;
use fizz_api::BinaryInfo;
use fizz_model::BlobDigest;
use fizz_node::{Refusal, UpgradeBlocker, UpgradeStep};
use futures_util::stream::BoxStream;

use super::ClusterAdmin;
use crate::upgrade::binaries::BinaryStore;

impl ClusterAdmin {
    fn binaries(&self) -> BinaryStore {
        BinaryStore::at(&self.config.data_dir)
    }

    /// Stores an uploaded binary, and removes those that are no longer needed.
    pub(super) async fn store_uploaded_binary(
        &self,
        chunks: BoxStream<'static, io::Result<Bytes>>,
    ) -> Result<BlobDigest, Refusal> {
        let view = self.view();
        let active_upgrade =
            view.state.upgrade().filter(|upgrade| match view.upgrade_step(upgrade) {
                UpgradeStep::Finished | UpgradeStep::Blocked(UpgradeBlocker::Aborted) => false,
                UpgradeStep::Node(_)
                | UpgradeStep::Blocked(
                    UpgradeBlocker::Paused
                    | UpgradeBlocker::Failed(..)
                    | UpgradeBlocker::NotReady(_),
                ) => true,
            });
        self.binaries().prune(active_upgrade.map(|upgrade| upgrade.binary));
        self.binaries().receive(chunks).await.map_err(Refusal::Conflict)
    }

    /// Checks a stored binary, and returns its version and size.
    pub(super) async fn check_stored_binary(
        &self,
        binary: BlobDigest,
        signature: Option<&str>,
    ) -> Result<BinaryInfo, Refusal> {
        let bytes = self
            .binaries()
            .length(binary)
            .ok_or_else(|| Refusal::NotFound { what: "program", name: binary.to_string() })?;
        let keys = &self.config.upgrades.trusted_keys;
        let version = self.binaries().check(binary, signature, keys).await;
        Ok(BinaryInfo { bytes, version: version.map_err(Refusal::Conflict)? })
    }
}
