//! Shows the progress of pulls, pushes and builds.

use std::{collections::BTreeMap, sync::Mutex};

use fizz_client::images::event::{Direction, ImageEvent};
use fizz_io::lock;

use crate::{
    deployment::progress_tracker::ImageTransferTracker,
    output::{
        Output, ProgressMode,
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
    },
};

/// Which progress is hidden. Failures are always shown.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quiet {
    /// Hide pulls, pushes and the sharing of images.
    pub(crate) transfers: bool,
    /// Hide the output of builds.
    pub(crate) builds: bool,
}

impl Quiet {
    /// Hides transfers if `is_quiet`, but not the output of builds.
    pub(crate) fn transfers(is_quiet: bool) -> Self {
        Self { transfers: is_quiet, builds: false }
    }
}

/// The function that shows the events of images, with one row for each image.
pub(crate) fn show(
    display: &ProgressDisplay,
    output: Output,
    quiet: Quiet,
) -> impl Fn(&str, ImageEvent<'_>) + Sync {
    let trackers = Mutex::new(BTreeMap::<String, ImageTransferTracker>::new());
    let prints_builds = !quiet.builds && output.progress == ProgressMode::Plain;
    move |image: &str, event: ImageEvent<'_>| {
        let mut trackers = lock(&trackers);
        match event {
            ImageEvent::TransferStarted(_)
            | ImageEvent::TransferProgress(_)
            | ImageEvent::TransferDone(_)
                if quiet.transfers => {}
            ImageEvent::TransferStarted(direction) => {
                let (in_progress, _) = participles(direction);
                trackers.insert(image.to_owned(), ImageTransferTracker::new(in_progress));
                display.show(&row(image, in_progress, Severity::Working));
            }
            ImageEvent::TransferProgress(progress) => {
                if let Some(tracker) = trackers.get_mut(image) {
                    display.step(&row(image, &tracker.update(progress), Severity::Working));
                }
            }
            ImageEvent::TransferDone(direction) => {
                display.show(&row(image, participles(direction).1, Severity::Done));
            }
            ImageEvent::TransferFailed { direction, reason, has_fallback: true } => {
                let done = participles(direction).1.to_lowercase();
                let reason = reason.lines().next().unwrap_or_default();
                display.show(&row(image, &format!("Not {done}: {reason}"), Severity::Warning));
            }
            ImageEvent::TransferFailed { .. } => {
                display.show(&row(image, "Failed", Severity::Failed))
            }
            ImageEvent::BuildStarted => display.show(&row(image, "Building", Severity::Working)),
            ImageEvent::BuildxStarted => display.finish(),
            ImageEvent::BuildOutput { service, line } => {
                if prints_builds {
                    output.note(&format!("{service}  | {line}"));
                }
                display.step(&row(image, &format!("Building: {line}"), Severity::Working));
            }
            ImageEvent::BuildDone => display.show(&row(image, "Built", Severity::Done)),
            ImageEvent::BuildFailed(lines) => {
                display.show(&row(image, "Failed", Severity::Failed));
                display.finish();
                if !prints_builds {
                    for line in lines {
                        output.note(line);
                    }
                }
            }
        }
    }
}

/// The row of an image in the progress display.
pub(super) fn row(image: &str, status: &str, severity: Severity) -> Row {
    Row { kind: "Image", name: image.to_owned(), status: status.to_owned(), severity }
}

/// The status of a transfer while it runs, and when it is done.
fn participles(direction: Direction<'_>) -> (&'static str, &'static str) {
    match direction {
        Direction::Pull => ("Pulling", "Pulled"),
        Direction::Push => ("Pushing", "Pushed"),
        Direction::Share { .. } => ("Sharing", "Shared"),
    }
}
