//! What a gateway tells its daemon.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{
    LinkId, ServiceKey,
    federation::{ChosenSource, Roster},
};
use serde::{Deserialize, Serialize};

use crate::Offer;

/// What a gateway knows about the neighbours.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayReport {
    /// Whether it has had the time to hear from them. Until then, a missing link says nothing.
    pub is_settled: bool,
    /// The links on which it has lately heard from the neighbour.
    pub links: BTreeMap<LinkId, LinkReport>,
    /// The imports that have a source.
    pub imports: BTreeMap<ServiceKey, ImportReport>,
}

/// A link that is up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// The shortest round trip to one of the neighbour's gateways, in milliseconds.
    pub round_trip_ms: Option<u64>,
    /// The newest roster that they have sent.
    pub roster: Option<Roster>,
    /// What they export to this cluster.
    pub offers: BTreeMap<ServiceKey, Offer>,
}

/// An import that has a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportReport {
    /// The source.
    pub source: ChosenSource,
    /// The ports that it exports. `None`: the source is this cluster, so all are open.
    pub ports: Option<BTreeSet<u16>>,
}
