//! Creates the client of the configured container runtime, and remembers which one the node uses.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::ValueEnum;
use fizz_runtime::{self as runtime, Containerd, Docker, Flavour, NoRuntime, Runtime};
use tracing::warn;

use crate::{
    config::{Config, RuntimeKind, RuntimeSettings},
    persistence::disk,
};

/// The file in the data directory with the `runtime.kind` of the runtime that has last answered.
const FILE_NAME: &str = "runtime";

/// The configured container runtime. It may not answer yet.
pub(crate) fn runtime(config: &Config) -> Arc<dyn Runtime> {
    let socket = config.runtime.socket.clone();
    let root = config.data_dir.join("containerd");
    // This binary also writes the logs of containerd's containers. The fallback is the path of the packages.
    let binary = std::env::current_exe().unwrap_or_else(|_| "/usr/bin/fizz".into());
    let cdi_dirs = config.devices.cdi_dirs.clone();
    match RememberedRuntime::in_directory(&config.data_dir).kind_to_use(&config.runtime) {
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

/// The runtime that has the node's containers. Another one that is installed later must not take its place: the node would
/// create all containers a second time, on empty volumes.
#[derive(Clone)]
pub(super) struct RememberedRuntime(PathBuf);

impl RememberedRuntime {
    pub(super) fn in_directory(data_dir: &Path) -> Self {
        Self(data_dir.join(FILE_NAME))
    }

    /// The settings decide if they name a runtime or its socket.
    fn kind_to_use(&self, settings: &RuntimeSettings) -> RuntimeKind {
        if settings.kind != RuntimeKind::Auto || settings.socket.is_some() {
            return settings.kind;
        }
        self.read().unwrap_or(RuntimeKind::Auto)
    }

    fn read(&self) -> Option<RuntimeKind> {
        let name = std::fs::read_to_string(&self.0).ok()?;
        RuntimeKind::from_str(name.trim(), false).ok()
    }

    /// Stores the name of a runtime that has answered. It blocks.
    pub(super) fn store(&self, name: &str) {
        let Ok(kind @ (RuntimeKind::Docker | RuntimeKind::Podman | RuntimeKind::Containerd)) =
            RuntimeKind::from_str(name, false)
        else {
            return;
        };
        if self.read() != Some(kind)
            && let Err(error) = disk::write_durably(&self.0, format!("{name}\n").as_bytes(), 0o600)
        {
            warn!(%error, "can't record the container runtime; set `runtime.kind` if this machine has several");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_runtime_is_used_unless_the_settings_name_one() {
        let directory = tempfile::tempdir().unwrap();
        let remembered = RememberedRuntime::in_directory(directory.path());
        let kind_to_use = |kind, socket: Option<&str>| {
            let socket = socket.map(PathBuf::from);
            let credential_helpers = <_>::default();
            remembered.kind_to_use(&RuntimeSettings {
                kind,
                socket,
                credential_helpers,
                direct_checks: true,
            })
        };
        assert_eq!(kind_to_use(RuntimeKind::Auto, None), RuntimeKind::Auto);

        remembered.store("podman");
        remembered.store("none");
        assert_eq!(kind_to_use(RuntimeKind::Auto, None), RuntimeKind::Podman);
        assert_eq!(kind_to_use(RuntimeKind::Docker, None), RuntimeKind::Docker);
        assert_eq!(kind_to_use(RuntimeKind::Auto, Some("/run/other.sock")), RuntimeKind::Auto);

        remembered.store("containerd");
        assert_eq!(kind_to_use(RuntimeKind::Auto, None), RuntimeKind::Containerd);
    }
}
