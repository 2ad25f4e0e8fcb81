//! A cluster as a whole: creating, joining and leaving it, its join tokens, its key and its backups.

use fizz_wire as wire;
use serde_json::json;

use super::change::Change;
use crate::{
    api::{Client, HttpResponse, Route},
    error::Error,
};

impl Client {
    /// The cluster as the node sees it.
    pub async fn cluster(&self) -> Result<wire::Cluster, Error> {
        self.get(&Route::new(&["cluster"])).await
    }

    /// Creates a cluster with the node as its only member. The daemon restarts after the response.
    pub fn init_cluster(&self) -> Change<'_, wire::Founded> {
        Change::post(self, Route::new(&["cluster", "init"]), &json!({}))
    }

    /// Creates a cluster from a decrypted backup, with the node as its only member. The daemon restarts after the
    /// response.
    pub async fn restore_cluster(&self, backup: &wire::Backup) -> Result<wire::Founded, Error> {
        self.post(&Route::new(&["cluster", "restore"]), backup).await
    }

    /// Makes the node join a cluster through one of its members. The daemon restarts after the response.
    pub fn join_cluster(&self, request: &wire::Join) -> Change<'_, wire::Joined> {
        Change::post(self, Route::new(&["cluster", "join"]), request)
    }

    /// Moves the node's containers to other nodes, and makes it leave the cluster. The daemon restarts after the
    /// response.
    pub fn leave_cluster(&self, options: &wire::Leave) -> Change<'_, ()> {
        let route = Route::new(&["cluster", "leave"])
            .with_flag("force", options.force)
            .with_optional("timeout_ms", options.timeout_ms);
        Change::post(self, route, &json!({})).ignoring_response()
    }

    /// Rotates the cluster's key. Earlier join tokens are then no longer valid.
    pub async fn rotate_cluster_key(&self) -> Result<wire::Rotated, Error> {
        self.post(&Route::new(&["cluster", "rotate"]), &json!({})).await
    }

    /// Streams a backup of everything that users created, encrypted to the age keys in the request.
    pub async fn back_up_cluster(&self, request: &wire::MakeBackup) -> Result<HttpResponse, Error> {
        self.post_for_bytes(&Route::new(&["cluster", "backup"]), request).await
    }

    /// The join tokens, without their secrets.
    pub async fn join_tokens(&self) -> Result<Vec<wire::Token>, Error> {
        self.get(&Route::new(&["tokens"])).await
    }

    /// Creates a token with which nodes can join the cluster.
    pub async fn create_join_token(
        &self,
        request: &wire::CreateToken,
    ) -> Result<wire::NewToken, Error> {
        self.post(&Route::new(&["tokens"]), request).await
    }

    /// Revokes a join token.
    pub fn revoke_join_token(&self, id: &str) -> Change<'_, ()> {
        Change::delete(self, Route::new(&["tokens", id])).ignoring_response()
    }
}

#[doc(hidden)]
impl Client {
    /// Tells the node the new address of another member, and waits until they reach each other.
    pub async fn locate_member(&self, request: &wire::Locate) -> Result<wire::Located, Error> {
        self.post(&Route::new(&["cluster", "locate"]), request).await
    }
}
