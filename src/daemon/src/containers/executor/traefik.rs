//! Makes the replicas of a service one service for a Traefik that reads Docker's socket.
//!
//! Unless a container's labels define a service, Traefik names one after Compose's labels, or else after the container. Two
//! containers of Fizz would then define the same router differently, and Traefik would drop it. Containers do not get
//! Compose's labels, because `docker-compose down -v` of version 1 would then remove them, and their volumes.

use std::collections::BTreeMap;

use fizz_model::ServiceKey;

/// Defines the HTTP service that Traefik would create under Compose, if the labels have routers but no service.
pub(super) fn define_default_service(labels: &mut BTreeMap<String, String>, key: &ServiceKey) {
    let has = |prefix| labels.keys().any(|name| name.to_ascii_lowercase().starts_with(prefix));
    if !has("traefik.http.routers.") || has("traefik.http.services.") {
        return;
    }
    let name = normalize(&format!("{}_{}", key.service, key.project));
    // A label must set something, so this one repeats a default.
    let label = format!("traefik.http.services.{name}.loadbalancer.passhostheader");
    labels.insert(label, "true".to_owned());
}

/// Replaces each run of other characters than letters and digits with a hyphen, as Traefik does in names.
fn normalize(name: &str) -> String {
    let words = name.split(|character: char| !character.is_alphanumeric());
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added_to(names: &[&str]) -> Vec<String> {
        let mut labels = names.iter().map(|name| (name.to_string(), String::new())).collect();
        let (project, service) = ("my_shop".parse().unwrap(), "web.v2".parse().unwrap());
        define_default_service(&mut labels, &ServiceKey { project, service });
        labels.into_keys().filter(|name| !names.contains(&name.as_str())).collect()
    }

    #[test]
    fn routers_without_a_service_get_the_one_that_they_have_under_compose() {
        assert_eq!(
            added_to(&["traefik.HTTP.Routers.shop.rule"]),
            ["traefik.http.services.web-v2-my-shop.loadbalancer.passhostheader"]
        );
    }

    #[test]
    fn other_labels_get_no_service() {
        let router = "traefik.http.routers.shop.rule";
        let service = "traefik.http.services.shop.loadbalancer.server.port";
        for names in [&[][..], &["traefik.tcp.routers.db.rule"], &[router, service]] {
            assert_eq!(added_to(names), [""; 0], "{names:?}");
        }
    }
}
