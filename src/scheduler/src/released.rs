//! Methods that the library has released, and that the binary does not use.

use fizz_model::spec::{ProjectSpec, ServiceExtension, ServiceSpec};

use crate::PlacementRules;

impl PlacementRules {
    /// The rules in a project in the mesh, whose services join only their engine networks on a node.
    #[must_use]
    #[doc(hidden)]
    pub fn with_engine_networks(self, spec: &ServiceSpec, project: &ProjectSpec) -> Self {
        self.with_extension(&ServiceExtension::from_marks(&spec.container), project, true)
    }
}
