//! Checks that a node is in the cluster of its context, before any request goes to it. A machine that has left, or was
//! reinstalled, still accepts logins, and would accept deployments, too.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use fizz_io::{http_client, lock};
use fizz_wire::Problem;
use http_body_util::{BodyExt, Limited};
use hyper::{
    HeaderMap, Request, Uri,
    header::{HOST, HeaderValue},
};
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use super::{cluster::ContextCluster, local::Stream, store::ContextStore};
use crate::{
    error::Error,
    notice::{Notice, Notifier},
};

/// How long a check is valid. A command such as `fizz console` may run while its node leaves.
const VALID_FOR: Duration = Duration::from_secs(5);

/// After this time without an answer, the user is told. The check waits on, as the connection to a dead node ends by
/// itself.
const WARNING_DELAY: Duration = Duration::from_secs(10);

const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Why a node can't be used.
#[derive(Debug)]
pub(super) enum Rejection {
    /// No Fizz daemon has answered.
    Silent,
    /// The daemon has refused the request.
    Refused(Box<Problem>),
    /// Any other reason, such as that the node is not in the context's cluster.
    Unusable(Error),
}

impl Rejection {
    /// The error of a node that is skipped. It is an [`Error::Daemon`], unless a file of the context is at fault.
    pub(super) fn into_error(self, node: &str) -> Error {
        match self {
            Self::Silent => Error::Daemon {
                message: format!("no Fizz daemon is responding at {node}"),
                hint: "on that node, check that it is running (`systemctl status fizz`)".to_owned(),
            },
            Self::Refused(problem) => {
                Error::Daemon { message: format!("{node}: {}", problem.detail), hint: problem.hint }
            }
            Self::Unusable(error) => error,
        }
    }
}

/// The fields of [`fizz_wire::Cluster`] that every release has.
#[derive(Debug, Deserialize)]
struct Answer {
    id: Option<String>,
    node: String,
}

/// The checks of one command with one context.
#[derive(Debug)]
pub(crate) struct ClusterCheck {
    context: String,
    nodes: Vec<String>,
    store: ContextStore,
    notifier: Option<Notifier>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    cluster: ContextCluster,
    /// The names that the nodes without a cluster have reported, by their addresses in the context.
    standalone_names: BTreeMap<String, String>,
    /// The node that passed the last check, and when.
    accepted: Option<(String, Instant)>,
    /// Whether the command itself changes the node's cluster, so that any is accepted.
    follows_node: bool,
}

impl ClusterCheck {
    pub(crate) fn new(
        context: &str,
        nodes: Vec<String>,
        store: ContextStore,
        notifier: Option<Notifier>,
    ) -> Self {
        Self { context: context.to_owned(), nodes, store, notifier, state: Mutex::default() }
    }

    /// Whether a node has just passed a check, and no request has failed since.
    pub(super) fn is_valid_for(&self, node: &str) -> bool {
        let state = self.state();
        state.accepted.as_ref().is_some_and(|(it, at)| it == node && at.elapsed() < VALID_FOR)
    }

    /// Records that a request failed, so that the node is checked before the next one.
    pub(crate) fn expire(&self) {
        self.state().accepted = None;
    }

    /// Accepts any cluster for the rest of the command.
    pub(crate) fn follow_node(&self) {
        self.state().follows_node = true;
    }

    /// Stores the context's cluster. A failure is only a warning, as the configuration may be read-only.
    pub(crate) fn remember(&self, cluster: ContextCluster) {
        if let Err(error) = self.store.set_cluster(&self.context, &cluster) {
            self.warn(&format!("context `{}` can't remember its cluster: {error}", self.context));
        }
        self.state().cluster = cluster;
    }

    /// Asks a node for its cluster, on a new connection. `headers` authorize the request.
    pub(super) async fn verify(
        &self,
        node: &str,
        stream: impl Stream + 'static,
        headers: HeaderMap,
    ) -> Result<(), Rejection> {
        let mut answer = pin!(ask(stream, headers));
        let answer = match timeout(WARNING_DELAY, &mut answer).await {
            Ok(answer) => answer,
            Err(_) => {
                self.warn(&format!(
                    "the daemon on {node} is not responding; still waiting\n  hint: on that node, check its status \
                     (`systemctl status fizz`) and its log (`journalctl -u fizz`)"
                ));
                answer.await
            }
        };
        let result = answer.and_then(|it| self.judge(node, it).map_err(Rejection::Unusable));
        self.state().accepted = result.is_ok().then(|| (node.to_owned(), Instant::now()));
        result
    }

    fn judge(&self, node: &str, answer: Answer) -> Result<(), Error> {
        let mut state = self.state();
        if state.follows_node {
            return Ok(());
        }
        // A command that has begun with one cluster never changes to another.
        if !matches!(state.cluster, ContextCluster::Id(_)) {
            state.cluster = self.store.cluster(&self.context)?;
        }
        let found = ContextCluster::of_node(answer.id.as_deref());
        if found == state.cluster {
            return Ok(());
        }
        if matches!(state.cluster, ContextCluster::Id(_)) {
            return Err(self.wrong_cluster(node, &found));
        }
        if found == ContextCluster::Standalone {
            // Several addresses are those of a cluster, unless they all lead to one machine.
            state.standalone_names.insert(node.to_owned(), answer.node.clone());
            if !self.nodes.iter().all(|it| state.standalone_names.get(it) == Some(&answer.node)) {
                return Err(self.no_cluster(node));
            }
            if self.nodes.len() == 1 {
                return Ok(());
            }
        }
        drop(state);
        self.remember(found);
        Ok(())
    }

    fn wrong_cluster(&self, node: &str, found: &ContextCluster) -> Error {
        let context = &self.context;
        let place = match found {
            ContextCluster::Id(_) => "it belongs to another one",
            ContextCluster::Unknown | ContextCluster::Standalone => "it is standalone",
        };
        Error::Daemon {
            message: format!("{node} is not in the cluster of context `{context}`: {place}"),
            hint: format!(
                "to use the context for that node as it is now, run `fizz context update {context} --cluster {found}`"
            ),
        }
    }

    fn no_cluster(&self, node: &str) -> Error {
        let context = &self.context;
        Error::Daemon {
            message: format!(
                "{node} is in no cluster, but context `{context}` has several nodes (if they are one machine, run `fizz \
                 context update {context} --cluster none`)"
            ),
            hint: "check that the members of the cluster are running".to_owned(),
        }
    }

    fn warn(&self, text: &str) {
        if let Some(notifier) = &self.notifier {
            notifier.notify(Notice::Warning(text));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

async fn ask(stream: impl Stream + 'static, headers: HeaderMap) -> Result<Answer, Rejection> {
    let mut request = Request::new(String::new());
    *request.uri_mut() = Uri::from_static("/v1/cluster");
    *request.headers_mut() = headers;
    request.headers_mut().entry(HOST).or_insert(HeaderValue::from_static("fizz"));
    let response = http_client::send(stream, request).await.map_err(|_| Rejection::Silent)?;
    let is_success = response.status().is_success();
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
    let body = body.map_err(|_| Rejection::Silent)?.to_bytes();
    if !is_success {
        return Err(serde_json::from_slice(&body).map_or(Rejection::Silent, Rejection::Refused));
    }
    serde_json::from_slice(&body).map_err(|_| Rejection::Silent)
}

#[cfg(test)]
mod tests {
    use std::{fs, path::PathBuf};

    use super::*;

    const OURS: Option<&str> = Some("0123456789abcdef0123456789abcdef");
    const OTHER: Option<&str> = Some("ffffffffffffffffffffffffffffffff");

    /// The files of a user with the context `prod`.
    struct User(PathBuf, Vec<String>);

    impl User {
        fn new(test: &str, nodes: &[&str]) -> Self {
            let name = format!("fizz-cluster-check-{test}-{}", std::process::id());
            Self(std::env::temp_dir().join(name), nodes.iter().map(ToString::to_string).collect())
        }

        fn store(&self) -> ContextStore {
            ContextStore::at(self.0.join("contexts.yaml"))
        }

        fn command(&self) -> ClusterCheck {
            ClusterCheck::new("prod", self.1.clone(), self.store(), None)
        }
    }

    impl Drop for User {
        fn drop(&mut self) {
            drop(fs::remove_dir_all(&self.0));
        }
    }

    /// Why the node at an address is skipped if it reports this name and cluster. Empty if it is accepted.
    fn objection(check: &ClusterCheck, address: &str, name: &str, id: Option<&str>) -> String {
        let answer = Answer { id: id.map(str::to_owned), node: name.to_owned() };
        check.judge(address, answer).err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_context_follows_its_machine_into_a_cluster_and_then_accepts_no_other() {
        let user = User::new("follows", &["a"]);
        assert_eq!(objection(&user.command(), "a", "a", None), "");
        assert_eq!(objection(&user.command(), "a", "a", OURS), "");
        assert_eq!(objection(&user.command(), "a", "a", OURS), "");
        let left = objection(&user.command(), "a", "a", None);
        assert!(left.contains("it is standalone") && left.ends_with("--cluster none`"), "{left}");
        let moved = objection(&user.command(), "a", "a", OTHER);
        assert!(moved.ends_with(&format!("prod --cluster {}`", OTHER.unwrap())), "{moved}");
        user.store().set_cluster("prod", &ContextCluster::Unknown).unwrap();
        assert_eq!(objection(&user.command(), "a", "a", OTHER), "");
    }

    #[test]
    fn a_context_with_several_nodes_needs_a_member_even_before_it_knows_its_cluster() {
        let user = User::new("several", &["a", "b"]);
        let command = user.command();
        assert!(objection(&command, "a", "a", None).starts_with("a is in no cluster"));
        assert!(objection(&command, "b", "b", None).starts_with("b is in no cluster"));
        assert_eq!(objection(&command, "b", "b", OURS), "");
        assert_eq!(user.store().cluster("prod").unwrap(), ContextCluster::of_node(OURS));
    }

    #[test]
    fn several_addresses_of_one_standalone_machine_are_compared_once() {
        let user = User::new("aliases", &["lan", "vpn"]);
        let command = user.command();
        assert_ne!(objection(&command, "lan", "a", None), "");
        assert_eq!(objection(&command, "vpn", "a", None), "");
        assert_eq!(objection(&user.command(), "lan", "a", None), "");
    }

    #[test]
    fn a_damaged_record_of_the_cluster_accepts_no_node() {
        let user = User::new("damaged", &["a"]);
        assert_eq!(objection(&user.command(), "a", "a", OURS), "");
        fs::write(user.0.join("prod.cluster"), "0x").unwrap();
        assert!(objection(&user.command(), "a", "a", OURS).contains("prod.cluster: `0x` is not"));
    }
}
