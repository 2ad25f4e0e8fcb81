//! The released forms of the API's documents. The daemon accepts those of requests, and those of responses ignore the
//! fields that they lack.

mod grants;
mod rollouts;

pub use grants::{Access, ApproveLogin, CreateGrant, Grant};
pub use rollouts::{Revision, Rollback};
