//! The type of the runtime for Docker's API. It is apart from its methods, as the trait of runtimes names it.

use std::sync::Arc;

use super::connect::Connection;
use crate::cdi::CdiDirs;

/// An engine on this node that supports Docker's API: Docker or Podman.
#[derive(Clone, Debug)]
pub struct Docker {
    pub(super) connection: Arc<Connection>,
    pub(super) cdi_dirs: CdiDirs,
}
