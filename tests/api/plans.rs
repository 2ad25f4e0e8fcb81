//! The plans of requests, at `/v1/plans`.

use std::sync::Arc;

use hyper::Method;
use serde_json::{Value, json};

use crate::{
    access::deploy_two_projects,
    client::{HttpResponse, request},
    harness::Harness,
};

async fn send(harness: &Harness, method: &Method, path: &str, body: &Value) -> HttpResponse {
    let body = Some(body.clone()).filter(|body| !body.is_null());
    harness.send(request(method.clone(), path, body)).await
}

#[tokio::test]
async fn a_plan_changes_nothing_and_is_refused_as_its_request_is() {
    let harness = deploy_two_projects().await;
    let (post, delete) = (&Method::POST, &Method::DELETE);
    let actions = "deployments/shop/actions";
    let secret = json!({"name": "key", "scope": "shop", "value": "x"});
    let run = json!({"detach": true, "name": "once"});
    // Each request is also carried out, so later ones find its result. An empty text stands for a refusal.
    for (method, path, body, expected) in [
        (post, "silences", json!({"subject": "shop", "ttl_ms": 9}), "no notification about shop"),
        (post, "silences", json!({"subject": "none", "ttl_ms": 9}), ""),
        (delete, "silences?subject=shop", Value::Null, "the silence of shop ends"),
        (post, "acknowledgements", json!({"subject": "shop"}), ""),
        (post, "secrets", secret.clone(), "Only shop can use it"),
        (post, "secrets", secret, ""),
        (delete, "secrets/key", Value::Null, "deletes `key`"),
        (post, "deployments/shop/services/web/run", run.clone(), "node here runs web once"),
        (post, "deployments/shop/services/web/run", run, ""),
        (post, "deployments/shop/rollout", json!({"action": "promote"}), ""),
        (post, actions, json!({"action": "restart", "services": ["web"], "index": 2}), ""),
        (post, actions, json!({"action": "scale", "scale": {"web": 2}}), "from 1 to 2"),
        (post, actions, json!({"action": "kill", "signal": "NOPE"}), ""),
        (post, actions, json!({"action": "kill", "signal": "HUP"}), r#""action":"kill""#),
        (post, actions, json!({"action": "force", "services": ["none"]}), ""),
        (post, "containers/none/pause", Value::Null, ""),
        (post, "nodes/here/labels", json!({"zone": "east"}), "gets the label `zone=east`"),
        (post, "nodes/here/labels", json!({"zone": null}), "loses the label `zone`"),
        (post, "nodes/here/labels", json!({"zone": null}), ""),
        (post, "volume-resets", json!({"volume": "none"}), ""),
        (delete, "cluster/reboot", Value::Null, ""),
        (post, "cluster/upgrade/actions", json!({"action": "pause"}), ""),
        (post, actions, json!({"action": "stop"}), "unavailable: web"),
        (post, "sources/shop/actions", json!({"action": "pause"}), ""),
        (post, "nodes/here/volume-moves", json!({"volume": "none", "to": "here"}), ""),
        (delete, "deployments/shop?services=none", Value::Null, ""),
        (delete, "deployments/blog", Value::Null, r#""action":"remove""#),
    ] {
        let before = Arc::clone(&harness.backend.views.latest().state);
        let plan = send(&harness, method, &format!("/v1/plans/{path}"), &body).await;
        assert!(harness.backend.views.latest().state == before, "{path} {body}");
        let done = send(&harness, method, &format!("/v1/{path}"), &body).await;
        let plan = (plan.status, plan.json());
        if expected.is_empty() {
            assert!(done.status.is_client_error(), "{path} {body}: {}", done.status);
            assert_eq!(plan, (done.status, done.json()), "{path} {body}");
        } else {
            assert!(done.status.is_success(), "{path} {body}: {:?}", done.body);
            assert!(plan.0 == 200 && plan.1.to_string().contains(expected), "{path}: {plan:?}");
        }
    }
}

#[tokio::test]
async fn the_plan_of_a_restart_includes_the_services_that_restart_with_it() {
    let harness = Harness::new();
    let after = |name: &str, restart: bool| {
        let dependency =
            json!({"condition": "service_started", "restart": restart, "required": true});
        json!({"image": "web", "depends_on": {name: dependency}})
    };
    let services = json!({"db": {"image": "db"}, "api": after("db", true),
        "web": after("api", true), "report": after("db", false)});
    harness.deploy("shop", services).await;
    let planned = async |action: &str, no_deps: bool| {
        let body = json!({"action": action, "services": ["db"], "no_deps": no_deps});
        let plan = harness.post("/v1/plans/deployments/shop/actions", body).await.json();
        let containers = plan["containers"].as_array().unwrap();
        assert!(containers.iter().all(|it| it["action"] == action), "{plan}");
        containers.iter().map(|it| it["name"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(planned("restart", false).await, ["shop-api-1", "shop-db-1", "shop-web-1"]);
    assert_eq!(planned("restart", true).await, ["shop-db-1"]);
    assert_eq!(planned("stop", false).await, ["shop-db-1"]);
}

#[tokio::test]
async fn a_replica_whose_stop_still_waits_is_not_announced_as_started() {
    let harness = Harness::new();
    let db = json!({"image": "db", "scale": 3, "x-fizz": {"group": "db"}});
    harness.deploy("shop", json!({"db": db, "web": {"image": "web"}})).await;
    // The member waits for its turn, while the other replica stops at once.
    let stop = json!({"action": "stop", "services": ["db", "web"], "index": 1});
    let response = harness.post("/v1/deployments/shop/actions", stop).await;
    assert!(response.status.is_success(), "{:?}", response.body);

    let start = json!({"action": "start"});
    let plan = harness.post("/v1/plans/deployments/shop/actions", start).await.json();
    let started = json!([{"name": "shop-web-1", "node_name": "here", "action": "start"}]);
    assert_eq!(plan["containers"], started, "{plan}");
    assert_eq!(plan["steps"], json!(["the stop of shop-db-1 is cancelled"]), "{plan}");
}
