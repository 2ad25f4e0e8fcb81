//! The operations of the API as methods of [`Client`](crate::Client), with one file for each subject.
//!
//! A method takes names or ids and the request's document, and returns the response's document. If the daemon can plan
//! the operation for a dry run, the method returns a [`Change`].

mod access;
mod alerts;
mod certificates;
mod change;
mod cluster;
mod compose_projects;
mod containers;
mod deployments;
mod federation;
mod history;
mod images;
mod logs;
mod maintenance;
mod networking;
mod nodes;
mod secrets;
mod single_sign_on;
mod sources;
mod version;
mod volumes;

pub use change::Change;
pub use history::Period;
pub use logs::LogOptions;
pub use networking::HttpLogOptions;
