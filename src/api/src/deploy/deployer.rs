//! Deploys projects from inside the daemon, with the same checks as for a client of the API.

use fizz_model::ProjectSelector;
use fizz_wire::{Deploy, Deployed, Problem};

use super::admission;
use crate::{app::App, backend::DaemonHandle, confinement::Trust};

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
    /// alone.
    pub async fn deploy(&self, deploy: Deploy, is_trusted: bool) -> Result<Deployed, Box<Problem>> {
        let (trust, projects) = match is_trusted {
            true => (Trust::Trusted, ProjectSelector::all()),
            false => (Trust::Confined, own_project(&deploy)),
        };
        let app = self.0.clone().limited_to(projects);
        admission::deploy(&app, trust, deploy).await.map_err(|error| Box::new(error.problem()))
    }
}

/// Selects nothing if the name is invalid.
fn own_project(deploy: &Deploy) -> ProjectSelector {
    deploy.model["name"].as_str().into_iter().filter_map(|name| name.parse().ok()).collect()
}
