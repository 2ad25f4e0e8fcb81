//! The containers that Docker Compose has created on the daemon's node, which `fizz up --adopt` replaces.

use fizz_wire as wire;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The containers that Docker Compose has created for a project on the daemon's node.
    pub async fn compose_containers(
        &self,
        project: &str,
    ) -> Result<Vec<wire::ComposeContainer>, Error> {
        self.get(&Route::new(&["compose-projects", project, "containers"])).await
    }

    /// Stops and renames a container of Docker Compose, so that a deployment can adopt its data.
    pub async fn set_aside_compose_container(&self, project: &str, id: &str) -> Result<(), Error> {
        let route = Route::new(&["compose-projects", project, "containers", id, "set-aside"]);
        self.post::<IgnoredAny>(&route, &Value::Null).await.map(drop)
    }

    /// Restores a container that was set aside, if its project is not deployed.
    pub async fn restore_compose_container(
        &self,
        project: &str,
        id: &str,
        request: &wire::RestoreComposeContainer,
    ) -> Result<(), Error> {
        let route = Route::new(&["compose-projects", project, "containers", id, "restore"]);
        self.post::<IgnoredAny>(&route, request).await.map(drop)
    }

    /// Removes the containers that were set aside, if the deployment has their volumes.
    pub async fn remove_compose_containers(&self, project: &str) -> Result<(), Error> {
        let route = Route::new(&["compose-projects", project, "containers"]);
        self.delete::<IgnoredAny>(&route).await.map(drop)
    }
}
