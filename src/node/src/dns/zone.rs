//! A DNS zone as one node sees it: the records that it should have, its state, and whether this node updates it.

use fizz_cluster::{
    state::{
        ClusterState, DnsConflict, DnsFailure, DnsProviderRecord, DnsStatusRecord, DnsTargets,
    },
    topology::deployed_routes,
};
use fizz_compose::diff::template_hash;
use fizz_model::{ContentHash, HostName, Millis, NodeId, WallTime};
use fizz_scheduler::Turn;
use serde_json::Value;

use super::addresses::{addresses_of, choose};
use crate::{BaseView, request::dns::DesiredRecords};

/// How long resolvers may keep a record. Cloudflare and Hetzner accept no shorter time.
pub const RECORD_TTL: Millis = Millis::from_secs(60);

/// The longest pause after a failure. A later time comes from a wrong clock, and is ignored.
pub(super) const RETRY_TIME_MAX: Millis = Millis::from_secs(15 * 60);

/// A zone with a provider.
#[derive(Clone, Copy, Debug)]
pub struct DnsZone<'a> {
    /// Its name.
    pub name: &'a HostName,
    /// What the user has set.
    pub provider: &'a DnsProviderRecord,
    /// What was last written to it.
    pub status: Option<&'a DnsStatusRecord>,
    view: &'a BaseView,
}

/// The state of a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZoneState<'a> {
    /// Its provider only answers challenges for certificates.
    NoRecords,
    /// It has the records that it should have, apart from conflicts.
    Current,
    /// A node is about to write them.
    Updating,
    /// The last attempt has failed, for this reason.
    Failing(&'a str),
    /// No living node has an address to publish, so the records stay as they are.
    NoAddress,
    /// The node reaches less than half of the cluster, and so does not write.
    NoMajority,
}

impl ZoneState<'_> {
    /// The state in words.
    #[must_use]
    pub fn describe(&self) -> &str {
        match self {
            Self::NoRecords => "used only for certificates",
            Self::Current => "up to date",
            Self::Updating => "its records are being updated",
            Self::Failing(reason) => reason,
            Self::NoAddress => "no living node has a public address",
            Self::NoMajority => "less than half of the nodes are reachable",
        }
    }
}

/// Why a host's records are not written, in words.
#[must_use]
pub fn describe_conflict(conflict: DnsConflict) -> &'static str {
    match conflict {
        DnsConflict::Unmarked => "it has records that Fizz did not create",
        DnsConflict::OtherOwner => {
            "its records are from another cluster, or from an earlier provider of this one"
        }
        DnsConflict::Alias => "it has a CNAME or an alias record",
        DnsConflict::Delegated => "it is delegated to other name servers",
        DnsConflict::TooLong => "its name leaves no room for the prefix of Fizz's TXT record",
    }
}

impl DesiredRecords {
    /// The hash of the hosts, by which a status refers to them.
    #[must_use]
    pub fn hosts_hash(&self) -> ContentHash {
        ContentHash(
            template_hash(&Value::Null, self.hosts.iter().map(|it| it.as_str().as_bytes())).0,
        )
    }
}

/// The most specific zone with a provider that contains a name.
#[must_use]
pub fn provider_of<'a>(
    state: &'a ClusterState,
    name: &HostName,
) -> Option<(&'a HostName, &'a DnsProviderRecord)> {
    let containing = state.dns_providers().iter().filter(|(zone, _)| name.is_within(zone.as_str()));
    containing.max_by_key(|(zone, _)| zone.as_str().len()).map(|(zone, it)| (zone, &**it))
}

impl BaseView {
    /// All zones with a provider.
    #[doc(hidden)]
    pub fn dns_zones(&self) -> impl Iterator<Item = DnsZone<'_>> {
        self.state.dns_providers().iter().map(|(name, provider)| {
            let status = self.state.dns_statuses().get(name).map(AsRef::as_ref);
            DnsZone { name, provider, status, view: self }
        })
    }
}

impl<'a> DnsZone<'a> {
    /// Whether a host's records are to be in this zone.
    #[must_use]
    pub fn publishes(&self, host: &HostName) -> bool {
        self.provider.targets != DnsTargets::NoRecords
            && !self.provider.excluded.contains(host)
            && provider_of(&self.view.state, host).is_some_and(|(zone, _)| zone == self.name)
    }

    /// The records that it should have.
    #[must_use]
    pub fn desired(&self, now: WallTime) -> DesiredRecords {
        let BaseView { state, projects, .. } = self.view;
        let routes = deployed_routes(projects);
        let hosts = routes.iter().filter_map(|deployed| deployed.route.host.as_ref());
        let hosts = hosts.chain(state.console().map(|console| &console.host));
        let published = self.status.map(|it| it.addresses.clone()).unwrap_or_default();
        let is_readable = state.deployments().iter().all(|(name, _)| projects.contains_key(name))
            && state.services().iter().all(|(key, _)| {
                projects.get(&key.project).is_some_and(|it| it.services.contains_key(&key.service))
            });
        DesiredRecords {
            revision: self.provider.revision,
            hosts: hosts.filter(|host| self.publishes(host)).cloned().collect(),
            addresses: choose(self.view, &self.provider.targets, &published, now),
            is_complete: is_readable && state.members().count() < 2 * self.reachable().len(),
        }
    }

    /// Its state. A missing address is no change, as nodes disagree about when a node that has returned is stable.
    #[must_use]
    pub fn state(&self, desired: &DesiredRecords) -> ZoneState<'a> {
        let is_current = self.status.is_some_and(|it| {
            (it.revision, it.hosts) == (desired.revision, desired.hosts_hash())
                && it.addresses.is_subset(&desired.addresses)
        });
        match self.failure() {
            _ if self.provider.targets == DnsTargets::NoRecords => ZoneState::NoRecords,
            _ if desired.addresses.is_empty() => ZoneState::NoAddress,
            Some(failure) => ZoneState::Failing(&failure.reason),
            None if is_current => ZoneState::Current,
            None if !self.reaches_half() => ZoneState::NoMajority,
            None => ZoneState::Updating,
        }
    }

    /// The failure of the last attempt, unless a user has changed the provider since.
    #[must_use]
    pub fn failure(&self) -> Option<&'a DnsFailure> {
        self.status?.failure.as_ref().filter(|it| it.revision == self.provider.revision)
    }

    /// Whether this node is to update the zone now. The last writer stays for as long as it succeeds, so that a node that
    /// keeps failing and returning does not take over. After a failure it is the next node's turn.
    #[must_use]
    pub fn is_own_turn(&self, now: WallTime) -> bool {
        let view = self.view;
        let reachable = self.reachable();
        let last_writer = self.status.map(|it| it.writer).filter(|node| reachable.contains(node));
        let turn =
            |failures: u32| Turn::of(self.name.as_str(), view.me, &reachable, failures as usize);
        let is_writer = match (self.failure(), last_writer) {
            (Some(it), _) if now < it.retry_at && it.retry_at <= now + RETRY_TIME_MAX => false,
            (Some(failure), _) => turn(failure.count) == Turn(0),
            (None, Some(writer)) => writer == view.me,
            (None, None) => turn(0) == Turn(0),
        };
        is_writer && self.reaches_half() && view.cluster.as_ref().is_none_or(|it| it.ready)
    }

    /// The members whose addresses the records name.
    pub fn published_nodes(&self) -> impl Iterator<Item = NodeId> + use<'a> {
        let Self { provider, status, view, .. } = *self;
        view.state.members().filter_map(move |(id, node)| {
            let published = &status?.addresses;
            addresses_of(node, &provider.targets)
                .iter()
                .any(|it| published.contains(it))
                .then_some(id)
        })
    }

    fn reachable(&self) -> Vec<NodeId> {
        let members = self.view.state.members().map(|(id, _)| id);
        members.filter(|id| self.view.unreachable_state(*id).is_none()).collect()
    }

    /// Exactly half is enough, or a cluster of two nodes could never take the dead one out.
    fn reaches_half(&self) -> bool {
        self.view.state.members().count() <= 2 * self.reachable().len()
    }
}
