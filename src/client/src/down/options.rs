//! The options of a removal.

use std::time::Duration;

use fizz_wire::RemovedImages;

use crate::project::Outline;

/// The options of a removal, which are those of `fizz down`. By default, all services are removed, and their volumes and
/// images stay.
#[derive(Clone, Debug, Default)]
pub struct DownOptions {
    pub(super) outline: Option<Outline>,
    pub(super) services: Vec<String>,
    pub(super) volumes: bool,
    pub(super) images: Option<RemovedImages>,
    pub(super) remove_orphans: bool,
    pub(super) stop_timeout: Option<Duration>,
}

impl DownOptions {
    /// Removes only the active services of these Compose files, and only the volumes that those mount.
    #[must_use]
    pub fn outline(mut self, outline: Outline) -> Self {
        self.outline = Some(outline);
        self
    }

    /// Removes only these services. An empty list selects all.
    #[must_use]
    pub fn services(mut self, services: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.services = services.into_iter().map(Into::into).collect();
        self
    }

    /// Whether to delete the named and anonymous volumes of the services, unless other services use them.
    #[must_use]
    pub fn volumes(mut self, volumes: bool) -> Self {
        self.volumes = volumes;
        self
    }

    /// Removes these images of the services from all nodes.
    #[must_use]
    pub fn images(mut self, images: RemovedImages) -> Self {
        self.images = Some(images);
        self
    }

    /// Whether to remove the deployed services that the [outline](Self::outline) does not have. Their volumes stay.
    #[must_use]
    pub fn remove_orphans(mut self, remove_orphans: bool) -> Self {
        self.remove_orphans = remove_orphans;
        self
    }

    /// How long containers may take to stop. By default, each service's `stop_grace_period` decides.
    #[must_use]
    pub fn stop_timeout(mut self, timeout: Duration) -> Self {
        self.stop_timeout = Some(timeout);
        self
    }
}
