//! Creates the client of the configured container runtime.

use std::sync::Arc;

use fizz_runtime::{self as runtime, Containerd, Docker, Flavour, NoRuntime, Runtime};

use crate::config::{Config, RuntimeKind};

/// The configured container runtime. It may not answer yet.
pub(crate) fn runtime(config: &Config) -> Arc<dyn Runtime> {
    let socket = config.runtime.socket.clone();
    let root = config.data_dir.join("containerd");
    // This binary also writes the logs of containerd's containers. The fallback is the path of the packages.
    let binary = std::env::current_exe().unwrap_or_else(|_| "/usr/bin/fizz".into());
    let cdi_dirs = config.devices.cdi_dirs.clone();
    match config.runtime.kind {
        RuntimeKind::Auto => runtime::find(socket, root, binary, cdi_dirs),
        RuntimeKind::Docker => Arc::new(Docker::find(Some(Flavour::Docker), socket)),
        RuntimeKind::Podman => {
            Arc::new(Docker::find(Some(Flavour::Podman), socket).with_cdi_dirs(cdi_dirs))
        }
        RuntimeKind::Containerd => {
            Arc::new(Containerd::new(socket, root, binary).with_cdi_dirs(cdi_dirs))
        }
        RuntimeKind::None => Arc::new(NoRuntime),
    }
}
