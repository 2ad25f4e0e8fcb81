//! Image transfers: the daemon pulls, pushes or shares an image, and the command shows the progress.

use fizz_wire::Progress;
use serde::Serialize;

use crate::{
    client::Route,
    deployment::progress_tracker::ImageTransferTracker,
    error::{CliError, problem_text},
    invocation::Invocation,
    output::{
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
    },
};

/// The direction of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction<'a> {
    /// From a registry.
    Pull,
    /// To a registry.
    Push,
    /// From the container runtime of a node to the cluster's own image store.
    Share {
        /// The node's id or name.
        node: &'a str,
    },
}

/// Runs transfers, and shows their progress.
pub(crate) struct ImageTransfers<'a> {
    pub(crate) invocation: &'a Invocation,
    pub(crate) display: &'a ProgressDisplay,
    /// Whether to show only failures.
    pub(crate) quiet: bool,
}

impl Direction<'_> {
    /// The verb, its present participle and its past participle.
    fn verb_forms(self) -> [&'static str; 3] {
        match self {
            Self::Pull => ["pull", "Pulling", "Pulled"],
            Self::Push => ["push", "Pushing", "Pushed"],
            Self::Share { .. } => ["share", "Sharing", "Shared"],
        }
    }

    fn route(self) -> Route {
        match self {
            Self::Pull => Route::new(&["images", "pull"]),
            Self::Push => Route::new(&["images", "push"]),
            Self::Share { node } => Route::new(&["nodes", node, "images", "share"]),
        }
    }
}

impl ImageTransfers<'_> {
    /// Has the daemon transfer an image, and returns the image's id. With `has_fallback`, the caller has another way
    /// to get the image, so a failure is shown as a warning.
    pub(crate) async fn run(
        &self,
        direction: Direction<'_>,
        image: &str,
        request: &impl Serialize,
        has_fallback: bool,
    ) -> Result<String, CliError> {
        let [verb, in_progress, done] = direction.verb_forms();
        let row = |status: String, severity| Row {
            kind: "Image",
            name: image.to_owned(),
            status,
            severity,
        };
        if !self.quiet {
            self.display.show(&row(in_progress.into(), Severity::Working));
        }
        let route = direction.route();
        let mut lines = self.invocation.client.post_lines::<Progress>(&route, request).await?;
        let mut tracker = ImageTransferTracker::new(in_progress);
        while let Some(progress) = lines.next().await? {
            if let Some(error) = &progress.error {
                let problem = problem_text(error);
                let failed = if has_fallback {
                    let reason = problem.lines().next().unwrap_or_default();
                    row(format!("Not {}: {reason}", done.to_lowercase()), Severity::Warning)
                } else {
                    row("Failed".into(), Severity::Failed)
                };
                self.display.show(&failed);
                return Err(CliError::Failed(format!("can't {verb} {image}: {problem}")));
            }
            if let Some(id) = progress.image {
                if !self.quiet {
                    self.display.show(&row(done.into(), Severity::Done));
                }
                return Ok(id);
            }
            let status = tracker.update(&progress);
            if !self.quiet {
                self.display.step(&row(status, Severity::Working));
            }
        }
        let message = format!("the {verb} of {image} was interrupted; check the daemon's log");
        Err(CliError::Failed(message))
    }
}
