//! The released `Deployer`.

use std::sync::{Arc, Mutex};

use fizz_api::{Delivery, PendingRequest};
use fizz_io::lock;
use fizz_model::{ProjectName, ProjectRights};
use fizz_runtime::BuildMemory;
use fizz_wire::{Deploy, Deployed, Problem};
use tokio::{net::UnixStream, sync::mpsc};

use super::backend::DaemonHandle;

/// Deploys projects from inside a daemon, with the same checks as for a client of the API. Cheap to clone.
#[derive(Clone)]
pub struct Deployer {
    backend: DaemonHandle,
    /// It is created by a call, as its tasks need a runtime.
    connection: Arc<Mutex<Option<Connection>>>,
}

struct Connection {
    deployer: fizz_api::Deployer,
    /// It closes when the runtime of the tasks is shut down.
    requests: mpsc::Sender<PendingRequest>,
}

impl Deployer {
    /// A deployer for the daemon of this backend.
    #[must_use]
    pub fn new(backend: DaemonHandle) -> Self {
        Self { backend, connection: Arc::default() }
    }

    /// Deploys a project, or plans that. Unless it is trusted, the project is confined like that of an access token for it
    /// alone.
    pub async fn deploy(&self, deploy: Deploy, is_trusted: bool) -> Result<Deployed, Box<Problem>> {
        self.deploy_with_rights(deploy, is_trusted, ProjectRights::NONE).await
    }

    fn inner(&self) -> fizz_api::Deployer {
        let mut connection = lock(&self.connection);
        connection.take_if(|connection| connection.requests.is_closed());
        let connection = connection.get_or_insert_with(|| {
            let backend = self.backend.clone().connect();
            Connection {
                requests: backend.requests.clone(),
                deployer: fizz_api::Deployer::new(backend),
            }
        });
        connection.deployer.clone()
    }
}

#[doc(hidden)]
impl Deployer {
    pub async fn deploy_with_rights(
        &self,
        deploy: Deploy,
        is_trusted: bool,
        rights: ProjectRights,
    ) -> Result<Deployed, Box<Problem>> {
        self.inner().deploy(deploy, is_trusted, rights).await
    }

    pub async fn serve_loader(
        &self,
        (project, is_trusted): (&ProjectName, bool),
        build_memory: BuildMemory,
        delivery: Arc<dyn Delivery>,
        streams: mpsc::Receiver<UnixStream>,
    ) {
        let rights = ProjectRights::NONE;
        self.serve_loader_with_rights(project, is_trusted, rights, build_memory, delivery, streams)
            .await;
    }

    pub async fn serve_loader_with_rights(
        &self,
        project: &ProjectName,
        is_trusted: bool,
        rights: ProjectRights,
        build_memory: BuildMemory,
        delivery: Arc<dyn Delivery>,
        streams: mpsc::Receiver<UnixStream>,
    ) {
        self.inner()
            .serve_loader(project, is_trusted, rights, build_memory, delivery, streams)
            .await;
    }
}
