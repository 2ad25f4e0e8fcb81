//! Workarounds for differences between Podman and Docker behind the same API, as of Podman 4.3 (in Debian 12).
//!
//! Most differences are in names and messages, which are converted to Docker's here. Settings of a container that
//! Podman would ignore silently are refused by `podman_limits`.

use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};

use bollard::models::{ContainerInspectResponse, HealthConfig};
use fizz_model::spec::{NetworkMode, PortSpec, Protocol, PublishedPorts};
use serde_json::Value;

use super::{
    connect::{Engine, QUERY_TIMEOUT},
    errors::{CallError, error_context},
};
use crate::{CreateContainer, RuntimeError};

/// The default network of containers, which Docker calls `bridge`.
pub(super) const DEFAULT_NETWORK: &str = "podman";

/// The label of images that were built on this node. Podman reports a repository digest for every image, also for one
/// that was never pushed, so that no other node can pull it by that digest.
pub(super) const BUILT_LABEL: &str = "fizz.built";

/// The exit code that Docker reports for a container that ran when the machine lost power.
const POWER_LOSS_EXIT_CODE: i64 = 255;

/// How often containers are read. A list fails for each container that ends while it is read.
const READ_ATTEMPTS_MAX: usize = 5;

/// The address in `extra_hosts` that stands for the node itself.
pub(super) const HOST_GATEWAY: &str = "host-gateway";

/// Converts Podman's description of a container into Docker's format.
pub(super) fn convert_inspect_response(
    mut response: Value,
) -> Result<ContainerInspectResponse, serde_json::Error> {
    let Some(state) = response.get_mut("State").and_then(Value::as_object_mut) else {
        return serde_json::from_value(response);
    };
    let text = |key: &str| state.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    let status = text("Status");
    let started = text("StartedAt");
    let has_started = !started.is_empty() && !started.starts_with("0001-");
    // It was running when the machine lost power. Its end was not recorded, so its start is the last known time.
    if has_started && matches!(status.as_str(), "created" | "configured") {
        state.insert("Status".to_owned(), "exited".into());
        state.insert("ExitCode".to_owned(), POWER_LOSS_EXIT_CODE.into());
        state.insert("FinishedAt".to_owned(), started.into());
    } else {
        state.insert("Status".to_owned(), docker_state(&status).into());
    }
    serde_json::from_value(response)
}

/// Docker's name for a state of a container.
pub(super) fn docker_state(state: &str) -> &str {
    match state {
        // The process has ended, and its conmon has not cleaned up yet.
        "stopped" => "exited",
        "configured" | "initialized" => "created",
        _ => state,
    }
}

/// The health check of an image, which only Podman's own API returns.
pub(super) async fn image_health(
    engine: &Engine,
    reference: &str,
) -> Result<Option<HealthConfig>, RuntimeError> {
    #[derive(serde::Deserialize)]
    struct ImageResponse {
        #[serde(rename = "Healthcheck")]
        health: Option<HealthConfig>,
    }
    let response = engine.get_libpod(&format!("/images/{reference}/json")).await;
    let image = response.and_then(|bytes| {
        serde_json::from_slice::<ImageResponse>(&bytes)
            .map_err(|error| CallError::failed(format!("invalid response: {error}")))
    });
    image
        .map(|image| image.health)
        .map_err(|error| engine.error(error, error_context("inspect", "image", reference)))
}

/// Whether an error says that a name is in use. Podman has no HTTP status for that.
pub(super) fn is_name_conflict(error: &CallError) -> bool {
    error.message().contains("is already in use")
}

/// Whether Podman refused to remove a container because others have joined its namespaces. Podman requires that these
/// are removed first. Docker removes the container, and the others continue to run.
pub(super) fn has_dependents(error: &CallError) -> bool {
    error.message().contains("has dependent containers")
}

/// Reads descriptions of containers, and reads again if a container's process ended during the call.
///
/// Podman before 4.4 then fails (containers/podman#16383), although the container still exists.
pub(super) async fn read_containers<T, F: Future<Output = Result<T, CallError>>>(
    read: impl Fn() -> F,
) -> Result<T, CallError> {
    for _ in 1..READ_ATTEMPTS_MAX {
        match read().await {
            Err(error) if error.is_process_gone() => {}
            result => return result,
        }
    }
    read().await
}

/// Environment variables without those that have no value: Podman would take their values from its service's
/// environment.
pub(super) fn environment(variables: Vec<String>) -> Vec<String> {
    variables.into_iter().filter(|text| text.contains('=')).collect()
}

/// The address by which a container reaches the node: that of the bridge of its first network.
pub(super) async fn host_gateway(
    engine: &Engine,
    request: &CreateContainer,
) -> Result<Option<String>, RuntimeError> {
    if !request.spec.extra_hosts.iter().any(|(_, address)| address == HOST_GATEWAY) {
        return Ok(None);
    }
    let network = match &request.spec.network {
        NetworkMode::Host => return Ok(Some(Ipv4Addr::LOCALHOST.to_string())),
        NetworkMode::Named(name) => name,
        NetworkMode::Networks(_) => {
            request.networks.first().map_or(DEFAULT_NETWORK, |network| network.name.as_str())
        }
        NetworkMode::None
        | NetworkMode::Bridge
        | NetworkMode::Container(_)
        | NetworkMode::Service(_) => DEFAULT_NETWORK,
    };
    let inspected =
        engine.with_timeout(QUERY_TIMEOUT, engine.client.inspect_network(network, None)).await;
    let inspected = inspected
        .map_err(|error| engine.error(error, error_context("inspect", "network", network)))?;
    let pools = inspected.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
    Ok(pools.into_iter().find_map(|pool| pool.gateway))
}

/// The address of an entry of `extra_hosts`, with the node's in place of `host-gateway`.
pub(super) fn extra_host(address: &str, gateway: Option<&str>) -> String {
    match gateway {
        Some(gateway) if address == HOST_GATEWAY => gateway.to_owned(),
        Some(_) | None => address.to_owned(),
    }
}

/// Selects a free port of a range, because Podman accepts only single ports. The search starts at a different port for
/// each slot, so that replicas that are created at the same time do not conflict.
pub(super) fn select_port(port: &PortSpec, first: u16, last: u16, slot: u32) -> PublishedPorts {
    let count = u32::from(last.saturating_sub(first)) + 1;
    let start = slot.saturating_sub(1) % count;
    let offsets = (0..count).map(|offset| (start + offset) % count);
    let mut ports = offsets.filter_map(|offset| first.checked_add(u16::try_from(offset).ok()?));
    let ip = port.host_ip.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let free = ports.find(|number| match port.protocol {
        Protocol::Tcp => TcpListener::bind((ip, *number)).is_ok(),
        Protocol::Udp => UdpSocket::bind((ip, *number)).is_ok(),
        // The standard library has no SCTP sockets to test with.
        Protocol::Sctp => true,
    });
    // If none is free, starting the container fails with an error that names the port.
    PublishedPorts::One(free.unwrap_or(first))
}

/// Converts a line of a build's output into Docker's format: `STEP 2/3: RUN make` becomes `Step 2/3 : RUN make`.
pub(super) fn build_line(line: &str) -> Option<String> {
    let (number, command) = line.strip_prefix("STEP ")?.split_once(": ")?;
    Some(format!("Step {number} : {command}"))
}

/// The columns of a list of processes: Podman's names, and the titles of Docker's `ps -ef`. Podman would pass other
/// arguments to the container's own `ps`, which may not exist.
pub(super) const PROCESS_COLUMNS: [(&str, &str); 7] = [
    ("user", "UID"),
    ("hpid", "PID"),
    ("pcpu", "C"),
    ("stime", "STIME"),
    ("tty", "TTY"),
    ("time", "TIME"),
    ("args", "CMD"),
];

/// Repairs a row with [`PROCESS_COLUMNS`]. Since version 5.3, Podman splits a row at spaces, and a start time has three.
pub(super) fn process_row(cells: Vec<String>) -> Vec<String> {
    if cells.get(3).is_some_and(|start| start.contains(' ')) {
        return cells;
    }
    match cells.join(" ").splitn(10, ' ').collect::<Vec<_>>()[..] {
        [user, pid, cpu, day, time, offset, zone, tty, cpu_time, command] => {
            let start = format!("{day} {time} {offset} {zone}");
            [user, pid, cpu, &start, tty, cpu_time, command].map(str::to_owned).to_vec()
        }
        _ => cells,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bollard::models::ContainerStateStatusEnum as Status;

    fn converted(status: &str, started: &str) -> (Option<Status>, Option<i64>) {
        let state = serde_json::json!({
            "Status": status, "StartedAt": started, "FinishedAt": "0001-01-01T00:00:00Z", "ExitCode": 0
        });
        let state =
            convert_inspect_response(serde_json::json!({ "State": state })).unwrap().state.unwrap();
        (state.status, state.exit_code)
    }

    #[test]
    fn a_container_that_ran_at_a_power_loss_has_exited() {
        let zero_time = "0001-01-01T00:00:00Z";
        let start_time = "2026-07-01T12:00:00.5Z";
        assert_eq!(converted("created", zero_time), (Some(Status::CREATED), Some(0)));
        assert_eq!(converted("created", start_time), (Some(Status::EXITED), Some(255)));
        assert_eq!(converted("stopped", start_time), (Some(Status::EXITED), Some(0)));
        assert_eq!(converted("initialized", zero_time), (Some(Status::CREATED), Some(0)));
        assert_eq!(converted("running", start_time), (Some(Status::RUNNING), Some(0)));
    }

    #[test]
    fn a_port_in_use_is_not_selected() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port().min(u16::MAX - 2);
        let spec = PortSpec {
            target: 80,
            published: PublishedPorts::Any,
            host_ip: Some("127.0.0.1".parse().unwrap()),
            protocol: Protocol::Tcp,
            host_mode: false,
            name: None,
            app_protocol: None,
        };
        let chosen = select_port(&spec, port, port + 2, 1);
        assert_ne!(chosen, PublishedPorts::One(port), "it is in use");
    }

    /// The result of a read whose first calls fail with a message, and the number of calls.
    async fn read_after(failures: usize, message: &str) -> (Result<(), CallError>, usize) {
        let calls = std::cell::Cell::new(0);
        let read = || async {
            calls.set(calls.get() + 1);
            if calls.get() > failures { Ok(()) } else { Err(CallError::failed(message)) }
        };
        (read_containers(read).await, calls.get())
    }

    #[tokio::test]
    async fn containers_are_read_again_if_a_process_ended_during_the_call() {
        let ended = "read /proc/616/cgroup: no such process";
        assert_eq!(read_after(2, ended).await, (Ok(()), 3));
        assert_eq!(read_after(99, ended).await, (Err(CallError::failed(ended)), READ_ATTEMPTS_MAX));
        let other = "database is locked";
        assert_eq!(read_after(1, other).await, (Err(CallError::failed(other)), 1));
    }

    #[test]
    fn build_steps_are_converted_to_dockers_format() {
        assert_eq!(build_line("STEP 2/3: RUN make").as_deref(), Some("Step 2/3 : RUN make"));
        assert_eq!(build_line("COMMIT a"), None);
    }
}
