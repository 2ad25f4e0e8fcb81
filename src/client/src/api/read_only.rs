//! Which requests change nothing, whatever the daemon's version. A client for a dry run sends no others.

use hyper::Method;
use serde::Deserialize;

use crate::error::Error;

/// Refuses a request that may change something.
pub(super) fn check(method: &Method, path: &str) -> Result<(), Error> {
    let segments: Vec<&str> = path.split('/').skip(2).collect();
    let only_reads = matches!(
        segments[..],
        ["plans", ..] | ["volume-backups", "list"] | ["secrets", _, "reveal"]
    );
    if method == Method::GET || only_reads {
        return Ok(());
    }
    Err(Error::Usage(format!(
        "the dry run ends here, because its next request would change something: {method} {path}"
    )))
}

/// Whether a JSON body asks for a plan. The routes that have the field `dry_run` have had it in every version.
pub(super) fn is_dry_run(body: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Body {
        dry_run: bool,
    }
    body.starts_with(b"{") && serde_json::from_slice(body).is_ok_and(|body: Body| body.dry_run)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::{Client, Error, Route};

    #[tokio::test]
    async fn a_read_only_client_sends_no_request_that_changes_something() {
        let client = Client::unavailable(&Error::Usage("sent".to_owned()), None).read_only();
        let is_sent =
            |result: Result<Value, Error>| !result.unwrap_err().to_string().contains("dry run");
        let route = |path: &str| Route::new(&Vec::from_iter(path.split('/')));
        for (path, body, expected) in [
            ("deployments/shop/actions", json!({"action": "stop"}), false),
            ("plans/deployments/shop/actions", json!({"action": "stop"}), true),
            ("deployments/plans/actions", json!({"action": "stop"}), false),
            ("deployments", json!({"dry_run": true}), true),
            ("deployments", json!({"dry_run": false}), false),
            ("deployments", json!({"model": {"dry_run": true}}), false),
            ("nodes/a/labels", json!({"dry_run": "true"}), false),
            ("volume-backups/list", json!({}), true),
            ("volume-backups/remove", json!({}), false),
        ] {
            assert_eq!(is_sent(client.post(&route(path), &body).await), expected, "{path} {body}");
        }
        assert!(is_sent(client.get(&route("volumes/data")).await));
        assert!(!is_sent(client.delete(&route("volumes/data")).await));
        assert!(!is_sent(client.put(&route("sources/shop"), &json!({})).await));
    }
}
