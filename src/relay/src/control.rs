//! The requests on the relay's control socket.

use std::{borrow::Cow, collections::BTreeMap};

use fizz_federation::{GatewayConfig, GatewayReport, PrivateKey};
use fizz_model::{LinkId, federation::Roster};
use fizz_subprocess::Program;
use serde::{Deserialize, Serialize};

pub(crate) const RELAY: Program = Program {
    title: "the relay",
    command: "federation-relay",
    process_name: c"fizz-relay",
    error_log: "relay.log",
};

/// A request to the relay. The answer is `()` unless another one is named.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request<'a> {
    // These two are also sent to a relay of another build. Their positions and their answers must never change.
    /// Answered with the [`Build`](fizz_subprocess::Build) of the relay, and its listening sockets.
    Identify,
    /// The relay closes its listening sockets, answers, gives its connections some time to end, and exits.
    Drain,

    /// Replaces the TLS key and the configuration, whose endorsements are for that key.
    Configure(Cow<'a, PrivateKey>, Cow<'a, GatewayConfig>),
    /// Replaces the listening sockets by those of the message, which are for these peers.
    Listen(Vec<Peers>),
    /// Answered with a [`Report`].
    Report,
}

/// Who connects to a listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Peers {
    Neighbours,
    ImportClients,
}

/// The state of a relay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// What it knows about the neighbours.
    pub gateway: GatewayReport,
    /// What has happened on each link.
    pub activity: BTreeMap<LinkId, LinkActivity>,
}

/// What has happened on a link since the relay started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkActivity {
    /// The nodes of a cluster that is waiting for its acceptance of the invitation to be recorded.
    pub acceptance: Option<Roster>,
    /// Why the last session ended, or could not begin.
    pub error: Option<String>,
    /// The connections to the neighbour's services.
    pub imported: Connections,
    /// The neighbour's connections to this cluster's services.
    pub exported: Connections,
}

/// The numbers of relayed connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connections {
    /// Those that have reached a replica.
    pub connected: u64,
    /// Those of them that have ended.
    pub closed: u64,
    /// Those that have reached none.
    pub failed: u64,
}
