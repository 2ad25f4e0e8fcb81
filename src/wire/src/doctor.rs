//! The diagnosis of a node by `fizz doctor`: checks and their findings.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::text_enum::text_enum;

text_enum! {
    /// The process that examined a machine.
    pub enum Examiner {
        /// The machine's daemon.
        Daemon = "daemon",
        /// The CLI, which can't check the cluster.
        Command = "command",
    }
}

text_enum! {
    /// The name of a check.
    pub enum CheckName {
        /// The UDP ports that other members send to.
        Udp = "udp",
        /// The size of the largest packets (MTU).
        Mtu = "mtu",
        /// The support for WireGuard.
        Wireguard = "wireguard",
        /// The eBPF programs for published ports.
        Bpf = "bpf",
        /// The machine's clock.
        Clock = "clock",
        /// The mesh's address range.
        Range = "range",
        /// Whether another machine has the same node id.
        Identity = "identity",
        /// The container runtime.
        Runtime = "runtime",
        /// Whether the kernel and its firewall forward packets.
        Forwarding = "forwarding",
        /// Whether DNS names are resolved.
        Dns = "dns",
        /// The HTTP proxy and its certificates.
        Http = "http",
        /// Free disk space.
        Disk = "disk",
        /// The servers of NFS and CIFS volumes.
        Volumes = "volumes",
        /// The records of data.
        Data = "data",
        /// The backups of volumes.
        Backups = "backups",
        /// The links to other clusters.
        Federation = "federation",
        /// The daemon's background tasks.
        Tasks = "tasks",
    }
}

text_enum! {
    /// The result of a check, or the severity of a finding.
    pub enum CheckState {
        /// The check found no problem.
        Ok = "ok",
        /// The check could not be run.
        Unchecked = "unchecked",
        /// It works, but is degraded or may fail soon.
        Warning = "warning",
        /// It does not work.
        Failed = "failed",
    }
}

/// All checks of a machine.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Examination {
    /// The node's name; absent if the machine has no daemon.
    pub node: Option<String>,
    /// The node's id.
    pub id: Option<String>,
    /// The process that ran the checks.
    pub by: Examiner,
    /// The version of Fizz on the machine.
    pub version: String,
    /// The checks; always the same ones, in the same order.
    pub checks: Vec<Check>,
}

/// A check with its result.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Check {
    /// Its name.
    pub check: CheckName,
    /// The worst of its findings.
    pub state: CheckState,
    /// A one-line summary: the worst finding's fault, what is healthy, or why the check could not be run.
    pub summary: String,
    /// The problems, the worst first.
    pub findings: Vec<Finding>,
}

/// A problem that a check found.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The severity.
    pub state: CheckState,
    /// What is wrong, in one line.
    pub fault: String,
    /// The observation that shows the problem.
    pub seen: String,
    /// Why it matters.
    pub why: String,
    /// How to fix it: steps, or alternatives.
    pub cure: Vec<String>,
}

/// The query of a request for a [`PeerCheck`].
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct PeerCheckQuery {
    /// The id of the node that is being diagnosed.
    pub of: String,
}

/// A member's observations of another member, for the diagnosis of the latter.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Sight)]
pub struct PeerCheck {
    /// Identifies the run of the member's daemon. If two responses have the same node id and differ in this field, two
    /// machines have the same identity.
    pub run: String,
    /// A hash of the member's machine-id(5), if it has one.
    pub machine: Option<String>,
    /// The member's setting `network.overlay`.
    pub overlay: String,
    /// The member's setting `network.node_prefix`.
    pub node_prefix: u8,
    /// How long ago the last datagram from the diagnosed node arrived.
    pub heard_ms: Option<u64>,
    /// The member's clock when the request arrived.
    pub asked_ms: u64,
    /// The member's clock when the response is sent. In between, it waits for datagrams.
    pub answers_ms: u64,
}

/// A rule of a node's firewall that restricts the ports that Docker publishes, but not those that Fizz publishes in a
/// mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BypassedRule {
    /// The node's name.
    pub node: String,
    /// The rule, as the command that adds it.
    pub rule: String,
}
