//! Connections to a daemon by SSH. Where possible, commands share the login of a control master, which forwards the
//! daemon's socket. Otherwise a command has its own [tunnel](super::stdio).

use std::sync::Arc;

use tokio::sync::Mutex;

use super::{
    control_master::{Access, ControlMaster},
    file::Context,
    local::Stream,
    ssh::ssh_command,
    stdio::Tunnel,
};
use crate::{
    error::Error,
    notice::{Notice, Notifier},
};

/// A daemon that is reached by SSH.
#[derive(Debug)]
pub struct SshEndpoint {
    /// The name of the context: the user's saved settings for this daemon, as in `docker context`.
    name: String,
    context: Context,
    /// Gets warnings about nodes that do not answer. Without it no user can answer prompts, so no login is tried.
    notifier: Option<Notifier>,
    master: Option<ControlMaster>,
    /// The lock is held while a tunnel is opened, so that concurrent requests wait for the same one.
    tunnel: Mutex<Option<Arc<Tunnel>>>,
}

impl SshEndpoint {
    /// The daemon of a context.
    pub fn new(name: &str, context: Context, notifier: Option<Notifier>) -> Result<Self, Error> {
        let master = ControlMaster::for_context(name, &context, notifier.clone())?;
        Ok(Self { name: name.to_owned(), context, notifier, master, tunnel: Mutex::default() })
    }

    /// Opens a connection to the daemon. Logs in, if no login exists.
    pub(crate) async fn connect(&self) -> Result<Box<dyn Stream>, Error> {
        let known = self.tunnel.lock().await.clone();
        if let Some(tunnel) = &known
            && let Some(stream) = tunnel.connect().await
        {
            return Ok(Box::new(stream));
        }
        let shared_node = match &self.master {
            Some(master) => match master.connect().await? {
                Access::Socket(stream) => return Ok(Box::new(stream)),
                Access::Tunnel(node) => Some(node),
            },
            None => None,
        };
        let mut current = self.tunnel.lock().await;
        let is_new = |tunnel: &Arc<Tunnel>| !known.iter().any(|old| Arc::ptr_eq(old, tunnel));
        let tunnel = match current.clone().filter(is_new) {
            Some(tunnel) => tunnel,
            None => Arc::clone(current.insert(Arc::new(self.open_tunnel(shared_node).await?))),
        };
        drop(current);
        let stream = tunnel.connect().await.ok_or_else(|| Error::Daemon {
            message: format!("the SSH connection for context `{}` keeps closing", self.name),
            hint: format!("check that `{} fizz version` works", self.ssh_command()),
        })?;
        Ok(Box::new(stream))
    }

    /// Opens a tunnel to the first node where a daemon answers. That of the shared login is tried first.
    async fn open_tunnel(&self, shared_node: Option<String>) -> Result<Tunnel, Error> {
        let mut nodes: Vec<&String> = shared_node.iter().collect();
        if self.notifier.is_some() {
            nodes.extend(self.nodes().iter().filter(|node| shared_node.as_ref() != Some(node)));
        }
        let mut nodes = nodes.into_iter().peekable();
        while let Some(node) = nodes.next() {
            let master = self.master.as_ref().filter(|_| shared_node.as_ref() == Some(node));
            let control = master.map(ControlMaster::control_path);
            match (Tunnel::open(&self.context, node, control).await, nodes.peek(), &self.notifier) {
                (Err(Error::Daemon { message, .. }), Some(next), Some(notifier)) => {
                    notifier.notify(Notice::Warning(&format!("{message}; trying {next}")));
                }
                (result, ..) => return result,
            }
        }
        Err(Error::Failed(format!("not logged in to `{}`", self.name)))
    }

    /// Records that a request failed, so that the next connection probes the daemon first.
    pub(crate) fn probe_before_next_use(&self) {
        self.master.iter().for_each(ControlMaster::probe_before_next_use);
    }

    /// All nodes of the context.
    pub(crate) fn nodes(&self) -> &[String] {
        &self.context.ssh_nodes
    }

    /// The daemon's socket and its node, for messages. Before a login it names all nodes of the context.
    pub(crate) fn location(&self) -> String {
        let node = self.node().unwrap_or_else(|| self.context.ssh_nodes.join(" or "));
        format!("{} on {node}", self.context.socket())
    }

    /// The `ssh` command line for the daemon's node, to which the user can add a command.
    pub(crate) fn ssh_command(&self) -> String {
        let first = || self.context.ssh_nodes.first().cloned().unwrap_or_default();
        ssh_command(&self.context, &self.node().unwrap_or_else(first))
    }

    /// Ends the shared SSH connection, if there is one.
    pub async fn close(&self, notifier: &Notifier) -> Result<(), Error> {
        match &self.master {
            Some(master) => master.close(notifier).await,
            None => Ok(()),
        }
    }

    /// The node of the last login, if that succeeded.
    fn node(&self) -> Option<String> {
        let tunnel = self.tunnel.try_lock().ok().and_then(|tunnel| tunnel.clone());
        tunnel.map(|tunnel| tunnel.node.clone()).or_else(|| self.master.as_ref()?.node())
    }
}
