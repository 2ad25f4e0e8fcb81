//! The images of the nodes and of the cluster's own store, and the logins for registries.

use fizz_wire as wire;
use hyper::Method;
use serde::de::IgnoredAny;

use crate::{
    api::{Client, Lines, RequestBody, Route},
    error::Error,
};

impl Client {
    /// The images of a project on all nodes, and a warning for each node that is missing.
    pub async fn images(&self, project: &str) -> Result<(Vec<wire::Image>, Vec<String>), Error> {
        self.get_with_warnings(&Route::new(&["images"]).with_param("project", project)).await
    }

    /// An image of the daemon's node.
    pub async fn image(&self, reference: &str) -> Result<wire::Image, Error> {
        self.get(&Route::new(&["images", "inspect"]).with_param("reference", reference)).await
    }

    /// Removes an image from a node.
    pub async fn remove_image(&self, node: &str, reference: &str) -> Result<(), Error> {
        let route = Route::new(&["nodes", node, "images"]).with_param("reference", reference);
        self.delete::<IgnoredAny>(&route).await.map(drop)
    }

    /// The images in the cluster's own store, and a warning for each node that is missing.
    pub async fn cluster_images(&self) -> Result<(Vec<wire::ClusterImage>, Vec<String>), Error> {
        self.get_with_warnings(&Route::new(&["cluster", "images"])).await
    }

    /// Removes the images that no deployment or past version uses from the cluster's own store. Also returns a warning
    /// for each node that did not.
    pub async fn prune_cluster_images(
        &self,
    ) -> Result<(Vec<wire::PrunedImages>, Vec<String>), Error> {
        self.post_with_warnings(&Route::new(&["cluster", "images", "prune"])).await
    }

    /// Stores the login with which all nodes pull from a registry.
    pub async fn add_registry_login(&self, login: &wire::RegistryCredentials) -> Result<(), Error> {
        self.post_for_bytes(&Route::new(&["registry-logins"]), login).await.map(drop)
    }

    /// Removes the stored login of a registry.
    pub async fn remove_registry_login(&self, registry: &str) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["registry-logins", registry])).await.map(drop)
    }

    /// Adds the images of an archive to the cluster's own store. `name` replaces the names in it.
    pub(crate) async fn load_cluster_images(
        &self,
        archive: RequestBody,
        name: Option<&str>,
    ) -> Result<Vec<wire::ClusterImage>, Error> {
        let route = Route::new(&["cluster", "images"]).with_optional("name", name);
        let response = self.upload(Method::POST, &route, archive).await?;
        self.read_json(response).await
    }

    /// Builds an image on a node, or on the daemon's own. With `has_secrets`, the context begins with the build's secrets.
    pub(crate) async fn build_image(
        &self,
        node: Option<&str>,
        request: &wire::Build,
        context: RequestBody,
        has_secrets: bool,
        credentials: &[wire::RegistryCredentials],
    ) -> Result<Lines<wire::Progress>, Error> {
        let json =
            serde_json::to_string(request).map_err(|error| Error::Failed(error.to_string()))?;
        let route = match node {
            Some(node) => Route::new(&["nodes", node, "images", "build"]),
            None => Route::new(&["images", "build"]),
        };
        let route = route.with_param("request", json).with_flag("secrets", has_secrets);
        self.build(&route, context, credentials).await.map(Lines::new)
    }

    /// Whether the other nodes can get an image of the daemon's node.
    pub(crate) async fn image_availability(
        &self,
        reference: &str,
        credentials: &[wire::RegistryCredentials],
    ) -> Result<wire::ImageAvailability, Error> {
        let route = Route::new(&["images", "availability"]).with_param("reference", reference);
        self.get_with_credentials(&route, credentials).await
    }

    /// Pulls an image. `request` is an encoded [`wire::Pull`].
    pub(crate) async fn pull_image(
        &self,
        request: Vec<u8>,
    ) -> Result<Lines<wire::Progress>, Error> {
        self.post_json(&Route::new(&["images", "pull"]), request).await.map(Lines::new)
    }

    /// Pushes an image to its registry. `request` is an encoded [`wire::Push`].
    pub(crate) async fn push_image(
        &self,
        request: Vec<u8>,
    ) -> Result<Lines<wire::Progress>, Error> {
        self.post_json(&Route::new(&["images", "push"]), request).await.map(Lines::new)
    }

    /// Adds an image of a node to the cluster's own store. `request` is an encoded [`wire::ShareImage`].
    pub(crate) async fn share_image(
        &self,
        node: &str,
        request: Vec<u8>,
    ) -> Result<Lines<wire::Progress>, Error> {
        self.post_json(&Route::new(&["nodes", node, "images", "share"]), request)
            .await
            .map(Lines::new)
    }
}

#[doc(hidden)]
impl Client {
    /// Asks the registries for newer images of the services of a project, or of all projects.
    pub async fn image_updates(
        &self,
        project: Option<&str>,
    ) -> Result<Vec<wire::ImageStatus>, Error> {
        self.get(&Route::new(&["image-updates"]).with_optional("project", project)).await
    }
}
