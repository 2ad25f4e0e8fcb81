//! The streams of containers: their logs and the sessions of exec and attach.

pub(crate) mod detach;
pub(crate) mod frames;
pub(crate) mod log_position;
pub(crate) mod merge;
