//! No container runtime: for a node that only replicates the cluster's state, and for trying Fizz where no runtime is
//! installed.
//!
//! Queries return empty results. The stream of events stays open without any event, so that its reader does not
//! subscribe again and again. Requests that need a container are refused, and the error names the responsible setting.

use std::collections::BTreeMap;

use bytes::Bytes;
use fizz_model::{
    ContainerId, ContainerName, ImageId, Millis, NodeId, ObservedContainer, RuntimeId,
    spec::{NetworkSpec, VolumeSpec},
};
use futures_util::{
    FutureExt, StreamExt,
    stream::{self, BoxStream},
};
use tokio::sync::mpsc;

use super::contract::{
    AttachRequest, BuildRequest, ContainerStats, ContainerSummary, CreateContainer, Credentials,
    ExecRequest, ExecSession, ImageInfo, LogLine, LogsRequest, PauseContainer, ProcessList,
    Progress, Reply, Runtime, RuntimeError, RuntimeEvent, RuntimeInfo, Sandbox, SandboxRequest,
    Session, VolumeInfo,
};

/// No container runtime.
#[derive(Clone, Copy, Debug)]
pub struct NoRuntime;

fn refusal() -> RuntimeError {
    RuntimeError::Unsupported(
        "this node has no container runtime (runtime.kind: none); set `runtime.kind` and restart fizz to run containers on it"
            .to_owned(),
    )
}

fn refused<'a, T: Send + 'a>() -> Reply<'a, T> {
    std::future::ready(Err(refusal())).boxed()
}

fn refused_stream<T: Send + 'static>() -> BoxStream<'static, Result<T, RuntimeError>> {
    stream::iter([Err(refusal())]).boxed()
}

fn success<'a, T: Send + 'a>(value: T) -> Reply<'a, T> {
    std::future::ready(Ok(value)).boxed()
}

impl Runtime for NoRuntime {
    fn info(&self) -> Reply<'_, RuntimeInfo> {
        success(RuntimeInfo {
            name: "none",
            version: String::new(),
            api_version: String::new(),
            os: std::env::consts::OS.to_owned(),
            architecture: std::env::consts::ARCH.to_owned(),
            cpus: 0,
            memory_bytes: 0,
            live_restore: false,
            root: String::new(),
            oci_runtimes: Vec::new(),
        })
    }

    fn ensure_sandbox(&self, _: &SandboxRequest) -> Reply<'_, Sandbox> {
        refused()
    }

    fn find_pause_container(&self, _: ContainerId) -> Reply<'_, Option<PauseContainer>> {
        success(None)
    }

    fn release_sandbox(&self, _: ContainerId) -> Reply<'_, ()> {
        success(())
    }

    fn list_containers(&self, _: NodeId) -> Reply<'_, Vec<ObservedContainer>> {
        success(Vec::new())
    }

    fn container_summaries(&self) -> Reply<'_, Vec<ContainerSummary>> {
        success(Vec::new())
    }

    fn observe(&self, _: &RuntimeId) -> Reply<'_, Option<ObservedContainer>> {
        success(None)
    }

    fn events(&self, _: NodeId) -> BoxStream<'static, Result<RuntimeEvent, RuntimeError>> {
        stream::pending().boxed()
    }

    fn pull(
        &self,
        _: &str,
        _: Option<&str>,
        _: Option<Credentials>,
        _: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        refused()
    }

    fn push(
        &self,
        _: &str,
        _: Option<Credentials>,
        _: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        refused()
    }

    fn build(
        &self,
        _: BuildRequest,
        _: BoxStream<'static, Result<Bytes, std::io::Error>>,
        _: Vec<Credentials>,
        _: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        refused()
    }

    fn image(&self, _: &str) -> Reply<'_, Option<ImageInfo>> {
        refused()
    }

    fn image_names(&self) -> Reply<'_, Vec<String>> {
        success(Vec::new())
    }

    fn tag_image(&self, _: &str, _: &str) -> Reply<'_, ()> {
        refused()
    }

    fn remove_image(&self, _: &str) -> Reply<'_, ()> {
        refused()
    }

    fn subnets(&self) -> Reply<'_, Vec<(String, String)>> {
        success(Vec::new())
    }

    fn ensure_network(&self, _: &NetworkSpec, _: &BTreeMap<String, String>) -> Reply<'_, ()> {
        refused()
    }

    /// Succeeds, like all removals: a project can be removed even if its node no longer has a runtime.
    fn remove_network(&self, _: &str) -> Reply<'_, ()> {
        success(())
    }

    fn networks(&self, _: &str, _: &str) -> Reply<'_, Vec<String>> {
        success(Vec::new())
    }

    fn ensure_volume(&self, _: &VolumeSpec, _: &BTreeMap<String, String>) -> Reply<'_, ()> {
        refused()
    }

    fn remove_volume(&self, _: &str) -> Reply<'_, ()> {
        success(())
    }

    fn volumes(&self, _: Option<(&str, &str)>) -> Reply<'_, Vec<VolumeInfo>> {
        success(Vec::new())
    }

    fn create(&self, _: &CreateContainer) -> Reply<'_, RuntimeId> {
        refused()
    }

    fn connect(&self, _: &RuntimeId, _: &CreateContainer) -> Reply<'_, ()> {
        refused()
    }

    fn start(&self, _: &RuntimeId) -> Reply<'_, ()> {
        refused()
    }

    fn stop(&self, _: &RuntimeId, _: Option<Millis>) -> Reply<'_, ()> {
        success(())
    }

    fn kill(&self, _: &RuntimeId, _: &str) -> Reply<'_, ()> {
        refused()
    }

    fn pause(&self, _: &RuntimeId) -> Reply<'_, ()> {
        success(())
    }

    fn unpause(&self, _: &RuntimeId) -> Reply<'_, ()> {
        success(())
    }

    fn remove(&self, _: &RuntimeId, _: bool) -> Reply<'_, ()> {
        success(())
    }

    fn rename(&self, _: &RuntimeId, _: &ContainerName) -> Reply<'_, ()> {
        refused()
    }

    fn inspect(&self, _: &RuntimeId) -> Reply<'_, serde_json::Value> {
        refused()
    }

    fn logs(
        &self,
        _: &RuntimeId,
        _: LogsRequest,
    ) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
        refused_stream()
    }

    fn exec(&self, _: &RuntimeId, _: ExecRequest) -> Reply<'_, ExecSession> {
        refused()
    }

    fn attach(&self, _: &RuntimeId, _: AttachRequest) -> Reply<'_, Session> {
        refused()
    }

    fn stats(&self, _: &RuntimeId) -> BoxStream<'static, Result<ContainerStats, RuntimeError>> {
        refused_stream()
    }

    fn top(&self, _: &RuntimeId, _: &str) -> Reply<'_, ProcessList> {
        refused()
    }

    fn copy_out(&self, _: &RuntimeId, _: &str) -> BoxStream<'static, Result<Bytes, RuntimeError>> {
        refused_stream()
    }

    fn copy_in(
        &self,
        _: &RuntimeId,
        _: &str,
        _: BoxStream<'static, Result<Bytes, std::io::Error>>,
    ) -> Reply<'_, ()> {
        refused()
    }

    fn probe_address(&self, _: &RuntimeId) -> Reply<'_, Option<std::net::IpAddr>> {
        success(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const REFUSAL: &str = "this node has no container runtime (runtime.kind: none)";

    #[tokio::test]
    async fn without_a_runtime_there_are_no_containers_and_no_events() {
        let node = NodeId(1);
        assert_eq!(NoRuntime.info().await.unwrap().name, "none");
        assert_eq!(NoRuntime.list_containers(node).await.unwrap(), []);
        assert_eq!(NoRuntime.volumes(None).await.unwrap(), []);
        let next = tokio::time::timeout(Duration::from_millis(1), async {
            NoRuntime.events(node).next().await
        });
        assert!(next.await.is_err(), "an event without a runtime");
    }

    #[tokio::test]
    async fn container_operations_are_refused_with_the_responsible_setting() {
        let (progress, _) = mpsc::channel(1);
        let pull = NoRuntime.pull("busybox", None, None, progress).await.unwrap_err();
        assert!(pull.to_string().starts_with(REFUSAL), "{pull}");
        let id = RuntimeId("x".into());
        let start = NoRuntime.start(&id).await.unwrap_err();
        assert!(start.to_string().starts_with(REFUSAL), "{start}");
        let log = NoRuntime.logs(&id, LogsRequest::default()).next().await.unwrap().unwrap_err();
        assert!(log.to_string().starts_with(REFUSAL), "{log}");
    }
}
