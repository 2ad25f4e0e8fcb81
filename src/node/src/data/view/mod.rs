//! Which replica may use which data, and where. Placement, the gates, moves and plans all ask [`DataView`].
//!
//! | Question | Method | Answer |
//! |---|---|---|
//! | Does the data of some services exist already, and on which node? | [`DataView::home`] | [`Home`] |
//! | Which directory belongs to which replica? | [`DataView::directories`] | [`Directories`], [`Layout`] |
//! | Which replicas stay with an anonymous volume? | [`DataView::anonymous_ties`] | The volumes of each |
//! | May a replica start on a node? | [`DataView::needs`] | [`waits::DataWait`] |
//! | Does another node own the data, or is it moving? | [`DataView::owned_data`] | [`Barrier`] |
//! | Does data still need one owner? | [`DataView::owner_reason`] | [`owners::OwnerReason`] |
//!
//! The answers follow from the replicated state and from which nodes are alive, so all nodes get the same ones. That
//! includes nodes of the previous release: a change of an answer that placement uses needs a feature.

mod anonymous;
mod directories;
mod homes;
mod owners;
mod waits;

use fizz_model::{NodeId, ProjectName, ServiceKey, ServiceName};

use crate::{projects::parsed_project::ParsedProject, store::Store};
pub(crate) use directories::{Directories, Layout};
pub(crate) use homes::Home;
pub(crate) use owners::{Absence, Barrier};
pub(crate) use waits::DataNeeds;

/// The records of data, as they apply to one project. It stores nothing, so it is never outdated and costs nothing to
/// create. Each question reads only the records of the data that it is about.
#[derive(Clone, Copy)]
pub(crate) struct DataView<'a> {
    store: &'a Store,
    parsed: &'a ParsedProject,
}

impl<'a> DataView<'a> {
    /// The view of a project, as it is deployed or as it is planned.
    pub(crate) fn new(store: &'a Store, parsed: &'a ParsedProject) -> Self {
        Self { store, parsed }
    }

    /// The view of a deployed project.
    pub(crate) fn deployed(store: &'a Store, project: &ProjectName) -> Option<Self> {
        Some(Self::new(store, store.projects.get(project)?))
    }

    /// Whether the data on a node counts for a service. One with `partition: available` does without that of a dead node.
    fn awaits(self, service: &ServiceName, node: NodeId) -> bool {
        !self.parsed.prefers_availability(service) || self.store.is_alive(node)
    }

    fn key(self, service: &ServiceName) -> ServiceKey {
        ServiceKey { project: self.parsed.spec.name.clone(), service: service.clone() }
    }
}
