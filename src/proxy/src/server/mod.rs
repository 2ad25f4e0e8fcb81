//! The path of a request through the proxy.
//!
//! 1. `connection` performs the handshake (`tls`), runs hyper's server, and closes idle connections (`downstream`).
//! 2. `handler` reads the `host` and `path`, finds the `route` in the `router`, and checks the client (`auth`).
//! 3. `forward` rewrites the `headers`, lets the `balancer` select an `upstream`, and sends the request on a pooled
//!    connection or a new one (`connect`). Both directions are streamed (`upload`, `response`).
//! 4. `telemetry` counts and logs the request.

mod error;
mod transport;
mod host;
mod tls;
mod downstream;
mod path;
mod auth;
mod headers;
mod upload;
mod connect;
mod upstream;
mod balancer;
mod response;
mod telemetry;
mod route;
mod router;
mod state;
mod forward;
mod handler;
mod connection;

pub(super) use connection::serve_connection;
pub(super) use downstream::ConnectionPermit;
pub(super) use state::Server;
pub use tls::check_certificate;
