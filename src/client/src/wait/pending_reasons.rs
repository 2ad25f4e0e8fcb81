//! The reasons why services are not ready yet, as text for users who have waited long.

use std::{collections::BTreeMap, time::Duration};

use fizz_wire::{
    Alert, AlertKind, Container, ContainerState, RolloutStage, Service, ServiceIntent, Status,
    SubjectState,
};

use super::readiness::{ServiceFilter, Snapshot};
use crate::{
    api::Client,
    containers::{is_running, operation},
};

/// How long a wait lasts before it reports what it waits for, and before it reports that again if it has changed.
pub const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// The most reasons that one text names.
const NAMED_MAX: usize = 5;

/// Why the selected services are not ready, like `shop-db-1 (stopping), service web (has no place)`.
#[must_use]
pub(super) fn text(snapshot: &Snapshot, filter: &ServiceFilter) -> String {
    let mut reasons: Vec<String> = Vec::new();
    for service in snapshot.services(filter).filter(|service| !service.ready) {
        let mut service_reasons = container_reasons(service, &snapshot.containers);
        // Without other containers, the service waits for the dead node or for a replacement.
        if service_reasons.is_empty() && service.intent == ServiceIntent::Run {
            service_reasons = container_reasons(service, &snapshot.lost);
        }
        if service_reasons.is_empty() {
            let known = service.stuck.as_ref().or(snapshot.missing_reasons.get(&service.name));
            let reason = known.cloned().unwrap_or_else(|| match service.intent {
                ServiceIntent::Remove => "being removed".into(),
                ServiceIntent::Run | ServiceIntent::Stop | ServiceIntent::Other(_) => {
                    format!("{} of {} up", service.running, service.replicas)
                }
            });
            reasons.push(format!("service {} ({reason})", service.name));
        }
        reasons.extend(service_reasons);
    }
    let doubted = snapshot.services(filter).filter(|service| service.ready);
    reasons.extend(doubted.filter_map(|service| {
        Some(format!("service {} ({})", service.name, service.doubt.as_ref()?.cause))
    }));
    if reasons.is_empty() && snapshot.deployed && snapshot.services.is_empty() {
        return "its networks and volumes to be removed".into();
    }
    if reasons.is_empty() {
        reasons = reasons_of_ready_services(snapshot, filter);
    }
    let more = reasons.len().saturating_sub(NAMED_MAX);
    reasons.truncate(NAMED_MAX);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    reasons.join(", ") + &more
}

/// Why services lack containers although they are not stuck, by their names. Only the status has these reasons, so it is
/// read if there is such a service.
pub async fn read_missing(client: &Client, services: &[Service]) -> BTreeMap<String, String> {
    if !services.iter().any(lacks_containers) {
        return BTreeMap::new();
    }
    // A daemon before 0.3 has no status, and the rest is useful without it.
    let status = client.status().await.unwrap_or_default();
    missing_reasons(&status, services)
}

/// The problems that the monitors of services report while these are not ready.
pub(super) async fn read_monitors(client: &Client, services: &[Service]) -> Vec<Alert> {
    let monitored: Vec<String> = services
        .iter()
        .filter(|service| !service.ready && service.definition["x-fizz"]["monitor"].is_object())
        .map(|service| format!("{}/{}", service.project, service.name))
        .collect();
    if monitored.is_empty() {
        return vec![];
    }
    let mut status = client.status().await.unwrap_or_default();
    status
        .problems
        .retain(|alert| alert.kind == AlertKind::CheckFailed && monitored.contains(&alert.subject));
    status.problems
}

fn missing_reasons(status: &Status, services: &[Service]) -> BTreeMap<String, String> {
    let mut reasons = BTreeMap::new();
    for service in services.iter().filter(|service| lacks_containers(service)) {
        let name = format!("{}/{}", service.project, service.name);
        let problem = status.problems.iter().find(|alert| alert.subject == name);
        let change = status.subjects_in(SubjectState::Changing).find(|it| it.name == name);
        if let Some(reason) = problem.map(|it| &it.cause).or(change.map(|it| &it.summary)) {
            reasons.insert(service.name.clone(), reason.replace(char::is_control, " "));
        }
    }
    reasons
}

fn lacks_containers(service: &Service) -> bool {
    let containers: u32 = service.nodes.iter().map(|node| node.containers).sum();
    service.intent == ServiceIntent::Run
        && !service.mode.is_global()
        && !service.ready
        && service.stuck.is_none()
        && containers < service.replicas
}

/// What a command can wait for although its services are ready: the monitor period of an update, or else a change of
/// one of their containers.
fn reasons_of_ready_services(snapshot: &Snapshot, filter: &ServiceFilter) -> Vec<String> {
    let updating = snapshot.services(filter).filter(|service| {
        service.intent == ServiceIntent::Run
            && matches!(service.stage, RolloutStage::Progressing | RolloutStage::RollingBack)
    });
    let monitored: Vec<String> = updating
        .map(|service| format!("service {} (its new containers are being monitored)", service.name))
        .collect();
    if !monitored.is_empty() {
        return monitored;
    }
    let selected = snapshot
        .containers
        .iter()
        .filter(|container| filter.is_empty() || filter.contains(&container.service));
    selected
        .map(|container| {
            format!("{} ({} on {})", container.name, container.state, container.node_name)
        })
        .collect()
}

/// The containers that keep a service from being ready, each with the reason.
#[must_use]
pub fn container_reasons(service: &Service, containers: &[Container]) -> Vec<String> {
    if service.ready {
        return Vec::new();
    }
    let own_containers = containers
        .iter()
        .filter(|container| container.service == service.name && !container.one_off);
    own_containers
        .filter_map(|container| {
            Some(format!("{} ({})", container.name, container_reason(service, container)?))
        })
        .collect()
}

/// Why a container keeps its service from being ready, if it does.
fn container_reason(service: &Service, container: &Container) -> Option<String> {
    if let Some(state) = &container.node_state {
        return Some(format!("its node {} is {state}", container.node_name));
    }
    // The container runtime of its node does not answer.
    if container.runtime_away {
        return Some(format!("the container runtime on {} is unreachable", container.node_name));
    }
    if let Some(operation) = operation::from_container(container) {
        return Some(operation::text(&operation));
    }
    let state = &container.state;
    if matches!(state, ContainerState::Pending | ContainerState::Unhealthy | ContainerState::Failed)
    {
        return Some(match &container.reason {
            Some(reason) => format!("{state}: {reason}"),
            None => state.to_string(),
        });
    }
    if is_running(container) && service.intent != ServiceIntent::Run {
        return Some("still running".into());
    }
    if is_running(container) && container.outdated {
        return Some("to be replaced".into());
    }
    let is_unchecked = *state == ContainerState::Running && container.checked;
    is_unchecked.then(|| "its health check has not passed yet".into())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::test_documents::{container, service};

    /// A project with the service `web`, which has the given fields, and the service `db`, which is ready.
    fn snapshot(web_fields: Value, containers: Vec<Container>) -> Snapshot {
        let services = vec![service("web", web_fields), service("db", json!({"ready": true}))];
        Snapshot { deployed: true, services, containers, ..Snapshot::default() }
    }

    /// The reasons why the service `web` with one container is not ready.
    fn reasons_of(web_fields: Value, state: &str, container_fields: Value) -> String {
        text(
            &snapshot(web_fields, vec![container("web", 1, state, container_fields)]),
            &ServiceFilter::new(),
        )
    }

    #[test]
    fn each_container_that_is_not_ready_has_a_reason() {
        let run = || json!({"running": 1, "healthy": 0});
        assert_eq!(
            reasons_of(run(), "running", json!({"doing": "stopping"})),
            "shop-web-1 (stopping)"
        );
        let unchecked = "shop-web-1 (its health check has not passed yet)";
        assert_eq!(reasons_of(run(), "running", json!({"checked": true})), unchecked);
        let failed = reasons_of(run(), "failed", json!({"reason": "no luck"}));
        assert_eq!(failed, "shop-web-1 (failed: no luck)");
        let lost =
            reasons_of(run(), "running", json!({"node_state": "suspicious", "node_name": "b"}));
        assert_eq!(lost, "shop-web-1 (its node b is suspicious)");
    }

    #[test]
    fn a_service_without_containers_has_its_own_reason() {
        let all = ServiceFilter::new();
        assert_eq!(text(&snapshot(json!({}), vec![]), &all), "service web (0 of 1 up)");
        let stuck = json!({"stuck": "web-1 has no place"});
        assert_eq!(text(&snapshot(stuck, vec![]), &all), "service web (web-1 has no place)");
        let removed = json!({"intent": "remove"});
        assert_eq!(text(&snapshot(removed, vec![]), &all), "service web (being removed)");
        let gone = Snapshot { deployed: true, ..Snapshot::default() };
        assert_eq!(text(&gone, &all), "its networks and volumes to be removed");
    }

    #[test]
    fn the_status_says_why_a_service_lacks_containers() {
        let mut waiting = snapshot(json!({}), vec![]);
        let subjects = waiting
            .services
            .iter()
            .map(|service| fizz_wire::Subject {
                name: format!("{}/{}", service.project, service.name),
                state: SubjectState::Changing,
                summary: "starting: web-1 waits for shop_data to be reverted".to_owned(),
                ..fizz_wire::Subject::default()
            })
            .collect();
        let status = Status { subjects, ..Status::default() };
        waiting.missing_reasons = missing_reasons(&status, &waiting.services);
        assert_eq!(Vec::from_iter(waiting.missing_reasons.keys()), ["web"]);
        assert_eq!(
            text(&waiting, &ServiceFilter::new()),
            "service web (starting: web-1 waits for shop_data to be reverted)"
        );
    }

    #[test]
    fn a_text_names_dead_nodes_and_the_containers_of_ready_services() {
        let all = ServiceFilter::new();
        let lost = container("web", 1, "running", json!({"node_state": "dead", "node_name": "b"}));
        let waiting = Snapshot { lost: vec![lost], ..snapshot(json!({}), vec![]) };
        assert_eq!(text(&waiting, &all), "shop-web-1 (its node b is dead)");
        let ready = reasons_of(json!({"ready": true}), "running", json!({"node_name": "a"}));
        assert_eq!(ready, "shop-web-1 (running on a)");
        let updated = reasons_of(json!({"ready": true, "stage": "going"}), "running", json!({}));
        assert_eq!(updated, "service web (its new containers are being monitored)");
    }

    #[test]
    fn a_text_names_a_limited_number_of_reasons() {
        let all = (1..=8).map(|slot| container("web", slot, "pending", json!({}))).collect();
        let text = text(&snapshot(json!({}), all), &ServiceFilter::new());
        assert!(text.ends_with("shop-web-5 (pending) and 3 more"), "{text}");
    }
}
