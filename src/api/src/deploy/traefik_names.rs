//! Warns of adopted services whose routes in Traefik depend on Compose's labels, which the containers of Fizz do not have.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::spec::{ProjectSpec, ThirdPartyProxy};
use fizz_node::FieldError;

use super::{
    engine_inventory::EngineInventory,
    moving_in::{proxy_name, proxy_named_by},
};
use crate::app::App;

/// The warnings for a project that replaces containers of Compose, unless this node is known to have no Traefik.
pub(super) async fn warnings(
    app: &App,
    inventory: &EngineInventory,
    project: &ProjectSpec,
) -> Vec<FieldError> {
    let mut warnings = vec![];
    for service in project.services.values() {
        if proxy_named_by(service) == Some(ThirdPartyProxy::Traefik) {
            let path = ["services", service.name.as_str(), "labels"];
            let messages = changes(service.name.as_str(), &service.container.labels);
            warnings.extend(messages.into_iter().map(|message| FieldError::new(&path, message)));
        }
    }
    if !warnings.is_empty()
        && let Ok(other_containers) = inventory.containers(app, project).await
        && proxy_name(project, other_containers, ThirdPartyProxy::Traefik).is_none()
    {
        return vec![];
    }
    warnings
}

/// What Traefik does differently for a container that has these labels, but not those of Compose.
fn changes(service: &str, labels: &BTreeMap<String, String>) -> Vec<String> {
    let names: BTreeSet<String> = labels.keys().map(|name| name.to_ascii_lowercase()).collect();
    let defined = |section: &str| -> BTreeSet<&str> {
        let prefix = format!("traefik.{section}.");
        names.iter().filter_map(|name| name.strip_prefix(&prefix)?.split('.').next()).collect()
    };
    let mut changes = vec![];
    let mut has_only_http = true;
    for protocol in ["tcp", "udp"] {
        if defined(&format!("{protocol}.routers")).is_empty() {
            continue;
        }
        has_only_http = false;
        if defined(&format!("{protocol}.services")).is_empty() {
            changes.push(format!(
                "Traefik will drop this service's {} routers whenever it has two containers, as during an update; add the \
                 label `traefik.{protocol}.services.{service}.loadbalancer.server.port`",
                protocol.to_uppercase()
            ));
        }
    }
    let mut routers = defined("http.routers");
    if routers.is_empty() && has_only_http {
        // Traefik creates one.
        routers.insert(service);
    }
    for router in routers {
        let label = format!("traefik.http.routers.{router}.rule");
        if !names.contains(&label) {
            changes.push(format!(
                "Traefik's default rule may give this service another host name, as its containers will not have Compose's \
                 labels; add the label `{label}`"
            ));
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The labels that the warnings ask for.
    fn missing_beside(names: &[&str]) -> Vec<String> {
        let labels = names.iter().map(|name| (format!("traefik.{name}"), String::new())).collect();
        let changes = changes("web", &labels);
        changes.iter().map(|change| change.split('`').nth(1).unwrap().to_owned()).collect()
    }

    #[test]
    fn each_http_router_needs_a_rule() {
        assert_eq!(missing_beside(&["enable"]), ["traefik.http.routers.web.rule"]);
        assert_eq!(
            missing_beside(&["http.routers.a.Rule", "http.routers.b.tls"]),
            ["traefik.http.routers.b.rule"]
        );
    }

    #[test]
    fn a_tcp_router_needs_a_service() {
        let router = "tcp.routers.db.rule";
        assert_eq!(
            missing_beside(&[router]),
            ["traefik.tcp.services.web.loadbalancer.server.port"]
        );
        assert_eq!(missing_beside(&[router, "tcp.services.db.loadbalancer.server.port"]), [""; 0]);
    }
}
