//! Turns the daemon's events into the rows of a progress display: one for each image, network, volume and container.

use std::collections::BTreeMap;

use fizz_wire::{
    Container, ContainerState, Event, EventKind, LayerState, Operation, OperationKind, Progress,
    ResourceKind, Service,
};

use super::progress;
use crate::{
    containers::operation,
    output::{
        format::decimal_bytes,
        progress_row::{Row, Severity},
    },
};

/// The rows of a progress display, and their last known state.
#[derive(Debug, Default)]
pub(crate) struct ProgressTracker {
    rows: BTreeMap<String, Row>,
}

impl ProgressTracker {
    /// Records a container that existed before the command, so that it gets a row only when it changes.
    pub(crate) fn add_existing_container(&mut self, container: &Container) {
        drop(self.update_container(container));
    }

    /// Records a container. Returns its row if it has changed.
    pub(crate) fn update_container(&mut self, container: &Container) -> Option<Row> {
        if container.one_off {
            return None;
        }
        let (status, severity) = match operation::from_container(container) {
            Some(operation) => operation_status(&operation),
            None => {
                let reason = container.reason.as_deref();
                state_status(&container.state, reason, container.exit_code)
            }
        };
        self.store_row(
            &container.id,
            Row { kind: "Container", name: container.name.clone(), status, severity },
        )
    }

    /// Records a service. Returns its row if it has changed. A service
    /// gets its first row only once its rollout is worth showing.
    pub(crate) fn update_service(&mut self, service: &Service) -> Option<Row> {
        let key = format!("service {}", service.name);
        if !self.rows.contains_key(&key) && !progress::has_rollout_row(service) {
            return None;
        }
        let (status, severity) = progress::status(service);
        self.store_row(&key, Row { kind: "Service", name: service.name.clone(), status, severity })
    }

    /// Applies an event. Returns the row that it changes.
    pub(crate) fn apply_event(&mut self, event: &Event) -> Option<Row> {
        match event.kind {
            // `ContainerDoing`: a node has begun an operation on the container, such as a stop.
            EventKind::ContainerState | EventKind::ContainerDoing => self.container(event),
            EventKind::ContainerRemoved => {
                let key = event.container.clone().or_else(|| event.name.clone())?;
                let name =
                    event.name.clone().or_else(|| Some(self.rows.get(&key)?.name.clone()))?;
                let row = Row {
                    kind: "Container",
                    name,
                    status: "Removed".into(),
                    severity: Severity::Done,
                };
                self.store_row(&key, row)
            }
            EventKind::ResourceRemoved => self.update_resource(event, "Removed", Severity::Done),
            EventKind::ResourceFailed => {
                let reason = event.reason.as_deref().unwrap_or("see the daemon's log");
                self.update_resource(event, &format!("Failed: {reason}"), Severity::Failed)
            }
            EventKind::ImageProgress => {
                let name = event.name.clone()?;
                let (status, severity) = match event.progress.as_ref()? {
                    Progress { error: Some(error), .. } => (error.detail.clone(), Severity::Failed),
                    Progress { image: Some(_), .. } => ("Pulled".into(), Severity::Done),
                    _ => ("Pulling".into(), Severity::Working),
                };
                self.store_row(
                    &format!("image {name}"),
                    Row { kind: "Image", name, status, severity },
                )
            }
            EventKind::DeploymentChanged
            | EventKind::DeploymentRemoving
            | EventKind::DeploymentRemoved
            | EventKind::ServiceChanged
            | EventKind::ServiceRollout
            | EventKind::ServiceRemoved
            | EventKind::ContainerHealth
            | EventKind::ContainerOom
            | EventKind::IngressState
            | EventKind::HttpListener
            | EventKind::CertificateState
            | EventKind::VolumeState
            | EventKind::NodeState
            | EventKind::NodeChanged
            | EventKind::NodeQuorum
            | EventKind::NodeStarted
            | EventKind::FederationLink
            | EventKind::FederationImport
            | EventKind::AlertState
            | EventKind::NodeSetBack
            | EventKind::NodeDuplicate
            | EventKind::ClusterKey
            | EventKind::RuntimeState
            | EventKind::VolumeBackup
            | EventKind::VolumeRestore
            | EventKind::Gap
            | EventKind::Other(_) => None,
        }
    }

    /// Applies an event about a container.
    fn container(&mut self, event: &Event) -> Option<Row> {
        let key = event.container.clone()?;
        let known_row = self.rows.get(&key);
        let name = event.name.clone().or_else(|| known_row.map(|row| row.name.clone()))?;
        let (status, severity) = match (operation::from_event(event), event.container_state()) {
            (Some(operation), _) => operation_status(&operation),
            (None, Some(state)) => state_status(&state, event.reason.as_deref(), event.exit_code),
            // The end of an operation has no row, as the new state has its own event.
            (None, None) => return None,
        };
        self.store_row(&key, Row { kind: "Container", name, status, severity })
    }

    /// Applies an event about a network, a volume or a whole project.
    fn update_resource(&mut self, event: &Event, status: &str, severity: Severity) -> Option<Row> {
        let (kind, name) = match (event.resource(), &event.name, &event.project) {
            (Some(ResourceKind::Network), Some(name), _) => ("Network", name),
            (Some(ResourceKind::Volume), Some(name), _) => ("Volume", name),
            (Some(ResourceKind::Image), Some(name), _) => ("Image", name),
            (_, Some(name), _) => ("Resource", name),
            (_, None, project) => ("Project", project.as_ref()?),
        };
        self.store_row(
            &format!("{kind} {name}"),
            Row { kind, name: name.clone(), status: status.into(), severity },
        )
    }

    /// Stores a row. Returns it if it has changed.
    fn store_row(&mut self, key: &str, row: Row) -> Option<Row> {
        let old = self.rows.insert(key.to_owned(), row.clone());
        (old.as_ref() != Some(&row)).then_some(row)
    }
}

/// The status and the severity of a row for an operation on a container.
fn operation_status(operation: &Operation) -> (String, Severity) {
    let is_restart = operation.kind == OperationKind::Restarting;
    let severity = if is_restart { Severity::Warning } else { Severity::Working };
    (capitalize(&operation::text(operation)), severity)
}

/// The status and the severity of a row for a container's state.
fn state_status(
    state: &ContainerState,
    reason: Option<&str>,
    exit_code: Option<i64>,
) -> (String, Severity) {
    let reason_suffix = reason.map(|text| format!(": {text}")).unwrap_or_default();
    match state {
        ContainerState::Pending => (format!("Pending{reason_suffix}"), Severity::Working),
        ContainerState::Running => ("Started".into(), Severity::Done),
        ContainerState::Healthy => ("Healthy".into(), Severity::Done),
        ContainerState::Unhealthy => (format!("Unhealthy{reason_suffix}"), Severity::Warning),
        ContainerState::Stopped => match exit_code {
            Some(code @ 1..) => (format!("Exited ({code})"), Severity::Warning),
            Some(code) => (format!("Exited ({code})"), Severity::Done),
            None => ("Stopped".into(), Severity::Done),
        },
        ContainerState::Failed => {
            let code = exit_code.map(|code| format!(" ({code})")).unwrap_or_default();
            (format!("Failed{code}{reason_suffix}"), Severity::Failed)
        }
        ContainerState::Other(state) => (capitalize(state), Severity::Working),
    }
}

fn capitalize(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map(|first| first.to_uppercase().chain(chars).collect()).unwrap_or_default()
}

/// The progress of a pull or a push, over all layers.
#[derive(Debug)]
pub(crate) struct ImageTransferTracker {
    /// The operation: `Pulling` or `Pushing`.
    operation: &'static str,
    layers: BTreeMap<String, Layer>,
}

/// The progress of one image layer, in bytes.
#[derive(Debug, Default)]
struct Layer {
    current: u64,
    total: u64,
    done: bool,
}

/// The characters of a layer's bar, from empty to done.
const BARS: [char; 9] = [' ', '⡀', '⣀', '⣄', '⣤', '⣦', '⣶', '⣷', '⣿'];

impl ImageTransferTracker {
    #[must_use]
    pub(crate) fn new(operation: &'static str) -> Self {
        Self { operation, layers: BTreeMap::new() }
    }

    /// Applies a progress report. Returns the status of the row: a bar for each layer, then the bytes.
    pub(crate) fn update(&mut self, progress: &Progress) -> String {
        if let Some(id) = &progress.layer {
            let layer = self.layers.entry(id.clone()).or_default();
            // Daemons of earlier versions send only the text of the container runtime.
            let state = progress.layer_state.clone();
            match state.unwrap_or_else(|| LayerState::of_status(&progress.status)) {
                LayerState::Transferring => {
                    layer.current = progress.current_bytes.unwrap_or(layer.current);
                    layer.total = progress.total_bytes.unwrap_or(layer.total);
                }
                LayerState::Done => (layer.current, layer.done) = (layer.total, true),
                LayerState::Working | LayerState::Other(_) => {}
            }
        }
        let bar: String = self.layers.values().map(Layer::bar).collect();
        let current: u64 = self.layers.values().map(|layer| layer.current).sum();
        let total: u64 = self.layers.values().map(|layer| layer.total).sum();
        match (bar.is_empty(), total) {
            (true, _) => self.operation.into(),
            (false, 0) => format!("[{bar}] {}", self.operation),
            (false, _) => {
                let current = decimal_bytes(current);
                let total = decimal_bytes(total);
                format!("[{bar}] {current} / {total} {}", self.operation)
            }
        }
    }
}

impl Layer {
    /// The character that shows the layer's progress.
    fn bar(&self) -> char {
        let full = BARS.len() - 1;
        let eighths = self.current.saturating_mul(full as u64).checked_div(self.total).unwrap_or(0);
        let height =
            if self.done { full } else { usize::try_from(eighths).unwrap_or(full).min(full) };
        BARS.get(height).copied().unwrap_or(' ')
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn event(value: serde_json::Value) -> Event {
        let mut all = json!({"id": 1, "at_ms": 0});
        all.as_object_mut().unwrap().extend(value.as_object().unwrap().clone());
        serde_json::from_value(all).unwrap()
    }

    fn state(state: &str) -> Event {
        event(
            json!({"kind": "container.state", "container": "c", "name": "shop-web-1", "state": state}),
        )
    }

    #[test]
    fn each_change_of_a_container_has_one_row() {
        let mut tracker = ProgressTracker::default();
        let mut lines = Vec::new();
        let doing = |operation: &str| {
            event(
                json!({"kind": "container.doing", "container": "c", "name": "shop-web-1", "state": operation}),
            )
        };
        for event in [
            state("pending"),
            doing("pulling"),
            doing("pulling"),
            doing("starting"),
            state("running"),
            doing(""),
            state("running"),
            state("healthy"),
        ] {
            lines.extend(tracker.apply_event(&event).map(|row| row.text()));
        }
        assert_eq!(
            lines,
            [
                " Container shop-web-1  Pending",
                " Container shop-web-1  Pulling",
                " Container shop-web-1  Starting",
                " Container shop-web-1  Started",
                " Container shop-web-1  Healthy",
            ]
        );
    }

    #[test]
    fn a_failed_container_has_its_exit_code_and_reason() {
        let mut tracker = ProgressTracker::default();
        let failed = event(json!({"kind": "container.state", "container": "c", "name": "a",
            "state": "failed", "exit_code": 3, "reason": "it crashed 5 times"}));
        let row = tracker.apply_event(&failed).unwrap();
        assert_eq!(
            (row.text(), row.severity),
            (" Container a  Failed (3): it crashed 5 times".into(), Severity::Failed)
        );
        let removed = event(json!({"kind": "container.removed", "container": "c"}));
        assert_eq!(tracker.apply_event(&removed).unwrap().text(), " Container a  Removed");
    }

    #[test]
    fn resources_have_their_kind_and_other_events_no_row() {
        let mut tracker = ProgressTracker::default();
        let gone =
            event(json!({"kind": "resource.removed", "name": "shop_default", "state": "network"}));
        assert_eq!(tracker.apply_event(&gone).unwrap().text(), " Network shop_default  Removed");
        assert_eq!(tracker.apply_event(&event(json!({"kind": "node.state", "name": "n"}))), None);
    }

    fn report(layer: &str, state: LayerState, current: u64, total: u64) -> Progress {
        Progress {
            layer: Some(layer.into()),
            layer_state: Some(state),
            current_bytes: Some(current),
            total_bytes: Some(total),
            ..Progress::default()
        }
    }

    #[test]
    fn a_pull_shows_each_layer_and_the_bytes_of_all() {
        let mut tracker = ImageTransferTracker::new("Pulling");
        assert_eq!(tracker.update(&Progress::default()), "Pulling");
        tracker.update(&report("a", LayerState::Transferring, 500, 1000));
        tracker.update(&report("b", LayerState::Transferring, 0, 3000));
        assert_eq!(
            tracker.update(&report("b", LayerState::Transferring, 3000, 3000)),
            "[⣤⣿] 3.50kB / 4kB Pulling"
        );
        assert_eq!(tracker.update(&report("a", LayerState::Done, 0, 0)), "[⣿⣿] 4kB / 4kB Pulling");
        assert_eq!(
            tracker.update(&report("a", LayerState::Working, 10, 900)),
            "[⣿⣿] 4kB / 4kB Pulling"
        );
    }
}
