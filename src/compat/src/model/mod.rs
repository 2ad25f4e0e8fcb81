//! The released forms of the basic types.

mod local_resource;

pub use local_resource::LocalResource;
