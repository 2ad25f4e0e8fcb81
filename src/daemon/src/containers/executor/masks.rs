//! Runs the containers that mask a copy of data for a preview. They have no records, as no service owns them.

use std::{sync::Arc, time::Duration};

use fizz_model::{NodeId, RuntimeId, RuntimeState};
use fizz_node::{Failure, Launch, sources::MaskRun};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::{
    Executor, ExecutorState,
    failure::{permanent_failure, runtime_failure},
    ignore_not_found, request, secrets,
};
use crate::{job_run::last_lines, redaction::Redactor};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The node in the label of a mask's container. It is not this node, which would take the container for its own.
pub(crate) fn mask_owner(me: NodeId) -> NodeId {
    NodeId(!me.0 ^ 1)
}

impl Executor {
    /// Runs a mask to its end. The error is text for users. [`Self::remove_masks`] must follow, also if this is dropped.
    pub(crate) async fn run_mask(&self, mask: &MaskRun) -> Result<(), String> {
        self.remove_masks().await?;
        let limit = Duration::from_millis(mask.timeout.0);
        match timeout(limit, self.0.run_to_end(&mask.launch)).await {
            Ok(result) => result.map_err(|failure| failure.reason.to_string()),
            Err(_) => Err(format!("it did not finish within its `timeout` of {}", mask.timeout)),
        }
    }

    /// Removes the containers of masks with their files, including those of an earlier daemon.
    pub(crate) async fn remove_masks(&self) -> Result<(), String> {
        let ExecutorState { runtime, files, me, .. } = &*self.0;
        let removal = async {
            for mask in runtime.list_containers(mask_owner(*me)).await.map_err(runtime_failure)? {
                let removed = runtime.remove(&mask.runtime_id, true).await;
                removed.or_else(ignore_not_found).map_err(runtime_failure)?;
            }
            files.remove(MaskRun::container(*me)).await
        };
        removal.await.map_err(|failure| failure.reason.to_string())
    }
}

impl ExecutorState {
    async fn run_to_end(self: &Arc<Self>, launch: &Launch) -> Result<(), Failure> {
        let image = self.ensure_images(launch).await?;
        let files = self.write_files(launch).await?;
        let mut request = request::container_request(mask_owner(self.me), launch, files)?;
        secrets::fill_in(&mut request.spec.environment, launch, &self.node.view(), &self.vault)?;
        let options = &mut request.spec.security.options;
        self.files.write_seccomp_profile(launch.container, options).await?;
        request.spec.image = image.name;
        let id = self.runtime.create(&request).await.map_err(runtime_failure)?;
        self.runtime.start(&id).await.map_err(runtime_failure)?;
        let end = match self.exit_of(&id).await? {
            (0, false) => return Ok(()),
            (_, true) => "it ran out of memory".to_owned(),
            (status, false) => format!("it exited with status {status}"),
        };
        let redactor =
            Redactor::for_project(&self.node.view(), &self.vault, &launch.service.project);
        // The output may have real rows and variables, and the error is shown to everybody who may visit the preview.
        let output = last_lines(&*self.runtime, &id, &redactor).await;
        warn!(service = %launch.service, output, "a mask has failed");
        let node = self.node.view().name_of(self.me);
        Err(permanent_failure(format!("{end}; for its output, run `journalctl -u fizz` on {node}")))
    }

    /// Waits until a container has exited. Returns its status, and whether the kernel has killed a process for its memory.
    async fn exit_of(&self, id: &RuntimeId) -> Result<(i64, bool), Failure> {
        loop {
            let observed = self.runtime.observe(id).await.map_err(runtime_failure)?;
            match observed.map(|container| container.state) {
                Some(RuntimeState::Exited { code, oom_killed, .. }) => {
                    return Ok((code, oom_killed));
                }
                Some(RuntimeState::Created | RuntimeState::Running { .. }) => {
                    sleep(POLL_INTERVAL).await
                }
                Some(RuntimeState::PartlyRemoved) | None => {
                    return Err(permanent_failure("its container was removed"));
                }
            }
        }
    }
}
