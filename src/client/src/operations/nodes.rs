//! The nodes of a cluster, and their diagnoses.

use fizz_wire as wire;

use super::change::Change;
use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The members of the cluster.
    pub async fn nodes(&self) -> Result<Vec<wire::Node>, Error> {
        self.get(&Route::new(&["nodes"])).await
    }

    /// The members of the cluster, and the nodes that have left it.
    pub async fn all_nodes(&self) -> Result<Vec<wire::Node>, Error> {
        self.get(&Route::new(&["nodes"]).with_flag("all", true)).await
    }

    /// A node, by its name, its id or a prefix of its id.
    pub async fn node(&self, node: &str) -> Result<wire::Node, Error> {
        self.get(&Route::new(&["nodes", node])).await
    }

    /// Sets which containers a node accepts: any, no new ones, or none.
    pub fn set_node_availability(
        &self,
        node: &str,
        availability: wire::NodeAvailability,
    ) -> Change<'_, wire::Node> {
        Change::post(
            self,
            Route::new(&["nodes", node, "availability"]),
            &wire::Availability { availability },
        )
    }

    /// Sets and removes labels of a node.
    pub fn change_node_labels(&self, node: &str, labels: &wire::Labels) -> Change<'_, wire::Node> {
        Change::post(self, Route::new(&["nodes", node, "labels"]), labels)
    }

    /// Removes a node from the cluster.
    pub fn remove_node(&self, node: &str, options: &wire::RemoveNode) -> Change<'_, ()> {
        let route = Route::new(&["nodes", node])
            .with_flag("force", options.force)
            .with_param("rotate", options.rotate);
        Change::delete(self, route).ignoring_response()
    }

    /// Spreads the replicas evenly over all nodes, and returns those that move.
    pub async fn rebalance(&self, request: &wire::Rebalance) -> Result<Vec<wire::Move>, Error> {
        self.post(&Route::new(&["rebalance"]), request).await
    }

    /// Diagnoses the node that this client is connected to.
    pub async fn examine(&self) -> Result<wire::Examination, Error> {
        self.get(&Route::new(&["doctor"])).await
    }

    /// Diagnoses a node. This takes a few seconds.
    pub async fn examine_node(&self, node: &str) -> Result<wire::Examination, Error> {
        self.get(&Route::new(&["nodes", node, "doctor"])).await
    }
}
