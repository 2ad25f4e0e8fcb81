//! Gives a new container its devices, by their names in the Container Device Interface (CDI).
//!
//! The container's label records them. So they stay the same as long as the container exists, across all restarts.

use fizz_model::{
    Device, NVIDIA_GPU,
    spec::{DeviceRequest, DeviceSpec, ResourceLimits},
};
use fizz_node::{Failure, Launch, NodeView};
use fizz_runtime::{ContainerSummary, CreateContainer, labels};
use fizz_scheduler::{DeviceHolder, DeviceHolderRelation, select_devices};
use tokio::sync::OwnedMutexGuard;

use super::{ExecutorState, failure::runtime_failure};

impl ExecutorState {
    /// Resolves the device requests of the container to create (`launch`) to devices of this node. The caller holds the
    /// returned lock until the container exists, so that the next assignment sees which devices are taken.
    pub(super) async fn assign_devices(
        &self,
        launch: &Launch,
        request: &mut CreateContainer,
    ) -> Result<Option<OwnedMutexGuard<()>>, Failure> {
        let runtime = &self.runtime;
        let resources = &mut request.spec.resources;
        if resources.device_requests.is_empty() && resources.cdi_names().next().is_none() {
            return Ok(None);
        }
        let guard = self.resource_locks.lock("devices".to_owned()).await;
        let (node, info, containers) = tokio::try_join!(
            self.inspector.devices(),
            runtime.info(),
            runtime.container_summaries()
        )
        .map_err(runtime_failure)?;
        let view = self.node.views.borrow().clone();
        let holders =
            containers.iter().filter_map(|container| device_holder(container, launch, &view));
        let names = assign(resources, &node.devices, holders.collect(), info.name == "docker");
        if !names.is_empty() {
            request.spec.labels.insert(labels::DEVICES.to_owned(), names.join(","));
        }
        Ok(Some(guard))
    }
}

fn device_holder(
    container: &ContainerSummary,
    launch: &Launch,
    view: &NodeView,
) -> Option<DeviceHolder> {
    let devices = container.labels.get(labels::DEVICES)?.split(',').map(str::to_owned).collect();
    let record = view.state.container(container.labels.get(labels::CONTAINER)?.parse().ok()?)?;
    let is_replica =
        record.service == launch.service && record.one_off.is_none() && !launch.one_off;
    let relation = match (is_replica, record.slot == launch.slot) {
        (true, true) => DeviceHolderRelation::Predecessor,
        (true, false) => DeviceHolderRelation::Sibling,
        (false, _) => DeviceHolderRelation::Unrelated,
    };
    let is_active = !record.state.has_ended() && !record.is_terminating();
    Some(DeviceHolder { relation, is_active, devices })
}

/// Rewrites requests into the form that the runtime takes, and returns the qualified names of the devices. A request
/// that no device satisfies stays unchanged: the runtime either satisfies it or reports why it cannot.
fn assign(
    resources: &mut ResourceLimits,
    devices: &[Device],
    mut holders: Vec<DeviceHolder>,
    is_docker: bool,
) -> Vec<String> {
    let named = resources.cdi_requests().flat_map(|request| request.matching(devices));
    let mut names: Vec<String> = named.map(Device::qualified_name).collect();
    for request in std::mem::take(&mut resources.device_requests) {
        // Two requests of one container get different devices, too.
        holders.push(DeviceHolder {
            relation: DeviceHolderRelation::Sibling,
            is_active: true,
            devices: names.clone(),
        });
        let selected = select_devices(&request, devices, &holders).unwrap_or_default();
        names.extend(selected.iter().map(|device| device.qualified_name()));
        match selected.first() {
            Some(first) if is_docker && has_docker_driver(&request, first) => {
                resources.device_requests.push(with_ids(request, &selected));
            }
            // The Container Device Interface (CDI) has no options.
            Some(_) if request.options.is_empty() => {
                resources.devices.extend(selected.iter().map(|device| DeviceSpec {
                    source: device.qualified_name(),
                    target: String::new(),
                    permissions: String::new(),
                }));
            }
            Some(_) | None => resources.device_requests.push(request),
        }
    }
    names
}

/// Whether Docker serves a request by a driver of its own, which needs no CDI.
fn has_docker_driver(request: &DeviceRequest, device: &Device) -> bool {
    match request.driver.as_deref() {
        None | Some("" | "nvidia") => device.kind == NVIDIA_GPU,
        Some(driver) => driver == "amd",
    }
}

/// Replaces a request's count by the ids of the selected devices. UUIDs are preferred, as a reboot may change indexes.
fn with_ids(request: DeviceRequest, selected: &[&Device]) -> DeviceRequest {
    if request.number_to_choose().is_none() {
        return request;
    }
    let device_ids = selected.iter().map(|device| uuid_or_name(device).to_owned()).collect();
    DeviceRequest { count: None, device_ids, ..request }
}

fn uuid_or_name(device: &Device) -> &str {
    // `MIG-` begins the UUID of a partition of an NVIDIA GPU.
    let uuid =
        device.aliases.iter().find(|alias| alias.starts_with("GPU-") || alias.starts_with("MIG-"));
    uuid.unwrap_or(&device.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The requests and the CDI names that a runtime gets on a node with two devices of a kind.
    fn assigned(kind: &str, counts: &[i64], is_docker: bool) -> (Vec<String>, Vec<String>) {
        let device = |name: &str| Device {
            kind: kind.into(),
            name: name.into(),
            aliases: vec![format!("GPU-{name}")],
        };
        let request = |count: &i64| DeviceRequest {
            driver: None,
            count: Some(*count),
            device_ids: vec![],
            capabilities: vec!["gpu".into()],
            options: [].into(),
        };
        let device_requests = counts.iter().map(request).collect();
        let mut resources = ResourceLimits { device_requests, ..ResourceLimits::default() };
        assign(&mut resources, &[device("0"), device("1")], vec![], is_docker);
        let text = |request: &DeviceRequest| {
            request.count.map_or_else(|| request.device_ids.join(","), |count| count.to_string())
        };
        let requests = resources.device_requests.iter().map(text).collect();
        (requests, resources.cdi_names().map(str::to_owned).collect())
    }

    #[test]
    fn docker_gets_nvidias_gpus_by_its_driver_and_other_devices_by_cdi() {
        assert_eq!(assigned(NVIDIA_GPU, &[1, 1], true).0, ["GPU-0", "GPU-1"]);
        assert_eq!(assigned(NVIDIA_GPU, &[-1, 3], true).0, ["-1", "3"]);
        assert_eq!(assigned("a.com/gpu", &[1], true), (vec![], vec!["a.com/gpu=0".to_owned()]));
        assert_eq!(assigned(NVIDIA_GPU, &[-1], false).1, ["nvidia.com/gpu=0", "nvidia.com/gpu=1"]);
    }
}
