//! Sandboxes: network namespaces that outlive a container's processes, as those of Kubernetes pods do.

use std::path::PathBuf;

use fizz_model::{ContainerId, RuntimeId};

/// A request for a network namespace that outlives the container's processes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxRequest {
    /// The container that needs the namespace.
    pub container: ContainerId,
    /// The container's host name.
    pub hostname: String,
    /// The NIS domain.
    pub domain_name: Option<String>,
    /// The addresses of the DNS servers.
    pub dns: Vec<String>,
    /// The DNS search domains.
    pub dns_search: Vec<String>,
    /// The options of resolv.conf(5).
    pub dns_options: Vec<String>,
    /// Further lines for `/etc/hosts`: name and address.
    pub extra_hosts: Vec<(String, String)>,
}

/// How a container gets into a network namespace that the runtime has not configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sandbox {
    /// It starts in a namespace that the caller creates, whose path is in `CreateContainer::network_namespace`.
    CallerProvided,
    /// It joins the network namespace of this pause container.
    PauseContainer(PauseContainer),
}

/// A container that only keeps a network namespace alive, which another container joins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PauseContainer {
    /// Its id in the runtime.
    pub id: RuntimeId,
    /// The path of its network namespace.
    pub namespace: PathBuf,
}
