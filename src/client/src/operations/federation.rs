//! The links of a cluster to other clusters.

use fizz_wire as wire;
use serde::de::IgnoredAny;

use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The cluster's neighbours, exports, imports and gateways.
    pub async fn federation(&self) -> Result<wire::Federation, Error> {
        self.get(&Route::new(&["federation"])).await
    }

    /// Invites another cluster to become a neighbour.
    pub async fn create_invitation(
        &self,
        request: &wire::CreateInvitation,
    ) -> Result<wire::NewInvitation, Error> {
        self.post(&Route::new(&["federation", "invitations"]), request).await
    }

    /// Accepts the invitation of another cluster. This does not wait for the link.
    pub async fn accept_invitation(&self, request: &wire::AcceptInvitation) -> Result<(), Error> {
        self.post::<IgnoredAny>(&Route::new(&["federation", "neighbours"]), request).await.map(drop)
    }

    /// Removes a neighbour or its invitation, and closes its connections.
    pub async fn remove_neighbour(&self, name: &str) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["federation", "neighbours", name])).await.map(drop)
    }
}
