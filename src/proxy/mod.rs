//! The HTTP proxy: a process without root that routes requests to replicas, and outlives the daemon.

mod config;

pub use config::{Backend, Certificate, Certificates, Route, Routes};
