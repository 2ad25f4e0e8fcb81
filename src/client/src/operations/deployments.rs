//! Deployed projects, their services and their rollouts.

use fizz_wire as wire;

use super::change::Change;
use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The deployed projects.
    pub async fn deployments(&self) -> Result<Vec<wire::Deployment>, Error> {
        self.get(&Route::new(&["deployments"])).await
    }

    /// A deployed project. `None` if it is not deployed.
    pub async fn deployment(&self, project: &str) -> Result<Option<wire::Deployment>, Error> {
        match self.get(&Route::new(&["deployments", project])).await {
            Ok(deployment) => Ok(Some(deployment)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// What a deployment would change. Programs use [`plan`](crate::plan), which also prepares the request.
    pub(crate) async fn plan_deployment(
        &self,
        request: &wire::Deploy,
    ) -> Result<wire::Plan, Error> {
        let request = wire::Deploy { dry_run: true, ..request.clone() };
        self.post(&Route::new(&["deployments"]), &request).await
    }

    /// Creates or changes a deployment.
    pub(crate) async fn apply_deployment(
        &self,
        request: &wire::Deploy,
    ) -> Result<wire::Deployed, Error> {
        self.post(&Route::new(&["deployments"]), request).await
    }

    /// Begins to remove a project, or some of its services. [`down`](crate::down()) also waits until they are gone.
    pub fn remove_deployment(
        &self,
        project: &str,
        request: &wire::RemoveDeployment,
    ) -> Change<'_, wire::Accepted> {
        Change::delete(self, removal_route(project, request))
    }

    /// What [`Client::roll_back`] would change.
    pub async fn plan_rollback(
        &self,
        project: &str,
        request: &wire::Rollback,
    ) -> Result<wire::Plan, Error> {
        let mut request = request.clone();
        request.dry_run = true;
        self.post(&Route::new(&["deployments", project, "rollback"]), &request).await
    }

    /// Rolls a project or one of its services back to an earlier version. The request's `dry_run` is ignored.
    pub async fn roll_back(
        &self,
        project: &str,
        request: &wire::Rollback,
    ) -> Result<wire::Deployed, Error> {
        let mut request = request.clone();
        request.dry_run = false;
        self.post(&Route::new(&["deployments", project, "rollback"]), &request).await
    }

    /// What [`Client::migrate_networks`] would change.
    pub async fn plan_network_migration(
        &self,
        project: &str,
        request: &wire::Migrate,
    ) -> Result<wire::Plan, Error> {
        let request = wire::Migrate { dry_run: true, ..request.clone() };
        self.post(&Route::new(&["deployments", project, "migrate"]), &request).await
    }

    /// Migrates a project's networks to the mesh, so that they span all nodes. The request's `dry_run` is ignored.
    pub async fn migrate_networks(
        &self,
        project: &str,
        request: &wire::Migrate,
    ) -> Result<wire::Deployed, Error> {
        let request = wire::Migrate { dry_run: false, ..request.clone() };
        self.post(&Route::new(&["deployments", project, "migrate"]), &request).await
    }

    /// A service of a deployed project.
    pub async fn service(&self, project: &str, service: &str) -> Result<wire::Service, Error> {
        self.get(&Route::new(&["deployments", project, "services", service])).await
    }

    /// Why the replicas of a service are on their nodes, or have none.
    pub async fn explain_service(
        &self,
        project: &str,
        service: &str,
    ) -> Result<wire::Explanation, Error> {
        self.get(&Route::new(&["deployments", project, "services", service, "explain"])).await
    }

    /// What scaling a service would do to data, and warnings about it.
    pub async fn plan_scale(
        &self,
        project: &str,
        service: &str,
        replicas: u32,
    ) -> Result<(Vec<wire::DataChange>, Vec<String>), Error> {
        let route = Route::new(&["deployments", project, "services", service, "scale-plan"]);
        self.get_with_warnings(&route.with_param("replicas", replicas)).await
    }

    /// Starts, stops, restarts, scales or otherwise changes services of a project.
    pub fn act_on_services(
        &self,
        project: &str,
        action: &wire::ServiceAction,
    ) -> Change<'_, wire::Accepted> {
        Change::post(self, Route::new(&["deployments", project, "actions"]), action)
    }

    /// Pauses, resumes, promotes or aborts the rollouts of a project.
    pub fn act_on_rollouts(
        &self,
        project: &str,
        action: &wire::RolloutAction,
    ) -> Change<'_, wire::Accepted> {
        Change::post(self, Route::new(&["deployments", project, "rollout"]), action)
    }
}

#[doc(hidden)]
impl Client {
    /// The stored versions of a project, newest first.
    pub async fn revisions(&self, project: &str) -> Result<Vec<wire::Revision>, Error> {
        self.get(&Route::new(&["deployments", project, "revisions"])).await
    }

    /// The same, each with the caller that deployed it.
    pub async fn revisions_with_callers(
        &self,
        project: &str,
    ) -> Result<Vec<wire::Revision>, Error> {
        self.get(&Route::new(&["deployments", project, "revisions"]).with_flag("callers", true))
            .await
    }

    /// The output of a version's build, of its migrations, and of its replicas that have failed.
    pub async fn version_output(
        &self,
        project: &str,
        version: &str,
    ) -> Result<wire::VersionOutput, Error> {
        self.get(&Route::new(&["deployments", project, "revisions", version, "output"])).await
    }
}

fn removal_route(project: &str, request: &wire::RemoveDeployment) -> Route {
    let services = (!request.services.is_empty()).then_some(&request.services);
    Route::new(&["deployments", project])
        .with_flag("volumes", request.volumes)
        .with_optional("images", request.images.as_ref())
        .with_optional("timeout_ms", request.timeout_ms)
        .with_optional("services", services)
        .with_flag("remove_orphans", request.remove_orphans)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_are_in_the_query() {
        let request = wire::RemoveDeployment {
            services: "a,b".into(),
            volumes: true,
            images: Some(wire::RemovedImages::Local),
            timeout_ms: Some(3000),
            remove_orphans: false,
        };
        assert_eq!(
            removal_route("shop", &request).as_str(),
            "/v1/deployments/shop?volumes=true&images=local&timeout_ms=3000&services=a%2Cb"
        );
        assert_eq!(
            removal_route("shop", &wire::RemoveDeployment::default()).as_str(),
            "/v1/deployments/shop"
        );
    }
}
