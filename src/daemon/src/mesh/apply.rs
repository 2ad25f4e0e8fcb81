//! Applies a view to this node's network. If only containers have changed that no rule of this node names, that is a change
//! of some elements in the firewall's sets and of some names in DNS.

use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

use fizz_cluster::topology::{Isolation, Mesh, TopologyInputs};
use fizz_io::lock;
use fizz_network::{changes::InterfaceCache, firewall::Table};
use fizz_node::NodeView;
use tokio::time::Instant;
use tracing::error;

use super::{
    MeshController, MeshError,
    dns::DnsService,
    firewall::{self, FirewallTables},
    ingress,
};

/// The configuration that was applied last.
#[derive(Default)]
pub(super) struct AppliedState {
    /// What it was derived from. `None`: all of it must be derived again.
    pub(super) inputs: Option<AppliedInputs>,
    pub(super) mesh: Option<Mesh>,
    pub(super) firewall: FirewallTables,
    interfaces: InterfaceCache,
    last_error: Option<String>,
    /// When to check the underlay next. `None`: at once.
    pub(super) next_underlay_check: Option<Instant>,
}

pub(super) struct AppliedInputs {
    pub(super) view: Arc<NodeView>,
    topology: Arc<TopologyInputs>,
    /// The firewall's table for the local view of the topology.
    table: Table,
}

impl AppliedState {
    /// After an error, the configuration is applied again. The error is logged once, and not for each attempt.
    pub(super) fn note_result(&mut self, result: Result<(), MeshError>) {
        let previous = self.last_error.take();
        let Err(error) = result else { return };
        self.inputs = None;
        self.last_error = Some(error.to_string());
        if self.last_error != previous {
            error!(%error, "can't configure the mesh; retrying");
        }
    }

    /// Forgets what the kernel has.
    pub(super) fn for_resync(self) -> Self {
        let Self { last_error, next_underlay_check, .. } = self;
        Self { last_error, next_underlay_check, ..Self::default() }
    }
}

impl MeshController {
    /// Applies the desired network configuration.
    pub(super) async fn apply(
        &self,
        view: &Arc<NodeView>,
        applied: &mut AppliedState,
        dns: &mut DnsService,
    ) -> Result<(), MeshError> {
        let inner = &*self.0;
        let topology = Arc::new(view.topology_inputs(inner.plan));
        let last =
            applied.inputs.take().filter(|last| topology.has_same_local_view(&last.topology));
        let (table, dns_result) = match last.zip(applied.mesh.as_ref()) {
            Some((AppliedInputs { table, .. }, mesh)) => {
                applied.firewall.apply(&table, view, &topology, &inner.forwarding).await?;
                (table, self.apply_dns(dns, &topology, mesh).await)
            }
            None => self.apply_local_view(view, &topology, applied, dns).await?,
        };
        if let Some(redirects) = applied.firewall.redirects() {
            inner.redirects.send_if_modified(|current| {
                !Arc::ptr_eq(&std::mem::replace(current, Arc::clone(redirects)), redirects)
            });
        }
        // If the DNS server has failed, no client is routed by DNS, so the state counts as applied.
        inner.applied.send_replace(Some(Arc::clone(&view.state)));
        dns_result?;
        // Tables that were removed meanwhile are set again after a delay.
        if applied.firewall.are_set() {
            applied.inputs = Some(AppliedInputs { view: Arc::clone(view), topology, table });
        }
        Ok(())
    }

    /// Applies everything. Returns the firewall's table, and the result for DNS.
    async fn apply_local_view(
        &self,
        view: &NodeView,
        inputs: &Arc<TopologyInputs>,
        applied: &mut AppliedState,
        dns: &mut DnsService,
    ) -> Result<(Table, Result<(), MeshError>), MeshError> {
        let inner = &*self.0;
        let topology = inputs.local_view();
        // The kernel removes the routes to containers together with their gateways' addresses.
        let gateways = applied.mesh.as_ref().map(|mesh| &mesh.gateways);
        let has_new_gateways = gateways != Some(&topology.mesh().gateways);
        if applied.mesh.as_ref() != Some(topology.mesh()) {
            inner.attachments.ensure_gateway(topology.mesh()).await?;
            inner.device.ensure(topology.mesh()).await?;
            applied.mesh = Some(topology.mesh().clone());
            applied.next_underlay_check = None;
        }
        let pools = topology.ingress();
        inner.has_published_ports.send_replace(!pools.is_empty());
        let mut programs = inner.programs.lock().await;
        programs.update_port_conflicts(&inner.daemon_ports, view, &topology, &pools).await;
        let interfaces = applied.interfaces.get().await?;
        let published = programs.firewall_ports(view, &pools);
        let rules = firewall::desired_rules(
            &inner.daemon_ports.members,
            view,
            &topology,
            &pools,
            published,
            &interfaces.links,
            inner.import_ports.borrow().as_ref(),
        );
        let Isolation { local_containers, ipv4_only, .. } = &rules.isolation;
        // Each address with whether its container has IPv6.
        let local_containers: BTreeMap<Ipv4Addr, bool> = local_containers
            .keys()
            .map(|address| (*address, !ipv4_only.contains(address)))
            .collect();
        if has_new_gateways {
            inner.attachments.restore_routes(&topology, &local_containers).await?;
        }
        let (_, deferred) = view.claimed_addresses();
        let table = rules.table(&Vec::from_iter(deferred));
        applied.firewall.apply(&table, view, inputs, &inner.forwarding).await?;
        let udp_backends = ingress::udp_backends(&pools, topology.plan());
        let ingress_result = programs.apply(
            inner.device.mtu(),
            &inner.attachments,
            view,
            &topology,
            pools,
            interfaces,
        );
        if ingress_result.is_ok() {
            programs.set_udp_backends(&inner.host, udp_backends).await;
        }
        drop(programs);
        let dns_result = self.apply_dns(dns, inputs, topology.mesh()).await;
        // Containers may start even if the DNS server has failed.
        inner.attachments.set_configured(local_containers);
        ingress_result?;
        Ok((table, dns_result))
    }

    async fn apply_dns(
        &self,
        dns: &mut DnsService,
        inputs: &Arc<TopologyInputs>,
        mesh: &Mesh,
    ) -> Result<(), MeshError> {
        let result = dns.apply(inputs, mesh).await;
        *lock(&self.0.dns_status) = dns.status();
        Ok(result?)
    }
}
