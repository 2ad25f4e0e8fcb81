//! Takes the place of `control_master` on Windows, whose OpenSSH has none. The type has no values.

use std::path::Path;

use tokio::io::Empty;

use super::{cluster_check::ClusterCheck, file::Context};
use crate::{error::Error, notice::Notifier};

#[expect(dead_code, reason = "only a control master returns one")]
pub(super) enum Access {
    Socket(Empty),
    Tunnel(String),
}

#[derive(Debug)]
pub(super) enum ControlMaster {}

impl ControlMaster {
    pub(super) fn for_context(
        _: &str,
        _: &Context,
        _: Option<Notifier>,
    ) -> Result<Option<Self>, Error> {
        Ok(None)
    }

    pub(super) async fn connect(&self, _: &ClusterCheck) -> Result<Access, Error> {
        match *self {}
    }

    pub(super) async fn start(&self, _: &str) -> Result<(), Error> {
        match *self {}
    }

    pub(super) async fn close(&self, _: &Notifier) -> Result<(), Error> {
        match *self {}
    }

    pub(super) async fn end_control_master(&self) {
        match *self {}
    }

    pub(super) fn control_path(&self) -> &Path {
        match *self {}
    }

    pub(super) fn node(&self) -> Option<String> {
        match *self {}
    }
}
