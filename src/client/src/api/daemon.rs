//! The daemon that a client sends its requests to: on this machine by a Unix socket, or on another by SSH or TLS.

use std::{fmt, path::PathBuf, sync::Arc};

use fizz_wire::{Problem, ProblemKind};
use futures_util::future::BoxFuture;
use hyper::HeaderMap;

use crate::{
    context::{
        choice::{DaemonChoice, tls_nodes},
        cluster_check::ClusterCheck,
        file::{DEFAULT_CONTEXT, DEFAULT_SOCKET},
        forward::SshEndpoint,
        local::{Stream, connect_socket},
        store::ContextStore,
        tls::TlsEndpoint,
    },
    error::Error,
    notice::Notifier,
};

/// The daemon of a client, and how to reach it.
#[derive(Clone, Debug)]
pub(crate) enum Daemon {
    /// On this machine, by the Unix socket at this path.
    Local(PathBuf),
    /// On another machine, by SSH.
    Ssh(Arc<SshEndpoint>),
    /// On another machine, by TLS with an access token.
    Tls(Arc<TlsEndpoint>),
    /// The selection of a daemon failed, for this reason. Many commands need no daemon, so only a connection reports
    /// it.
    Unknown(String),
}

impl Daemon {
    /// The selected daemon. Without a `notifier`, SSH never logs in, as it may prompt for a password.
    pub(super) fn from_choice(
        choice: &DaemonChoice,
        notifier: Option<Notifier>,
    ) -> Result<Self, Error> {
        if let DaemonChoice::Host(host) = choice {
            return Self::from_host(host, notifier);
        }
        let contexts = ContextStore::for_user().read()?;
        let name = choice.context_name(contexts.current());
        if name == DEFAULT_CONTEXT {
            return Ok(Self::Local(DEFAULT_SOCKET.into()));
        }
        let context = contexts.find(name).map_err(Error::Usage)?;
        if !context.ssh_nodes.is_empty() {
            return Ok(Self::Ssh(Arc::new(SshEndpoint::new(name, context, notifier)?)));
        }
        if !context.tls_nodes.is_empty() {
            let endpoint = TlsEndpoint::new(&context.tls_nodes, context.token_file, notifier)?;
            return Ok(Self::Tls(Arc::new(endpoint.for_context(name))));
        }
        context.socket.map(|socket| Self::Local(socket.into())).ok_or_else(|| {
            Error::Usage(format!(
                "context `{name}` has no `ssh`, `at` or `socket`; this version of Fizz supports no other way to connect"
            ))
        })
    }

    /// The daemon that a value of `--host` names.
    fn from_host(host: &str, notifier: Option<Notifier>) -> Result<Self, Error> {
        if let Some(nodes) = tls_nodes(host) {
            return Ok(Self::Tls(Arc::new(TlsEndpoint::new(&nodes, None, notifier)?)));
        }
        let path = host.strip_prefix("unix://").unwrap_or(host);
        if let Some(node) = host.strip_prefix("ssh://") {
            return Err(Error::Usage(format!(
                "connecting over SSH requires a context; create one with `fizz context create NAME --ssh ssh://{node}`"
            )));
        }
        if host.contains("://") && !host.starts_with("unix://") || !path.starts_with('/') {
            return Err(Error::Usage(format!(
                "`{host}` is not a valid daemon address; use unix:///absolute/path or https://node"
            )));
        }
        Ok(Self::Local(path.into()))
    }

    /// Opens a connection to the daemon.
    #[inline(never)]
    pub(super) fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Stream>, Error>> {
        Box::pin(async move {
            Ok(match self {
                Self::Local(socket) => connect_socket(socket).await?,
                Self::Ssh(endpoint) => endpoint.connect().await?,
                Self::Tls(endpoint) => match endpoint.connect().await {
                    Err(Error::Refused(problem)) => {
                        return Err(Error::Refused(Box::new(self.adapt_hint(*problem))));
                    }
                    result => Box::new(result?),
                },
                Self::Unknown(reason) => return Err(Error::Usage(reason.clone())),
            })
        })
    }

    /// Adds the headers that authorize a request. The sockets and SSH need none.
    pub(super) fn authorize(&self, headers: &mut HeaderMap) {
        match self {
            Self::Tls(endpoint) => endpoint.authorize(headers),
            Self::Local(_) | Self::Ssh(_) | Self::Unknown(_) => {}
        }
    }

    /// The number of other nodes that can answer the same request.
    pub(super) fn other_node_count(&self) -> usize {
        match self {
            Self::Tls(endpoint) => endpoint.nodes().len().saturating_sub(1),
            Self::Local(_) | Self::Ssh(_) | Self::Unknown(_) => 0,
        }
    }

    /// Sends the next requests to another node, if there is one. `reason` is for the warning.
    pub(super) fn switch_node(&self, reason: &str) {
        match self {
            Self::Tls(endpoint) => endpoint.switch_node(reason),
            Self::Local(_) | Self::Ssh(_) | Self::Unknown(_) => {}
        }
    }

    /// Replaces the hint in an error response where the remedy differs for a client on another machine.
    pub(super) fn adapt_hint(&self, mut problem: Problem) -> Problem {
        match self {
            Self::Tls(endpoint) if problem.kind == ProblemKind::Unauthenticated => {
                let file = endpoint.token_file().display();
                problem.hint = format!(
                    "create a new token on a node with `fizz access create`, and save it to {file}"
                );
                problem
            }
            Self::Tls(_) | Self::Local(_) | Self::Ssh(_) | Self::Unknown(_) => problem,
        }
    }

    /// Records that a request failed, so that the next connection first checks that the daemon answers.
    pub(super) fn probe_before_next_use(&self) {
        if let Some(check) = self.cluster_check() {
            check.expire();
        }
    }

    /// The check of the node's cluster, if the daemon is that of a context with nodes.
    pub(super) fn cluster_check(&self) -> Option<&ClusterCheck> {
        match self {
            Self::Ssh(endpoint) => Some(&endpoint.check),
            Self::Tls(endpoint) => endpoint.check.as_ref(),
            Self::Local(_) | Self::Unknown(_) => None,
        }
    }

    /// All nodes that may answer, and the options of `fizz context create` for a context with only the first of them.
    pub(super) fn nodes_and_context_options(&self) -> (Vec<String>, String) {
        let first = |nodes: &[String]| nodes.first().cloned().unwrap_or_default();
        match self {
            Self::Ssh(endpoint) => {
                (endpoint.nodes().to_vec(), format!("--ssh {}", first(endpoint.nodes())))
            }
            Self::Tls(endpoint) => {
                let nodes = endpoint.nodes();
                let options = format!("--at {} --token-file FILE", first(&nodes));
                (nodes, options)
            }
            Self::Local(_) | Self::Unknown(_) => (Vec::new(), String::new()),
        }
    }

    /// A description of the address where the daemon listens, for a message that another program answers there.
    pub(super) fn expected_address(&self) -> String {
        match self {
            Self::Tls(_) => "the port of the node's `api.listen`".to_owned(),
            Self::Local(_) | Self::Ssh(_) | Self::Unknown(_) => {
                format!("Fizz's socket (by default unix://{DEFAULT_SOCKET})")
            }
        }
    }

    /// The command line that runs `command` on the daemon's host.
    pub(super) fn command_on_daemon_host(&self, command: &str) -> String {
        match self {
            Self::Ssh(endpoint) => format!("{} {command}", endpoint.ssh_command()),
            Self::Tls(endpoint) => format!("ssh {} {command}", endpoint.host()),
            Self::Local(_) | Self::Unknown(_) => command.to_owned(),
        }
    }
}

impl fmt::Display for Daemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(socket) => write!(f, "{}", socket.display()),
            Self::Ssh(endpoint) => f.write_str(&endpoint.location()),
            Self::Tls(endpoint) => f.write_str(&endpoint.address()),
            Self::Unknown(reason) => f.write_str(reason),
        }
    }
}
