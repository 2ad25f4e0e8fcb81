//! The ports of Fizz itself. A project that published one would get the requests of the API's clients, of other
//! clusters, or of all HTTP routes.

use std::net::SocketAddr;

use fizz_compose::{
    problem::Problems,
    tree::{Path, Position},
};
use fizz_model::spec::{PortSpec, ProjectSpec, Protocol};
use fizz_scheduler::addresses_overlap;

use crate::backend::DaemonHandle;

/// The default ports for members, the mesh, the API and federation. Other nodes may use them even if this one does not.
const DEFAULT_PORTS: [u16; 4] = [7780, 7781, 7782, 7783];

/// The ports that a confined client must not publish.
#[derive(Debug, Default)]
pub(crate) struct OwnPorts {
    daemon: Vec<u16>,
    proxy: Vec<SocketAddr>,
}

impl OwnPorts {
    pub(crate) fn of(backend: &DaemonHandle) -> Self {
        let daemon = DEFAULT_PORTS.into_iter().chain(backend.host.configured_ports()).collect();
        Self { daemon, proxy: backend.http.addresses() }
    }

    /// Reports each service that publishes one of them.
    pub(crate) fn check(&self, project: &ProjectSpec) -> Problems {
        let mut problems = Problems::default();
        for (name, service) in &project.services {
            for conflict in service.container.ports.iter().filter_map(|port| self.conflict(port)) {
                let path = Path::default().key("services").key(name.as_str()).key("ports");
                let why = format!(
                    "reaches outside the project: {conflict}, or an access token created with `--trusted`"
                );
                problems.error(Position::default(), path, why);
            }
        }
        problems
    }

    fn conflict(&self, port: &PortSpec) -> Option<String> {
        let (first, last) = port.range()?;
        let is_published = |number: &u16| (first..=last).contains(number);
        if let Some(number) = self.daemon.iter().find(|number| is_published(number)) {
            return Some(format!("port {number} belongs to Fizz; use another port"));
        }
        let mut addresses = self.proxy.iter().filter(|address| is_published(&address.port()));
        let address = addresses.find(|address| {
            let own = Some(address.ip()).filter(|ip| !ip.is_unspecified());
            let published = port.host_ip.filter(|ip| !ip.is_unspecified());
            port.protocol == Protocol::Tcp && addresses_overlap(own, published)
        })?;
        let number = address.port();
        Some(format!("port {number} belongs to the HTTP proxy; use a route in `x-fizz.http`"))
    }
}
