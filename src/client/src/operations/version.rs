//! The versions of a daemon and of what it runs on.

use fizz_wire as wire;

use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The versions of Fizz, of the container runtime and of the kernel on the daemon's node.
    pub async fn version(&self) -> Result<wire::Version, Error> {
        self.get(&Route::new(&["version"])).await
    }
}
