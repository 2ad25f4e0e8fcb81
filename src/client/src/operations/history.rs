//! The history of a cluster: its audit trail, past events, exits of containers and resource usage.
//!
//! Each node has a part of it. So each method also returns a warning for each node whose part is missing.

use fizz_model::WallTime;
use fizz_wire as wire;

use crate::{
    api::{Client, Route},
    error::Error,
};

/// A period of the history. A missing end is open.
#[derive(Clone, Copy, Debug, Default)]
pub struct Period {
    /// Its beginning.
    pub since: Option<WallTime>,
    /// Its end.
    pub until: Option<WallTime>,
}

impl Period {
    fn add_to(self, route: Route) -> Route {
        route
            .with_optional("since_ms", self.since.map(|time| time.0))
            .with_optional("until_ms", self.until.map(|time| time.0))
    }
}

#[doc(hidden)]
impl Client {
    /// The first page of the audit trail in a period, for a project or for the whole cluster.
    pub async fn audit_trail(
        &self,
        project: Option<&str>,
        period: Period,
    ) -> Result<(wire::AuditPage, Vec<String>), Error> {
        let route = Route::new(&["audit"]).with_optional("project", project);
        self.get_with_warnings(&period.add_to(route)).await
    }

    /// The first page of the events in a period, for a project or for the whole cluster.
    pub async fn past_events(
        &self,
        project: Option<&str>,
        period: Period,
    ) -> Result<(wire::EventPage, Vec<String>), Error> {
        let route = Route::new(&["history", "events"]).with_optional("project", project);
        self.get_with_warnings(&period.add_to(route)).await
    }

    /// The last containers of a service that failed or were removed, with the reasons.
    pub async fn container_exits(
        &self,
        project: &str,
        service: &str,
        period: Period,
    ) -> Result<(Vec<wire::ContainerExit>, Vec<String>), Error> {
        let route = Route::new(&["history", "exits"])
            .with_param("project", project)
            .with_param("service", service);
        self.get_with_warnings(&period.add_to(route)).await
    }

    /// The resource usage of each node, in about `points` steps.
    pub async fn node_usage(
        &self,
        points: u32,
        period: Period,
    ) -> Result<(wire::UsageHistory, Vec<String>), Error> {
        let route = usage_route(points).with_flag("nodes", true);
        self.get_with_warnings(&period.add_to(route)).await
    }

    /// The resource usage of one service or of each service of a project, in about `points` steps.
    pub async fn service_usage(
        &self,
        project: &str,
        service: Option<&str>,
        points: u32,
        period: Period,
    ) -> Result<(wire::UsageHistory, Vec<String>), Error> {
        let route =
            usage_route(points).with_param("project", project).with_optional("service", service);
        self.get_with_warnings(&period.add_to(route)).await
    }
}

fn usage_route(points: u32) -> Route {
    Route::new(&["history", "usage"]).with_param("points", points)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ends_that_a_period_has_are_in_the_query() {
        let query = |since, until| Period { since, until }.add_to(usage_route(48));
        assert_eq!(query(None, None).as_str(), "/v1/history/usage?points=48");
        assert_eq!(
            query(Some(WallTime(1)), Some(WallTime(2))).as_str(),
            "/v1/history/usage?points=48&since_ms=1&until_ms=2"
        );
    }
}
