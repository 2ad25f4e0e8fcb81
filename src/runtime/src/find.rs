//! Selects the runtime of a node whose configuration names none.
//!
//! Docker or Podman is used, whichever answers first. containerd is used only if neither is installed, because Docker
//! itself runs on containerd, which answers before Docker does and also while Docker is stopped.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use tracing::info;

use super::{Containerd, Docker, Flavour, Runtime, cdi::CdiDirs, containerd::SOCKET, is_installed};

/// The kind of runtime that is selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Selection {
    /// Docker or Podman, which answer to Docker's API.
    DockerOrPodman,
    /// containerd by itself.
    Containerd,
}

/// The runtime behind this socket, or one that is installed on this node. `root` and `program` are as for
/// [`Containerd::new`].
#[must_use]
pub fn find(
    socket: Option<PathBuf>,
    root: PathBuf,
    program: PathBuf,
    cdi_dirs: CdiDirs,
) -> Arc<dyn Runtime> {
    match select(socket.as_deref(), &|socket| socket.exists(), &is_installed) {
        Selection::DockerOrPodman => Arc::new(Docker::find(None, socket).with_cdi_dirs(cdi_dirs)),
        Selection::Containerd => {
            let why = "found neither Docker nor Podman on this node";
            info!(runtime = "containerd", why, "found the container runtime");
            Arc::new(Containerd::new(socket, root, program).with_cdi_dirs(cdi_dirs))
        }
    }
}

fn select(
    socket: Option<&Path>,
    socket_exists: &dyn Fn(&Path) -> bool,
    program_exists: &dyn Fn(&str) -> bool,
) -> Selection {
    if let Some(socket) = socket {
        // All packages of containerd use this file name.
        let name = socket.file_name().unwrap_or_default();
        return if name == "containerd.sock" {
            Selection::Containerd
        } else {
            Selection::DockerOrPodman
        };
    }
    let engines = [(Flavour::Docker, "dockerd"), (Flavour::Podman, "podman")];
    if engines
        .into_iter()
        .any(|(flavour, program)| socket_exists(&flavour.socket()) || program_exists(program))
    {
        return Selection::DockerOrPodman;
    }
    if socket_exists(Path::new(SOCKET)) || program_exists("containerd") {
        return Selection::Containerd;
    }
    // Nothing is installed. The errors of this kind name the runtimes that can be installed.
    Selection::DockerOrPodman
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containerd_is_selected_only_without_docker_and_podman() {
        let select_from = |sockets: &[&str], programs: &[&str]| {
            select(
                None,
                &|socket| sockets.iter().any(|path| socket == Path::new(path)),
                &|program| programs.contains(&program),
            )
        };
        assert_eq!(select_from(&[SOCKET], &["containerd"]), Selection::Containerd);
        assert_eq!(select_from(&[], &["containerd"]), Selection::Containerd, "it may start later");
        assert_eq!(select_from(&[SOCKET], &["containerd", "dockerd"]), Selection::DockerOrPodman);
        assert_eq!(
            select_from(&[SOCKET, "/run/podman/podman.sock"], &[]),
            Selection::DockerOrPodman
        );
        assert_eq!(select_from(&[], &[]), Selection::DockerOrPodman);
    }

    #[test]
    fn the_file_name_of_a_socket_decides() {
        let select_by = |path: &str| select(Some(Path::new(path)), &|_| false, &|_| false);
        assert_eq!(select_by("/a/containerd.sock"), Selection::Containerd);
        assert_eq!(select_by("/a/docker.sock"), Selection::DockerOrPodman);
    }
}
