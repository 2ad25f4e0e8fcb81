//! `fizz::node::Node`, with its events, effects, requests and responses.

mod effect;
mod event;
mod inventory;
mod record;
mod request;

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{ClusterState, NodeRecord, released::ENCODING_VERSION};
use fizz_model::{
    ContainerId, MonotonicTime, NodeId, Now, ProjectName, ServiceKey,
    spec::{ProjectExtension, ServiceExtension},
};
use fizz_node::{self as inner, BaseView, ClusterConfig, Placements, RuntimeRequest};

use crate::conversion::Released;
pub use effect::Effect;
pub use event::Event;
pub use inventory::NodeInventory;
pub use record::RecordRequest;
pub use request::{Request, Response};

/// A node as a sans-I/O state machine: events go in, effects come out.
///
/// It takes part in a cluster as a node of release 0.6 does, so the other members write nothing that it could not report.
#[derive(Debug)]
pub struct Node {
    inner: inner::Node,
    /// The requests that were noted since the last event.
    runtime_requests: Vec<(ContainerId, RuntimeRequest)>,
}

impl Node {
    /// A node that starts with the state from its disk. `startup_record` is its own record as measured now, `seed` the
    /// seed of its random choices.
    #[must_use]
    pub fn new(me: NodeId, mut startup_record: NodeRecord, state: ClusterState, seed: u64) -> Self {
        if startup_record.encoding_version_max() > ENCODING_VERSION {
            startup_record.version = ENCODING_VERSION.advertised_version(startup_record.release());
        }
        let readable = state.encoding_version_max().min(ENCODING_VERSION);
        let state = state.with_encoding_version_max(readable);
        Self { inner: inner::Node::new(me, startup_record, state, seed), runtime_requests: vec![] }
    }

    /// Tells the node that its machine has rebooted since the daemon last ran.
    #[must_use]
    pub fn after_reboot(self) -> Self {
        Self { inner: self.inner.after_reboot(), ..self }
    }

    /// Makes the node a member of a cluster.
    #[must_use]
    pub fn with_cluster(self, config: ClusterConfig, now: Now) -> Self {
        Self { inner: self.inner.with_cluster(config, now), ..self }
    }

    /// Tells the node what a program has asked of the runtime. This must precede the observation of the container.
    #[doc(hidden)]
    pub fn note_runtime_request(&mut self, container: ContainerId, request: RuntimeRequest) {
        self.runtime_requests.push((container, request));
    }

    /// Handles one event, and returns what the daemon is to do, the writes first.
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        let mut effects = vec![];
        for (container, request) in self.runtime_requests.drain(..) {
            effects
                .extend(self.inner.handle(inner::Event::RuntimeRequested(container, request), now));
        }
        effects.extend(self.inner.handle(event.into_inner(), now));
        effects.sort_by_key(|effect| !matches!(effect, inner::Effect::Persist(_)));
        effects.into_iter().filter_map(Effect::from_inner).collect()
    }

    /// When the next [`Event::Tick`] is due, unless another event comes before.
    #[must_use]
    pub fn next_wake(&self) -> Option<MonotonicTime> {
        self.inner.next_wake()
    }

    /// The replicated state, including writes that are not durable yet.
    #[must_use]
    pub fn state(&self) -> &Arc<ClusterState> {
        self.inner.state()
    }

    /// The placements of a project from this node's last reconcile pass.
    #[must_use]
    pub fn placements(&self, project: &ProjectName) -> Option<&Placements> {
        self.inner.placements(project)
    }

    /// Computes the placements of a project.
    #[must_use]
    pub fn place(&self, project: &ProjectName, now: Now) -> Placements {
        self.inner.place(project, now)
    }

    /// An immutable snapshot for readers.
    #[must_use]
    pub fn view(&self) -> BaseView {
        self.inner.view().base
    }

    /// The services with a replica that waits and has no container, with the reasons.
    #[must_use]
    #[doc(hidden)]
    pub fn missing_replicas(&self) -> BTreeMap<ServiceKey, Arc<str>> {
        self.inner.missing_replicas()
    }
}

/// The inner view for one that a program has passed.
pub(crate) fn inner_view(view: &BaseView) -> inner::NodeView {
    let mut inner = inner::NodeView::from(view.clone());
    for (name, project) in &view.projects {
        let mut extension = ProjectExtension::default();
        for (service, spec) in &project.services {
            let marked = ServiceExtension::from_marks(&spec.container);
            extension.services.insert(service.clone(), Arc::new(marked));
        }
        inner.extensions.insert(name.clone(), Arc::new(extension));
    }
    inner
}
