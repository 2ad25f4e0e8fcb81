//! External uses: the container names and host ports that services need and that programs other than Fizz use on this
//! machine. Each is an [`TakenPortOrName`], which keeps the scheduler from placing such a service here.

use std::{collections::BTreeSet, net::IpAddr};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{
    ContainerState, NodeId, ServiceKey,
    spec::{ContainerSpec, ProjectSpec, Protocol},
};
use fizz_node::NodeView;
use fizz_runtime::{ContainerSummary, Runtime, RuntimeError};
use fizz_scheduler::{HostPort, TakenPortOrName};

use crate::{host::port_holders, tasks};

/// Finds the uses by the runtime's containers that are not this node's.
pub(crate) async fn of_containers(
    runtime: &dyn Runtime,
    node: NodeId,
) -> Result<BTreeSet<TakenPortOrName>, RuntimeError> {
    let containers = runtime.container_summaries().await?;
    let others = containers.iter().filter(|container| container.node != Some(node));
    Ok(others.flat_map(container_uses).collect())
}

/// Finds the uses by programs that listen on ports of deployed and `planned` services.
pub(crate) async fn of_programs(
    view: &NodeView,
    planned: Option<&ProjectSpec>,
) -> Vec<TakenPortOrName> {
    let required_ports = required_ports(view, planned);
    if required_ports.is_empty() {
        return vec![];
    }
    tasks::blocking(move || taken_by_programs(required_ports)).await.unwrap_or_default()
}

/// The ports that other programs on this machine have. Blocks.
fn taken_by_programs(ports: BTreeSet<HostPort>) -> Vec<TakenPortOrName> {
    let listeners = port_holders::Listeners::read();
    let taken = ports.into_iter().filter_map(|port| {
        Some(TakenPortOrName::Port { port, owner: listeners.external_program(&port)? })
    });
    taken.collect()
}

fn container_uses(container: &ContainerSummary) -> impl Iterator<Item = TakenPortOrName> {
    let name = container.name.parse().ok().map(TakenPortOrName::Name);
    let ports = container.ports.iter().filter_map(|observed| {
        let protocol = Protocol::ALL.into_iter().find(|known| known.name() == observed.protocol)?;
        let address: Option<IpAddr> = observed.host_ip.parse().ok();
        let address = address.filter(|address| !address.is_unspecified());
        let port = HostPort { address, port: observed.published, protocol };
        Some(TakenPortOrName::Port { port, owner: format!("container {}", container.name) })
    });
    name.into_iter().chain(ports)
}

/// The host ports that must be free for services. Excludes the ports of services with a running or restarting container
/// on this node, as their own processes may listen on them.
fn required_ports(view: &NodeView, planned: Option<&ProjectSpec>) -> BTreeSet<HostPort> {
    let local_services = view.state.containers_on(view.me).filter(|it| may_listen(it));
    let local_services: BTreeSet<&ServiceKey> =
        local_services.map(|container| &container.service).collect();
    let mut local_service_ports = BTreeSet::new();
    let mut required_ports = BTreeSet::new();
    for (name, project) in &view.projects {
        let uses_mesh = view.state.uses_overlay(name);
        for (service, spec) in &project.services {
            let key = ServiceKey { project: name.clone(), service: service.clone() };
            let ports = if local_services.contains(&key) {
                &mut local_service_ports
            } else {
                &mut required_ports
            };
            ports.extend(host_ports(&spec.container, uses_mesh));
        }
    }
    let planned = planned.into_iter().flat_map(|project| project.services.values());
    required_ports.extend(planned.flat_map(|service| host_ports(&service.container, false)));
    required_ports.retain(|port| !local_service_ports.contains(port));
    required_ports
}

fn may_listen(container: &ContainerRecord) -> bool {
    let restarts = container.state == ContainerState::Pending && container.has_run();
    container.state.is_up() || restarts
}

fn host_ports(container: &ContainerSpec, uses_mesh: bool) -> impl Iterator<Item = HostPort> {
    let ports = container.host_ports(uses_mesh);
    ports.map(|(spec, port)| HostPort { address: spec.host_ip, port, protocol: spec.protocol })
}
