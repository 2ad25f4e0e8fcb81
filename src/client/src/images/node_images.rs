//! Asks the node that the client is connected to for the images of its container engine.

use fizz_model::spec::ServiceSpec;
use fizz_wire::{Image, ProblemKind};

use crate::{api::Client, error::Error};

/// Reads the node's copy of an image. A node without a container runtime has none.
pub(super) async fn find_image(client: &Client, image: &str) -> Result<Option<Image>, Error> {
    match client.image(image).await {
        Ok(image) => Ok(Some(image)),
        Err(error) if error.is_not_found() || is_unsupported(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether the daemon does not support the request, as on a node without a container runtime.
fn is_unsupported(error: &Error) -> bool {
    error.is_kind(&ProblemKind::Unsupported)
}

/// Whether the node that the client is connected to has no container runtime, and so no images.
pub(super) async fn has_no_runtime(client: &Client, services: &[&ServiceSpec]) -> bool {
    let Some(service) = services.first() else { return false };
    matches!(client.image(&service.container.image).await, Err(error) if is_unsupported(&error))
}
