//! The operations of the API as methods of [`Client`](crate::Client), with one file for each subject.
//!
//! A method takes names or ids and the request's document, and returns the response's document. If the daemon can plan
//! the operation for a dry run, the method returns a [`Change`].

mod change;
mod deployments;

pub use change::Change;
