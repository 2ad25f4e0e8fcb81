//! Questions that the engine answers with fewer requests than the methods of [`crate::Runtime`] would take.

use fizz_model::{ContainerId, NodeId};

use super::{Docker, compose, errors::error_context, listing::list_containers};
use crate::{RuntimeError, RuntimeId, labels};

impl Docker {
    /// The engine's id of a container of this node, if it exists.
    #[doc(hidden)]
    pub async fn find_container(
        &self,
        node: NodeId,
        container: ContainerId,
    ) -> Result<Option<RuntimeId>, RuntimeError> {
        let engine = self.connection.engine().await?;
        let label = format!("{}={container}", labels::CONTAINER);
        let listed = list_containers(&engine, Some(("label", &label))).await;
        let listed = listed.map_err(|error| {
            engine.error(error, error_context("list", "containers of node", node.short()))
        })?;
        let node = node.to_string();
        let own = listed.into_iter().find(|summary| {
            summary.labels.as_ref().and_then(|all| all.get(labels::NODE)) == Some(&node)
        });
        Ok(own.and_then(|summary| summary.id).map(|id| RuntimeId(id.into())))
    }

    /// Whether a container of Docker Compose may be set aside. Only the first call asks the engine.
    #[doc(hidden)]
    pub async fn may_have_set_aside(&self) -> Result<bool, RuntimeError> {
        let engine = self.connection.engine().await?;
        self.connection.set_aside.is_possible(compose::has_any_set_aside(&engine)).await
    }
}
