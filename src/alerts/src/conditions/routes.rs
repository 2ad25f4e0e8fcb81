//! The problems of HTTP routes.

use std::collections::BTreeSet;

use fizz_cluster::state::DesiredState;
use fizz_model::{Millis, ServiceKey};
use fizz_node::NodeView;
use fizz_wire::AlertKind;

use super::services::login_service;
use crate::{Condition, Evidence, RequestCounts, assessment::Assessment, evidence::REQUEST_WINDOW};

/// Fewer requests prove nothing.
const REQUESTS_MIN: u64 = 10;

/// If all requests fail for this long, that is an outage already, however few they are and whatever its cause.
const STREAK_TIME_MIN: Millis = Millis::from_secs(24);
const STREAK_REQUESTS_MIN: u64 = 5;

pub(super) fn assess(view: &NodeView, evidence: &Evidence, assessment: &mut Assessment) {
    let mut explained = BTreeSet::new();
    for deployed in view.http_routes() {
        let key = &deployed.service;
        let is_used = deployed.shadowed_by.is_none()
            && deployed.route.forwards()
            && is_wanted(view, key) != Some(false);
        if !is_used {
            continue;
        }
        let login = login_service(&key.project, deployed.route);
        let Some((cause, hint)) = login.and_then(|login| missing_login(view, &login)) else {
            continue;
        };
        let name = deployed.route.name();
        if explained.insert((key.clone(), name.clone())) {
            assessment.problems([
                problem(key, &name, "login", "refuses all requests").because(cause, hint)
            ]);
        }
    }
    for (route @ (key, name), streak) in &evidence.failure_streaks {
        if streak.length >= STREAK_TIME_MIN
            && streak.count >= STREAK_REQUESTS_MIN
            && explained.insert(route.clone())
        {
            let node = view.name_of(view.me);
            let seconds = Millis::from_secs(streak.length.0 / 1000);
            let cause =
                format!("for {seconds} on node {node}, all {} requests have failed", streak.count);
            let outage = problem(key, name, "requests", "fails").because(cause, "fizz http log");
            assessment.own_problems(view.me, [Condition { pending_time: Millis(0), ..outage }]);
        }
    }
    let routes = evidence.requests.iter().filter(|(route, _)| !explained.contains(*route));
    let failing = routes.filter_map(|((key, name), samples)| {
        let cause = failures(samples.front()?.1, samples.back()?.1)?;
        let cause =
            format!("in the last {REQUEST_WINDOW} on node {}, {cause}", view.name_of(view.me));
        Some(problem(key, name, "requests", "fails").because(cause, "fizz http log"))
    });
    assessment.own_problems(view.me, failing);
}

fn problem(key: &ServiceKey, route: &str, topic: &str, title: &str) -> Condition {
    let title = format!("the route {route} of {key} {title}");
    Condition::new(AlertKind::RouteFailing, key.to_string(), &format!("{topic} {route}"), title)
        .critical_if(true)
        .in_project(&key.project)
}

/// Whether a service should run. `None` if it is not deployed.
fn is_wanted(view: &NodeView, key: &ServiceKey) -> Option<bool> {
    let service = view.state.services().get(key)?;
    Some(service.desired_state == DesiredState::Run && service.replicas != 0)
}

/// Why nobody can log in to a route, and what to do.
fn missing_login(view: &NodeView, key: &ServiceKey) -> Option<(String, String)> {
    let ServiceKey { project, service } = key;
    let (state, hint) = match is_wanted(view, key) {
        Some(true) => return None,
        Some(false) => ("is stopped", format!("fizz -p {project} start {service}")),
        None => ("is not deployed", "deploy it, or remove the login from the route".to_owned()),
    };
    Some((format!("its login service {key} {state}"), hint))
}

/// How the requests between two counts have failed, if half of them have.
fn failures(first: RequestCounts, last: RequestCounts) -> Option<String> {
    let count = |of: fn(RequestCounts) -> u64| of(last).saturating_sub(of(first));
    let total = count(|it| it.total);
    let errors = count(|it| it.server_errors);
    // The proxy counts a client that leaves as status 499. At least these requests were slow and had such a status.
    let unanswered = (count(|it| it.client_errors) + count(|it| it.slow)).saturating_sub(total);
    let failed = errors + unanswered;
    let how = match (errors, unanswered) {
        (_, 0) => "got a 5xx status",
        (0, _) => "got no response before the client gave up",
        _ => "got a 5xx status or no response",
    };
    (total >= REQUESTS_MIN && 2 * failed >= total)
        .then(|| format!("{failed} of {total} requests {how}"))
}
