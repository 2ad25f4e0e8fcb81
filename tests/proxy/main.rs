//! The HTTP proxy as a process of the real binary, with clients and backends on loopback. Root is not needed.
#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(clippy::disallowed_methods, reason = "the tasks of a test end with its runtime")]

mod backend;
mod client;
mod corpus;
mod fixture;

mod backends;
mod error_pages;
mod filters;
mod lifecycle;
mod requests;
mod tls;
mod traefik;
mod versions;
