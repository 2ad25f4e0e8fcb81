//! The progress of pulls, pushes and builds, which a caller may show.

use std::collections::VecDeque;

use fizz_wire::Progress;

/// A function that gets the name of an image, and what has happened to it. `&|_, _| {}` ignores all events.
pub type OnImageEvent<'a> = &'a (dyn Fn(&str, ImageEvent<'_>) + Sync);

/// The direction of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction<'a> {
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

/// A step in the transfer or the build of an image.
#[derive(Clone, Copy, Debug)]
pub enum ImageEvent<'a> {
    /// A transfer has started.
    TransferStarted(Direction<'a>),
    /// The daemon has reported the progress of a transfer.
    TransferProgress(&'a Progress),
    /// A transfer is complete.
    TransferDone(Direction<'a>),
    /// A transfer has failed.
    TransferFailed {
        /// The direction of the transfer.
        direction: Direction<'a>,
        /// The daemon's error, which may have several lines.
        reason: &'a str,
        /// Whether there is another way to get the image.
        has_fallback: bool,
    },
    /// A node has started to build the image.
    BuildStarted,
    /// `docker buildx` starts to build the image on this machine. It writes its own progress to standard error.
    BuildxStarted,
    /// A node's build has written a line.
    BuildOutput {
        /// The service whose image is built.
        service: &'a str,
        /// The line, without its line ending.
        line: &'a str,
    },
    /// The image is built.
    BuildDone,
    /// A node's build has failed. These are the last lines of its output.
    BuildFailed(&'a VecDeque<String>),
}
