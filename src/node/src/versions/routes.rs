//! Decides when an HTTP route passes from a retiring service to its successor.

use fizz_cluster::{
    state::DesiredState,
    topology::{DeployedRoute, deployed_routes},
};
use fizz_model::{ServiceKey, spec::HttpRoute};

use crate::NodeView;

/// Which of a project's services gets a route that several have, from the first choice to the last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    /// It serves until the new version has rolled out.
    Retiring,
    Current,
    /// It is retiring and does not run, or is being removed.
    Leaving,
}

impl NodeView {
    /// The routes of all deployed services. A service that a version drops keeps its routes until it is removed.
    #[must_use]
    pub fn http_routes(&self) -> Vec<DeployedRoute<'_>> {
        let mut routes = deployed_routes(&self.projects);
        for shadowed in 0..routes.len() {
            if routes[shadowed].shadowed_by.is_none() {
                continue;
            }
            let rival = &routes[shadowed];
            let winner = routes.iter().position(|winner| {
                winner.shadowed_by.is_none()
                    && winner.service.project == rival.service.project
                    && winner.route.conflicts_with(rival.route)
                    && self.precedence(&rival.service) < self.precedence(&winner.service)
            });
            if let Some(winner) = winner {
                routes[winner].shadowed_by = Some(routes[shadowed].service.clone());
                routes[shadowed].shadowed_by = None;
            }
        }
        routes
    }

    /// Whether two routes are the same one under the old and the new name of its service. Each service then answers for
    /// files that the other lacks, so both must admit the same visitors.
    #[must_use]
    pub fn is_renamed_route(&self, first: &DeployedRoute<'_>, second: &DeployedRoute<'_>) -> bool {
        first.service.project == second.service.project
            && self.is_retiring(&first.service) != self.is_retiring(&second.service)
            && first.spec.x_fizz.ingress == second.spec.x_fizz.ingress
            && *first.route == HttpRoute { port: first.route.port, ..second.route.clone() }
    }

    /// Whether a service is retiring, and a replica of its successor serves one of its routes.
    #[must_use]
    pub fn has_handed_over_route(&self, key: &ServiceKey) -> bool {
        if !self.is_retiring(key) {
            return false;
        }
        let routes = self.http_routes();
        let mut serving = routes.iter().filter(|route| {
            self.state
                .containers_of(&route.service)
                .any(|it| it.one_off.is_none() && it.is_serving())
        });
        serving.any(|new| {
            routes.iter().any(|old| old.service == *key && self.is_renamed_route(old, new))
        })
    }

    fn precedence(&self, key: &ServiceKey) -> Precedence {
        let Some(record) = self.state.services().get(key) else { return Precedence::Current };
        let facts = self.version_facts.get(&key.project);
        if !facts.is_some_and(|facts| facts.transition.drops(&key.service, record)) {
            Precedence::Current
        } else if record.desired_state == DesiredState::Run
            && self.state.containers_of(key).any(|it| it.one_off.is_none() && it.state.is_up())
        {
            Precedence::Retiring
        } else {
            Precedence::Leaving
        }
    }
}
