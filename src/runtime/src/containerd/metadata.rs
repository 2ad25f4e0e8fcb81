//! The metadata that Fizz stores with each of its containers.
//!
//! containerd stores containers separately from their processes, and deletes the information about a process with it.
//! So Fizz stores a container's name and its last exit status as labels. All other metadata is one document, which is
//! stored in the container's `extensions`, containerd's field for data of its clients.

use std::collections::BTreeMap;

use containerd_client::{
    services::v1::{
        Container, GetContainerRequest, GetRequest, ListContainersRequest, ListContainersResponse,
        UpdateContainerRequest,
    },
    types::v1::{Process, Status},
};
use fizz_model::WallTime;
use prost_types::{Any, FieldMask, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    connect::Connection,
    errors::{CallError, error_context},
};
use crate::{CreateContainer, RuntimeError, RuntimeId};

/// The label with a container's name.
pub(super) const NAME_LABEL: &str = "fizz.name";

/// The label with the time when its process started, in milliseconds since the Unix epoch.
pub(super) const STARTED_LABEL: &str = "fizz.started";

/// The label with the [`ExitStatus`] of its last process: the code, whether it was killed for lack of memory, and the
/// time.
pub(super) const EXIT_STATUS_LABEL: &str = "fizz.ended";

/// The name and the type of the extension with a container's metadata.
const EXTENSION: &str = "fizz.container";
const EXTENSION_TYPE: &str = "fizz.container/1";

/// The metadata of a container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ContainerMetadata {
    /// The image's id.
    pub(super) image: String,
    /// The command line of its process.
    pub(super) command: Vec<String>,
    /// The labels of its service and of its image.
    pub(super) labels: BTreeMap<String, String>,
    /// The containers whose namespaces it joins.
    #[serde(rename = "joins")]
    pub(super) joined_namespaces: JoinedNamespaces,
    /// Whether it has a terminal.
    pub(super) terminal: bool,
    /// Whether it has standard input.
    pub(super) stdin: bool,
    /// Whether standard input is closed when the first attached client detaches.
    pub(super) stdin_once: bool,
    /// The signal that is sent to stop it.
    pub(super) stop_signal: String,
    /// The time in milliseconds after which it is killed if it does not stop.
    pub(super) stop_grace_ms: u64,
    /// Its mounts, without those that every container has.
    pub(super) mounts: Vec<ContainerMount>,
    /// The size in bytes of its shared memory, if other containers can use that.
    #[serde(rename = "shares_memory")]
    pub(super) shared_memory_bytes: Option<u64>,
    /// How its output is logged.
    pub(super) log: LogSettings,
    /// Its CDI (Container Device Interface) devices, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cdi: Option<CdiDevices>,
}

/// The CDI devices of a container. Their changes to the OCI spec (CDI's `containerEdits`) are applied at every start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct CdiDevices {
    /// The qualified names.
    pub(super) names: Vec<String>,
    /// The container's OCI spec without the edits.
    pub(super) base_spec: serde_json::Value,
}

/// The ids of the containers whose namespaces a container joins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct JoinedNamespaces {
    pub(super) network: Option<String>,
    pub(super) ipc: Option<String>,
    pub(super) pid: Option<String>,
}

/// A mount of a container.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ContainerMount {
    /// The volume's name, if it is a mount of a volume.
    pub(super) volume: Option<String>,
    /// The path in the volume that is mounted, if not the whole volume. When the container starts, it is mounted at the
    /// source of `mount`.
    #[serde(rename = "part")]
    pub(super) subpath: Option<String>,
    /// Whether the volume is anonymous: it belongs to this container only.
    pub(super) anonymous: bool,
    /// The mount in the form of the runtime specification.
    pub(super) mount: serde_json::Value,
}

impl ContainerMount {
    pub(super) fn is_writable_volume(&self) -> bool {
        let mut options = self.mount["options"].as_array().into_iter().flatten();
        self.volume.is_some() && !options.any(|option| option == "ro")
    }
}

/// How output is logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LogSettings {
    /// Whether output is stored at all.
    #[serde(rename = "kept")]
    pub(super) is_kept: bool,
    /// The size in bytes at which a file is rotated. `None` disables rotation.
    pub(super) bytes_max: Option<u64>,
    /// The maximum number of files.
    pub(super) files_max: u32,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self { is_kept: true, bytes_max: None, files_max: 1 }
    }
}

impl ContainerMetadata {
    /// Reads the metadata of a container; `None` if Fizz did not create it.
    pub(super) fn from_container(container: &Container) -> Option<Self> {
        serde_json::from_slice(&container.extensions.get(EXTENSION)?.value).ok()
    }

    /// Converts the metadata into an extension of a container, with its name.
    pub(super) fn extension(&self) -> (String, Any) {
        let value = serde_json::to_vec(self).unwrap_or_default();
        (EXTENSION.to_owned(), Any { type_url: EXTENSION_TYPE.to_owned(), value })
    }

    /// The containers whose namespaces it joins.
    pub(super) fn namespace_owners(&self) -> Vec<RuntimeId> {
        let JoinedNamespaces { network, ipc, pid } = &self.joined_namespaces;
        let owners = [network, ipc, pid].into_iter().flatten();
        let mut owners: Vec<_> = owners.map(|owner| RuntimeId(owner.as_str().into())).collect();
        owners.sort();
        owners.dedup();
        owners
    }
}

/// The labels that identify a container, including its name.
pub(super) fn fizz_labels(request: &CreateContainer) -> BTreeMap<String, String> {
    let mut labels = request.fizz_labels();
    labels.insert(NAME_LABEL.to_owned(), request.name.to_string());
    labels
}

/// A container by its id.
pub(super) async fn find(
    connection: &Connection,
    id: &str,
) -> Result<Option<Container>, CallError> {
    match connection.call(GetContainerRequest { id: id.to_owned() }).await {
        Ok(response) => Ok(response.container),
        Err(CallError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// A container and its metadata, by id. An error if the container does not exist.
pub(super) async fn must_find(
    connection: &Connection,
    id: &str,
    operation: &'static str,
) -> Result<(Container, ContainerMetadata), RuntimeError> {
    let error_context = error_context(operation, "container", id);
    let found =
        find(connection, id).await.map_err(|error| connection.error(error, &error_context))?;
    let container = found.ok_or_else(|| error_context.missing())?;
    let metadata = ContainerMetadata::from_container(&container)
        .ok_or_else(|| error_context.failed("not managed by Fizz: it has no Fizz metadata"))?;
    Ok((container, metadata))
}

/// A container by its name or id.
pub(super) async fn find_by_name(
    connection: &Connection,
    name: &str,
) -> Result<Option<Container>, RuntimeError> {
    let filters = vec![format!("labels.\"{NAME_LABEL}\"==\"{name}\""), format!("id==\"{name}\"")];
    let found = connection.call(ListContainersRequest { filters }).await;
    let found = found
        .map_err(|error| connection.error(error, &error_context("look for", "container", name)))?;
    Ok(found.containers.into_iter().next())
}

/// All containers that match a filter.
pub(super) async fn list(
    connection: &Connection,
    filter: String,
) -> Result<ListContainersResponse, RuntimeError> {
    let found = connection.call(ListContainersRequest { filters: vec![filter] }).await;
    found.map_err(|error| {
        connection.error(error, &error_context("list", "containers of", "this node"))
    })
}

/// All containers of Fizz, with their metadata.
pub(super) async fn list_all(
    connection: &Connection,
) -> Result<Vec<(Container, ContainerMetadata)>, RuntimeError> {
    let containers = list(connection, format!("labels.\"{NAME_LABEL}\"")).await?.containers;
    let with_metadata = containers.into_iter().filter_map(|container| {
        ContainerMetadata::from_container(&container).map(|metadata| (container, metadata))
    });
    Ok(with_metadata.collect())
}

/// The name of a container that uses an image, if there is one.
pub(super) async fn user_of_image(
    connection: &Connection,
    image: &str,
) -> Result<Option<String>, RuntimeError> {
    let mut users =
        list_all(connection).await?.into_iter().filter(|(_, metadata)| metadata.image == image);
    Ok(users.next().map(|(container, _)| name(&container)))
}

pub(super) fn name(container: &Container) -> String {
    container.labels.get(NAME_LABEL).unwrap_or(&container.id).clone()
}

/// A container's task: its main process, if it has one.
pub(super) async fn task(
    connection: &Connection,
    id: &str,
) -> Result<Option<Process>, RuntimeError> {
    let call = GetRequest { container_id: id.to_owned(), exec_id: String::new() };
    match connection.call(call).await {
        Ok(response) => Ok(response.process),
        Err(CallError::NotFound(_)) => Ok(None),
        Err(error) => Err(connection.error(error, &error_context("inspect", "container", id))),
    }
}

/// The process id of a container's main process on the node, if it runs.
pub(super) async fn pid(connection: &Connection, id: &str) -> Result<Option<u32>, RuntimeError> {
    let task = task(connection, id).await?;
    let running = task.filter(|process| {
        matches!(process.status(), Status::Running | Status::Paused | Status::Pausing)
    });
    Ok(running.map(|process| process.pid))
}

/// The exit status of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ExitStatus {
    pub(super) code: i64,
    pub(super) oom_killed: bool,
    pub(super) at: WallTime,
}

impl ExitStatus {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split(' ');
        let code = fields.next()?.parse().ok()?;
        let oom_killed = fields.next()?.parse().ok()?;
        Some(Self { code, oom_killed, at: WallTime(fields.next()?.parse().ok()?) })
    }
}

/// Stores the start time of a process.
pub(super) async fn record_start(
    connection: &Connection,
    id: &str,
    at: WallTime,
) -> Result<(), CallError> {
    set_labels(
        connection,
        id,
        &[(STARTED_LABEL, at.0.to_string()), (EXIT_STATUS_LABEL, String::new())],
    )
    .await
}

/// Stores the exit status of a process.
pub(super) async fn record_exit(
    connection: &Connection,
    id: &str,
    status: ExitStatus,
) -> Result<(), CallError> {
    let text = format!("{} {} {}", status.code, status.oom_killed, status.at.0);
    set_labels(connection, id, &[(EXIT_STATUS_LABEL, text)]).await
}

/// Adds labels to a container, or replaces them.
pub(super) async fn set_labels(
    connection: &Connection,
    id: &str,
    labels: &[(&str, String)],
) -> Result<(), CallError> {
    let paths = labels.iter().map(|(name, _)| format!("labels.{name}")).collect();
    let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let container = Container { id: id.to_owned(), labels, ..Container::default() };
    let update_mask = Some(FieldMask { paths });
    connection
        .call(UpdateContainerRequest { container: Some(container), update_mask })
        .await
        .map(drop)
}

/// Converts a timestamp of containerd.
pub(super) fn wall_time(timestamp: Option<Timestamp>) -> WallTime {
    let timestamp = timestamp.unwrap_or_default();
    let millis = i128::from(timestamp.seconds) * 1000 + i128::from(timestamp.nanos) / 1_000_000;
    WallTime(u64::try_from(millis).unwrap_or(0))
}

/// The current time.
pub(super) fn current_time() -> WallTime {
    WallTime(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_status_round_trips() {
        let status = ExitStatus { code: 137, oom_killed: true, at: WallTime(5) };
        assert_eq!(ExitStatus::parse("137 true 5"), Some(status));
        assert_eq!(ExitStatus::parse(""), None);
    }

    #[test]
    fn metadata_of_an_older_version_is_read() {
        let metadata: ContainerMetadata = serde_json::from_str(r#"{"image": "x"}"#).unwrap();
        assert_eq!((metadata.image.as_str(), metadata.log.is_kept), ("x", true));
    }
}
