//! Connections to a daemon by SSH. Where possible, commands share the login of a control master, which forwards the
//! daemon's socket. Otherwise a command has its own [tunnel](super::stdio).

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::Mutex;

use super::{
    cluster::ContextCluster,
    cluster_check::ClusterCheck,
    control_master::{Access, ControlMaster},
    file::Context,
    local::Stream,
    ssh::ssh_command,
    stdio::Tunnel,
    store::ContextStore,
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
    pub(crate) check: ClusterCheck,
    /// The lock is held while a tunnel is opened, so that concurrent requests wait for the same one.
    tunnel: Mutex<Option<Arc<Tunnel>>>,
}

impl SshEndpoint {
    /// The daemon of a context.
    pub fn new(name: &str, context: Context, notifier: Option<Notifier>) -> Result<Self, Error> {
        let master = ControlMaster::for_context(name, &context, notifier.clone())?;
        let nodes = context.ssh_nodes.clone();
        let check = ClusterCheck::new(name, nodes, ContextStore::for_user(), notifier.clone());
        Ok(Self {
            name: name.to_owned(),
            context,
            notifier,
            master,
            check,
            tunnel: Mutex::default(),
        })
    }

    /// Opens a connection to the daemon. Logs in, if no login exists.
    pub(crate) async fn connect(&self) -> Result<Box<dyn Stream>, Error> {
        self.connect_to_any_node().await.map_err(|error| self.suggest_other_nodes(error))
    }

    /// Extends the hint for a context that knows only one node of its cluster.
    fn suggest_other_nodes(&self, mut error: Error) -> Error {
        let name = &self.name;
        if let (Error::Daemon { hint, .. }, [_]) = (&mut error, self.nodes())
            && matches!(ContextStore::for_user().cluster(name), Ok(ContextCluster::Id(_)))
        {
            hint.push_str(&format!(
                "; to use other nodes of the cluster, run `fizz context update {name} --ssh USER@HOST,...`"
            ));
        }
        error
    }

    async fn connect_to_any_node(&self) -> Result<Box<dyn Stream>, Error> {
        let known = self.tunnel.lock().await.clone();
        if let Some(tunnel) = &known
            && tunnel.verify(&self.check).await.is_ok()
            && let Some(stream) = tunnel.connect().await
        {
            return Ok(Box::new(stream));
        }
        let shared_node = match &self.master {
            Some(master) => match master.connect(&self.check).await? {
                Access::Socket(stream) => return Ok(Box::new(stream)),
                Access::Tunnel(node) => Some(node),
            },
            None => None,
        };
        let mut current = self.tunnel.lock().await;
        let new_tunnel =
            current.clone().filter(|tunnel| !known.iter().any(|old| Arc::ptr_eq(old, tunnel)));
        let tunnel = match new_tunnel {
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

    /// Opens a tunnel to the first node where a daemon of the context's cluster answers. That of the shared login is
    /// tried first.
    async fn open_tunnel(&self, shared_node: Option<String>) -> Result<Tunnel, Error> {
        let mut nodes: Vec<&String> = shared_node.iter().collect();
        if self.notifier.is_some() {
            nodes.extend(self.nodes().iter().filter(|node| shared_node.as_ref() != Some(node)));
        }
        let mut nodes = nodes.into_iter().peekable();
        while let Some(node) = nodes.next() {
            let is_shared = shared_node.as_ref() == Some(node);
            let master = if is_shared { self.master.as_ref() } else { None };
            match (self.open_tunnel_to(node, master).await, nodes.peek(), &self.notifier) {
                (Err(Error::Daemon { message, .. }), Some(next), Some(notifier)) => {
                    notifier.notify(Notice::Warning(&format!("{message}; trying {next}")));
                }
                (result, ..) => return result,
            }
        }
        Err(Error::Failed(format!("not logged in to `{}`", self.name)))
    }

    async fn open_tunnel_to(
        &self,
        node: &str,
        master: Option<&ControlMaster>,
    ) -> Result<Tunnel, Error> {
        let control = master.map(ControlMaster::control_path);
        let tunnel = Tunnel::open(&self.context, node, control).await?;
        let Err(rejection) = tunnel.verify(&self.check).await else { return Ok(tunnel) };
        // The next command shares a login to another node.
        if let Some((master, notifier)) = master.zip(self.notifier.as_ref()) {
            master.close(notifier).await?;
        }
        Err(rejection.into_error(node))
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
        let node = self.node().or_else(|| self.context.ssh_nodes.first().cloned());
        ssh_command(&self.context, &node.unwrap_or_default())
    }

    /// Ends the shared SSH connection, if there is one.
    pub async fn close(&self, notifier: &Notifier) -> Result<(), Error> {
        self.close_boxed(notifier).await
    }

    #[inline(never)]
    fn close_boxed<'a>(&'a self, notifier: &'a Notifier) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            match &self.master {
                Some(master) => master.close(notifier).await,
                None => Ok(()),
            }
        })
    }

    /// The node of the last login, if that succeeded.
    fn node(&self) -> Option<String> {
        let tunnel = self.tunnel.try_lock().ok().and_then(|tunnel| tunnel.clone());
        tunnel.map(|tunnel| tunnel.node.clone()).or_else(|| self.master.as_ref()?.node())
    }
}
