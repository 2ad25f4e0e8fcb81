//! [Pause containers](super::sandbox) that join networks of the engine in place of their containers.

use fizz_model::{ContainerId, Millis};

use super::{
    Docker, containers,
    create::network_settings,
    sandbox::{container_name, create, find},
};
use crate::{CreateContainer, RuntimeError, RuntimeId, SandboxRequest};

impl Docker {
    /// Creates a pause container that joins the networks of a container in its place, and returns its id. It takes its
    /// addresses only when [`crate::Runtime::ensure_sandbox`] starts it.
    #[doc(hidden)]
    pub async fn create_pause_container(
        &self,
        request: &SandboxRequest,
        container: &CreateContainer,
    ) -> Result<RuntimeId, RuntimeError> {
        let engine = self.connection.engine().await?;
        self.connection.pause_containers.note_creation();
        create(&engine, request, Some(network_settings(&engine, container)?)).await?;
        let name = container_name(request.container);
        containers::connect(&engine, &name, container).await?;
        let found = containers::inspect_existing(&engine, &name).await?;
        Ok(RuntimeId(found.id.unwrap_or(name).into()))
    }

    /// Stops the pause container of a container that does not run, so that another one can have its fixed addresses.
    #[doc(hidden)]
    pub async fn stop_pause_container(&self, container: ContainerId) -> Result<(), RuntimeError> {
        let engine = self.connection.engine().await?;
        match find(&engine, container).await? {
            // It ignores all signals but `SIGKILL`.
            Some(pause) => containers::stop(&engine, &pause.id.0, Some(Millis(0))).await,
            None => Ok(()),
        }
    }
}
