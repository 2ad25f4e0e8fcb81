//! Messages for the user that do not end an operation. This crate prints nothing, so it passes them to its caller.

use std::{fmt, sync::Arc};

/// A message for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice<'a> {
    /// Something went wrong, but the operation continues.
    Warning(&'a str),
    /// The operation has not reached a container, as its node is dead. If the node is only disconnected, the container still runs.
    Unreached(&'a str),
    /// The operation is waiting for something.
    Waiting(&'a str),
}

/// The function that receives the notices of a client.
#[derive(Clone)]
pub struct Notifier(Arc<dyn Fn(Notice<'_>) + Send + Sync>);

impl Notifier {
    /// Passes each notice to this function as soon as it occurs.
    pub fn new(receive: impl Fn(Notice<'_>) + Send + Sync + 'static) -> Self {
        Self(Arc::new(receive))
    }

    pub(crate) fn notify(&self, notice: Notice<'_>) {
        (self.0)(notice);
    }
}

impl fmt::Debug for Notifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Notifier")
    }
}
