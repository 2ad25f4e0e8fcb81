//! The web console: the application in `web/`, and the server that browsers get it from.
//!
//! The server has no data of its own. It passes requests below `/v1` to the [`Api`], and carries the API's streams and
//! sessions over WebSocket. `fizz console` runs it on loopback, and each daemon runs it behind the HTTP proxy.

mod assets;
mod gateway;
mod links;
mod response;
mod server;
mod site;
mod stream;

pub use assets::is_built;
pub use gateway::{Api, ApiRequest, ApiResponse};
pub use links::Links;
pub use server::serve;
pub use site::Site;
