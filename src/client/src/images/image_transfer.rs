//! Image transfers: the daemon pulls, pushes or shares an image, and reports the progress.

use futures_util::future::BoxFuture;
use serde::Serialize;

use super::event::{Direction, ImageEvent, OnImageEvent};
use crate::{
    api::{Client, json_bytes},
    error::{Error, problem_text},
};

/// Runs transfers, and reports their progress.
#[derive(Clone, Copy)]
pub struct ImageTransfers<'a> {
    /// The client of the daemon that transfers the images.
    pub client: &'a Client,
    /// Gets the progress.
    pub on_event: OnImageEvent<'a>,
}

impl ImageTransfers<'_> {
    /// Has the daemon transfer an image, and returns the image's id. With `has_fallback`, the caller has another way
    /// to get the image, which the event of a failure says.
    pub async fn run(
        &self,
        direction: Direction<'_>,
        image: &str,
        request: &impl Serialize,
        has_fallback: bool,
    ) -> Result<String, Error> {
        (self.on_event)(image, ImageEvent::TransferStarted(direction));
        self.run_boxed(direction, image, json_bytes(request)?, has_fallback).await
    }

    #[inline(never)]
    fn run_boxed<'a>(
        &'a self,
        direction: Direction<'a>,
        image: &'a str,
        request: Vec<u8>,
        has_fallback: bool,
    ) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async move {
            let (verb, mut lines) = match direction {
                Direction::Pull => ("pull", self.client.pull_image(request).await?),
                Direction::Push => ("push", self.client.push_image(request).await?),
                Direction::Share { node } => {
                    ("share", self.client.share_image(node, request).await?)
                }
            };
            while let Some(progress) = lines.next().await? {
                if let Some(error) = &progress.error {
                    let text = problem_text(error);
                    let operation = format!("{verb} image {image}: ");
                    let reason = text.strip_prefix(&operation).unwrap_or(&text);
                    (self.on_event)(
                        image,
                        ImageEvent::TransferFailed { direction, reason, has_fallback },
                    );
                    return Err(Error::Failed(format!("can't {verb} {image}: {reason}")));
                }
                if let Some(id) = progress.image {
                    (self.on_event)(image, ImageEvent::TransferDone(direction));
                    return Ok(id);
                }
                (self.on_event)(image, ImageEvent::TransferProgress(&progress));
            }
            let message = format!("the {verb} of {image} was interrupted; check the daemon's log");
            Err(Error::Failed(message))
        })
    }
}
