//! Probes the servers of a container's NFS and CIFS volumes before the runtime mounts them. A mount from an unreachable
//! server blocks in the kernel for minutes. It also blocks the runtime's other operations on the container.

use fizz_network::file_server::probe;
use fizz_node::{Failure, Launch};
use futures_util::future::try_join_all;

use super::{ExecutorState, failure::runtime_failure};
use crate::containers::file_servers::{mounted_volumes, server_of};

impl ExecutorState {
    /// Fails if a server of the container to create or start (`launch`) does not answer. The failure is transient, so
    /// the container stays pending with the reason, and the node tries again.
    pub(super) async fn probe_nfs_and_cifs_servers(&self, launch: &Launch) -> Result<(), Failure> {
        let volumes: Vec<_> = mounted_volumes(&launch.spec, &launch.project).collect();
        let existing = if volumes.iter().any(|volume| volume.external) {
            self.runtime.volumes(None).await.map_err(runtime_failure)?
        } else {
            Vec::new()
        };
        let mut probes = Vec::new();
        for volume in volumes {
            let Some(server) = server_of(volume, &existing) else { continue };
            let waiting = format!("waiting for {server} of volume {}", volume.name);
            probes.push(async move {
                probe(&server).await.map_err(|error| Failure {
                    reason: format!("{waiting}: {error}").into(),
                    is_transient: true,
                })
            });
        }
        try_join_all(probes).await.map(drop)
    }
}
