//! The pages under `docs/` match the code: commands, settings, routes, Compose keys and format versions. Their links
//! resolve.
//!
//! `UPDATE=1 cargo test --test documents` writes the generated tables. `src/api/src/metrics/guide.rs` generates the table of
//! metrics: `UPDATE=1 cargo test --lib metrics`.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "documents/commands.rs"]
mod commands;
#[path = "documents/compose_keys.rs"]
mod compose_keys;
#[path = "documents/crates.rs"]
mod crates;
#[path = "documents/events.rs"]
mod events;
#[path = "documents/formats.rs"]
mod formats;
#[path = "documents/links.rs"]
mod links;
#[path = "documents/page.rs"]
mod page;
#[path = "documents/routes.rs"]
mod routes;
#[path = "documents/samples.rs"]
mod samples;
#[path = "documents/settings.rs"]
mod settings;
