//! Released methods that Fizz itself does not use.

use std::collections::BTreeSet;

use fizz_model::ProjectName;

use crate::view::{BaseView, TopologyChange};

impl BaseView {
    /// The projects whose containers differ from those of an `earlier` view. `None` if anything else in the topology may differ.
    #[must_use]
    #[doc(hidden)]
    pub fn projects_with_changed_containers(
        &self,
        earlier: &Self,
    ) -> Option<BTreeSet<ProjectName>> {
        match self.topology_change_since(earlier) {
            TopologyChange::OnlyContainersOf(projects) => Some(projects),
            TopologyChange::Any => None,
        }
    }
}
