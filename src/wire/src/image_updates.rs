//! The newer images that registries have for services.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// How the image of services compares with its registry.
    pub enum ImageFreshness {
        #![non_exhaustive]
        /// The registry has no newer image.
        Current = "current",
        /// The registry has a newer image.
        Outdated = "outdated",
        /// The registry could not be asked.
        Unknown = "unknown",
    }
}

/// An image of a project, and the newest one in its registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImageStatus {
    /// The project.
    pub project: String,
    /// The services that have the image.
    pub services: Vec<String>,
    /// The image, as they name it.
    pub image: String,
    /// The digest that they run.
    pub digest: Option<String>,
    /// How it compares.
    pub state: ImageFreshness,
    /// The tag of the newer image.
    pub newer_tag: Option<String>,
    /// The digest of the newer image.
    pub newer_digest: Option<String>,
    /// What happens next, or why the state is unknown.
    pub detail: String,
}
