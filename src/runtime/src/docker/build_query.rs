//! The part of a build request's query that `bollard`, the Docker client crate, has no fields for.

use fizz_model::url::percent_encode;

use super::flavour::Flavour;
use crate::BuildRequest;

/// The query for options that bollard has no field for, or one that is too small for the value.
pub(super) fn extra_query(flavour: Flavour, request: &BuildRequest) -> String {
    let mut query = Vec::new();
    query.extend(request.tags.iter().map(|tag| format!("t={}", percent_encode(tag))));
    query.extend(request.shm_bytes.map(|bytes| format!("shmsize={bytes}")));
    let hosts = request.extra_hosts.iter().map(|(name, address)| format!("{name}:{address}"));
    let limits = request.ulimits.iter();
    let limits: Vec<serde_json::Value> = match flavour {
        Flavour::Docker => {
            query.extend(hosts.map(|host| format!("extrahosts={}", percent_encode(&host))));
            let objects = limits.map(|(name, (soft, hard))| {
                serde_json::json!({ "Name": name, "Soft": soft, "Hard": hard })
            });
            objects.collect()
        }
        // Podman takes both as lists of command line arguments.
        Flavour::Podman => {
            let hosts: Vec<String> = hosts.collect();
            if !hosts.is_empty() {
                let hosts = serde_json::json!(hosts).to_string();
                query.push(format!("extrahosts={}", percent_encode(&hosts)));
            }
            limits.map(|(name, (soft, hard))| format!("{name}={soft}:{hard}").into()).collect()
        }
    };
    if !limits.is_empty() {
        let limits = serde_json::Value::Array(limits).to_string();
        query.push(format!("ulimits={}", percent_encode(&limits)));
    }
    query.join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_missing_in_bollard_are_added_to_the_url() {
        let request = BuildRequest {
            tags: vec!["a:1".into(), "r:5000/b".into()],
            shm_bytes: Some(1 << 33),
            ulimits: [("nofile".to_owned(), (1, 2))].into(),
            extra_hosts: vec![("db".into(), "::1".into())],
            ..BuildRequest::default()
        };
        assert_eq!(
            extra_query(Flavour::Docker, &request),
            "t=a%3A1&t=r%3A5000%2Fb&shmsize=8589934592&extrahosts=db%3A%3A%3A1&ulimits=%5B%7B%22Name%22%3A%22nofile%22%2C%22Soft%22%3A1%2C%22Hard%22%3A2%7D%5D"
        );
        assert_eq!(
            extra_query(Flavour::Podman, &request),
            "t=a%3A1&t=r%3A5000%2Fb&shmsize=8589934592&extrahosts=%5B%22db%3A%3A%3A1%22%5D&ulimits=%5B%22nofile%3D1%3A2%22%5D"
        );
    }
}
