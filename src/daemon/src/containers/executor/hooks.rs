//! Runs the `post_start` and `pre_stop` hooks of containers.

use std::{sync::Arc, time::Duration};

use fizz_model::{ContainerId, Millis, RuntimeId, spec::HookSpec};
use fizz_node::{Event, Failure, Launch};
use fizz_runtime::{ExecRequest, RuntimeState};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::warn;

use super::{ExecutorState, failure::runtime_failure};
use crate::{
    containers::commands::{self, CommandOutput},
    redaction::Redactors,
};

/// The part of a failed hook's output that is reported, in characters.
const OUTPUT_CHARS_MAX: usize = 200;

/// The time limit of all pre-stop hooks, if the container sets no grace period.
const PRE_STOP_MAX: Millis = Millis::from_secs(10);

/// The status of a process that got SIGKILL, as all do when the main process of their container ends.
const KILLED_STATUS: i64 = 137;

/// How long the runtime may take to notice that a container has ended.
const EXIT_NOTICE_TIME: Duration = Duration::from_secs(1);

impl ExecutorState {
    pub(super) async fn run_post_start_hooks(
        &self,
        launch: &Launch,
        id: &RuntimeId,
    ) -> Result<(), Failure> {
        for hook in &launch.spec.post_start {
            let output = self.run_hook(launch.container, id, hook).await?;
            require_success("post_start", hook, &output)?;
        }
        Ok(())
    }

    /// Runs the container's pre-stop hooks, and tells the node of the first failure. The container is stopped anyway.
    pub(super) async fn run_pre_stop_hooks(
        &self,
        container: ContainerId,
        id: &RuntimeId,
        hooks: &[HookSpec],
        grace: Option<Millis>,
    ) {
        let time_limit = grace.unwrap_or(PRE_STOP_MAX);
        let deadline = Instant::now() + Duration::from_millis(time_limit.0);
        let mut first_failure: Option<Arc<str>> = None;
        for hook in hooks {
            let Ok(result) = timeout_at(deadline, self.run_hook(container, id, hook)).await else {
                warn!(container = %id, "the pre_stop hooks timed out; stopping the container anyway");
                // Whoever allows no time at all does not expect the hooks to run.
                if time_limit != Millis(0) {
                    let command = hook.command.join(" ");
                    let reason =
                        format!("pre_stop hook `{command}` did not end within {time_limit}");
                    first_failure.get_or_insert(reason.into());
                }
                break;
            };
            let was_killed = result.as_ref().is_ok_and(|it| it.status == Some(KILLED_STATUS));
            let result = result.and_then(|output| require_success("pre_stop", hook, &output));
            if let Err(Failure { reason, .. }) = result {
                warn!(container = %id, %reason, "a pre_stop hook failed; stopping the container anyway");
                if !was_killed {
                    first_failure.get_or_insert(reason);
                }
            }
        }
        if let Some(reason) = first_failure
            && self.keeps_running(id).await
        {
            self.send_event(Event::PreStopFailed(container, reason)).await;
        }
    }

    /// Whether a container can still run commands. Otherwise its hook is not to blame for a failure.
    async fn keeps_running(&self, id: &RuntimeId) -> bool {
        sleep(EXIT_NOTICE_TIME).await;
        let observed = self.runtime.observe(id).await.ok().flatten();
        observed.is_some_and(|it| matches!(it.state, RuntimeState::Running { paused: false, .. }))
    }

    async fn run_hook(
        &self,
        container: ContainerId,
        id: &RuntimeId,
        hook: &HookSpec,
    ) -> Result<CommandOutput, Failure> {
        let environment = hook.environment.iter().map(|(name, value)| match value {
            Some(value) => format!("{name}={value}"),
            None => name.clone(),
        });
        let request = ExecRequest {
            command: hook.command.clone(),
            user: hook.user.clone(),
            working_dir: hook.working_dir.clone(),
            environment: environment.collect(),
            privileged: hook.privileged,
            ..ExecRequest::default()
        };
        let exec = self.runtime.exec(id, request).await.map_err(runtime_failure)?;
        let redactors = Redactors::new(&self.node.views, &self.vault);
        let output = commands::collect_output(exec.session, exec.exit_code, container, &redactors);
        output.await.map_err(runtime_failure)
    }
}

fn require_success(kind: &str, hook: &HookSpec, result: &CommandOutput) -> Result<(), Failure> {
    if result.status == Some(0) {
        return Ok(());
    }
    let output: String = result.output.trim().chars().take(OUTPUT_CHARS_MAX).collect();
    let status = result.status.map_or_else(|| "unknown".to_owned(), |status| status.to_string());
    let command = hook.command.join(" ");
    // The hook has run, so its output must not be taken for a full disk that prevented the start.
    let reason = format!("{kind} hook `{command}` exited with status {status}: {output}");
    Err(Failure { reason: reason.into(), is_transient: false })
}
