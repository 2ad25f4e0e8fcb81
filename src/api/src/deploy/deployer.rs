//! Deploys projects from inside the daemon, with the same checks as for a client of the API.

use std::sync::Arc;

use fizz_cluster::state::GrantRecord;
use fizz_model::{AccessRole, ProjectName, ProjectRights, ProjectSelector, TokenId, WallTime};
use fizz_runtime::BuildMemory;
use fizz_wire::{Deploy, Deployed, Problem};
use tokio::{net::UnixStream, sync::mpsc};

use crate::{
    access::{confinement::Trust, guard::Authenticated},
    app::App,
    backend::{DaemonHandle, delivery::Delivery},
    server,
};

/// Deploys for a duty. Cheap to clone.
#[derive(Clone)]
pub struct Deployer(App);

impl Deployer {
    /// A deployer for the daemon of this backend.
    #[must_use]
    pub fn new(backend: DaemonHandle) -> Self {
        Self(App::without_routes(backend))
    }

    /// Deploys a project, or plans that. Unless it is trusted, the project is confined like that of an access token for it
    /// alone, which has these rights.
    pub async fn deploy(
        &self,
        deploy: Deploy,
        is_trusted: bool,
        rights: ProjectRights,
    ) -> Result<Deployed, Box<Problem>> {
        let (trust, projects) = if is_trusted {
            (Trust::Trusted, ProjectSelector::all())
        } else {
            (Trust::Confined(rights), own_project(&deploy))
        };
        let app = self.0.clone().limited_to(projects);
        super::deploy(&app, trust, deploy).await.map_err(|error| Box::new(error.problem()))
    }

    /// Serves the API to the process that loads a source, as to an access token with the role `deploy` for its project.
    pub async fn serve_loader(
        &self,
        project: &ProjectName,
        is_trusted: bool,
        rights: ProjectRights,
        build_memory: BuildMemory,
        delivery: Arc<dyn Delivery>,
        streams: mpsc::Receiver<UnixStream>,
    ) {
        let projects: ProjectSelector = project.as_str().parse().into_iter().collect();
        let grant = GrantRecord {
            token: TokenId(0),
            verifier: [0; 32],
            role: AccessRole::Deploy,
            projects: projects.with_rights(rights),
            trusted: is_trusted,
            created: WallTime(0),
            created_by: self.0.backend.view().me,
            expires: WallTime(u64::MAX),
        };
        let Ok(name) = "fizz-source".parse() else { return };
        let mut app = self.0.clone().with_delivery(Some(delivery));
        app.build_memory = Some(build_memory);
        server::serve_loader(app, Authenticated { name, grant, is_login: false }, streams).await;
    }
}

/// Selects nothing if the name is invalid.
fn own_project(deploy: &Deploy) -> ProjectSelector {
    deploy.model["name"].as_str().into_iter().filter_map(|name| name.parse().ok()).collect()
}
