//! The facts about a project's current version that change only with a deployment.

use std::sync::Arc;

use fizz_cluster::state::ClusterState;
use fizz_model::spec::ProjectSpec;

use super::{migrations::Migrations, transition::Transition};

/// What the stages of a project's current version follow from, besides its services and containers.
#[derive(Clone, Debug, Default)]
pub struct VersionFacts {
    pub(crate) transition: Transition,
    pub(crate) migrations: Migrations,
}

impl VersionFacts {
    pub(super) fn find(
        state: &ClusterState,
        project: &ProjectSpec,
        transition: Transition,
        earlier: Option<&Self>,
    ) -> Arc<Self> {
        let earlier = earlier.map(|earlier| &earlier.migrations);
        let migrations = Migrations::find(state, project, &transition, earlier);
        Arc::new(Self { transition, migrations })
    }
}
