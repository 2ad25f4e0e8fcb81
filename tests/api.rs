//! The HTTP API: the real server on a real socket, in front of a real node whose containers are simulated.
//!
//! There is no container runtime. `tests/e2e/api` tests what needs one, such as logs and sessions.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test may panic")]

#[path = "api/access.rs"]
mod access;
#[path = "api/access_routes.rs"]
mod access_routes;
#[path = "api/backups.rs"]
mod backups;
#[path = "api/client.rs"]
mod client;
#[path = "api/consent.rs"]
mod consent;
#[path = "api/deployer.rs"]
mod deployer;
#[path = "api/disclosure.rs"]
mod disclosure;
#[path = "api/harness.rs"]
mod harness;
#[path = "api/hostile_clients.rs"]
mod hostile_clients;
#[path = "api/http.rs"]
mod http;
#[path = "api/library.rs"]
mod library;
#[path = "api/monitoring.rs"]
mod monitoring;
#[path = "api/no_cluster.rs"]
mod no_cluster;
#[path = "api/openapi.rs"]
mod openapi;
#[path = "api/plans.rs"]
mod plans;
#[path = "api/project_rights.rs"]
mod project_rights;
#[path = "api/rollouts.rs"]
mod rollouts;
#[path = "api/scrapes.rs"]
mod scrapes;
#[path = "api/secrets.rs"]
mod secrets;
#[path = "api/single_sign_on/mod.rs"]
mod single_sign_on;
#[path = "api/status.rs"]
mod status;
#[path = "api/upgrades.rs"]
mod upgrades;

use client::{TIMEOUT, request};
use fizz_api::{Limits, wire};
use fizz_node::Event;
use harness::Harness;
use hyper::Method;
use serde_json::{Value, json};

#[tokio::test]
async fn a_deployed_project_is_returned_with_its_services_and_containers() {
    let harness = Harness::new();
    let services = json!({"web": {"image": "web:1", "scale": 2, "command": ["serve", "-v"]}});
    harness.deploy("shop", services).await;

    let deployments = harness.get("/v1/deployments").await.json();
    assert_eq!(deployments[0]["name"], "shop");
    assert_eq!(deployments[0]["services"][0]["name"], "web");
    let service = harness.get("/v1/deployments/shop/services/web").await.json();
    let counts = [&service["replicas"], &service["running"], &service["healthy"]];
    assert_eq!(counts, [2, 2, 2]);
    assert_eq!((&service["image"], &service["mode"]), (&json!("web:1"), &json!("replicated")));

    let containers = harness.get("/v1/containers?project=shop").await.json();
    let names: Vec<_> =
        containers.as_array().unwrap().iter().map(|container| &container["name"]).collect();
    assert_eq!(names, ["shop-web-1", "shop-web-2"]);
    assert_eq!(containers[0]["state"], "running");
    assert_eq!(containers[0]["command"], "serve -v");
    assert_eq!(containers[0]["node_name"], "here");
}

#[tokio::test]
async fn a_plan_changes_nothing_and_its_version_protects_the_deployment() {
    let harness = Harness::new();
    let model = |image: &str| {
        json!({"name": "shop", "services": {"web": {"image": image}},
        "networks": {"default": {"name": "shop_default"}}})
    };
    let request = json!({"model": model("web:1"), "dry_run": true});
    let plan = harness.post("/v1/deployments", request).await;
    assert_eq!((plan.status.as_u16(), &plan.json()["project"]), (200, &json!("shop")));
    assert_eq!(plan.json()["services"][0]["action"], "create");
    assert_eq!(harness.get("/v1/deployments").await.json(), json!([]));

    let first = json!({"model": model("web:1"), "if_version": plan.json()["version"]});
    assert_eq!(harness.post("/v1/deployments", first.clone()).await.status, 202);
    let outdated = harness.post("/v1/deployments", first).await;
    outdated.expect_problem(412, "overtaken");
}

#[tokio::test]
async fn services_are_stopped_and_projects_removed() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web"}, "db": {"image": "db"}})).await;
    let act = |action: Value| harness.post("/v1/deployments/shop/actions", action);
    assert_eq!(act(json!({"action": "stop", "services": ["web"]})).await.status, 202);
    let running = harness.get("/v1/containers?project=shop").await.json();
    assert_eq!(running.as_array().unwrap().len(), 1, "{running}");
    let all = harness.get("/v1/containers?project=shop&all=true&service=web,db").await.json();
    assert_eq!(all.as_array().unwrap().len(), 2, "{all}");

    act(json!({"action": "stop", "services": ["nobody"]})).await.expect_problem(404, "not-found");
    act(json!({"action": "dance"})).await.expect_problem(422, "invalid");
    act(json!({"action": "stop", "signal": "SIGHUP"})).await.expect_problem(422, "invalid");

    let removed = harness.delete("/v1/deployments/shop?volumes=true").await;
    assert_eq!(removed.status, 202);
    assert!(removed.json()["event"].as_u64().unwrap() >= 1000);
    assert_eq!(harness.get("/v1/deployments").await.json(), json!([]));
    harness.get("/v1/deployments/shop").await.expect_problem(404, "not-found");
}

#[tokio::test]
async fn a_container_is_found_by_its_id_its_name_and_prefixes() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web", "scale": 40}})).await;
    let all = harness.get("/v1/containers").await.json();
    let ids: Vec<&str> =
        all.as_array().unwrap().iter().map(|container| container["id"].as_str().unwrap()).collect();
    let get_container = |text: &str| {
        let path = format!("/v1/containers/{text}");
        let harness = &harness;
        async move { harness.get(&path).await }
    };
    assert_eq!(get_container(ids[0]).await.json()["name"], "shop-web-1");
    assert_eq!(get_container("shop-web-7").await.json()["id"], ids[6]);
    assert_eq!(get_container(&ids[3][..20]).await.json()["id"], ids[3]);
    assert_eq!(get_container("rt-shop-web-7").await.json()["id"], ids[6], "the runtime's id");
    assert_eq!(get_container("rt-shop-web-39").await.json()["id"], ids[38]);
    get_container("nobody").await.expect_problem(404, "not-found");
    // Of forty random ids, at least two start with the same digit.
    let is_ambiguous = |digit: &char| ids.iter().filter(|id| id.starts_with(*digit)).count() > 1;
    let digit = "0123456789abcdef".chars().find(is_ambiguous).unwrap();
    let problem = get_container(&digit.to_string()).await.expect_problem(409, "ambiguous");
    assert!(problem.problems.len() > 1 && problem.problems[0].starts_with("shop-web-"));
}

#[tokio::test]
async fn a_one_off_container_is_recorded_and_waits_for_a_client_to_attach() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web", "command": ["serve"]}})).await;
    let run = json!({"command": ["sh", "-c", "env"], "environment": ["A=1"], "tty": true});
    let created = harness.post("/v1/deployments/shop/services/web/run", run).await;
    assert_eq!(created.status, 201, "{:?}", created.body);
    let id = created.json()["container"].as_str().unwrap().to_owned();
    let container = harness.get(&format!("/v1/containers/{id}")).await.json();
    assert_eq!((&container["one_off"], &container["state"]), (&json!(true), &json!("pending")));
    assert_eq!(container["command"], "sh -c env");
    let containers = harness.get("/v1/containers?project=shop").await.json();
    assert_eq!(
        containers.as_array().unwrap().len(),
        1,
        "one-off containers are listed only with `all`"
    );

    let invalid = json!({"environment": ["HOME"]});
    let invalid = harness.post("/v1/deployments/shop/services/web/run", invalid).await;
    invalid.expect_problem(422, "invalid");
    let missing = harness.post("/v1/deployments/shop/services/none/run", json!({})).await;
    missing.expect_problem(404, "not-found");
}

#[tokio::test]
async fn waiting_for_a_container_returns_its_exit_code() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    let stop = async {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        harness.post("/v1/deployments/shop/actions", json!({"action": "stop"})).await
    };
    let (waited, stopped) = tokio::join!(harness.get("/v1/containers/shop-web-1/wait"), stop);
    assert_eq!(stopped.status, 202);
    assert_eq!(waited.json(), json!({"exit_code": 0}));
}

#[tokio::test]
async fn a_running_container_is_removed_only_by_force() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    harness.delete("/v1/containers/shop-web-1").await.expect_problem(409, "conflict");
    harness.post("/v1/deployments/shop/actions", json!({"action": "stop"})).await;
    assert_eq!(harness.delete("/v1/containers/shop-web-1").await.status, 202);
}

#[tokio::test]
async fn events_are_streamed_and_resume_after_the_last_id() {
    let mut harness = Harness::new();
    let mut events = harness.open_events("/v1/events", None).await;
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    let (id, kind, data) = events.event().await;
    assert_eq!((&data["id"], &data["kind"]), (&json!(id), &json!(kind)));
    let (second, ..) = events.event().await;
    assert_eq!(second, id + 1);
    let mut resumed = harness.open_events("/v1/events?since=9999", Some(id)).await;
    assert_eq!(resumed.event().await.0, second);
    let mut since = harness.open_events(&format!("/v1/events?since={id}"), None).await;
    assert_eq!(since.event().await.0, second);
}

#[tokio::test]
async fn a_client_that_missed_too_many_events_gets_a_gap_event_first() {
    let mut harness = Harness::new();
    for _ in 0..fizz_api::events::EVENTS_KEPT_MAX + 5 {
        harness.log.append(wire::Event { kind: "node.state".into(), ..wire::Event::default() });
    }
    let last_removed = harness.log.last() - fizz_api::events::EVENTS_KEPT_MAX as u64;
    let mut events = harness.open_events("/v1/events", Some(1000)).await;
    let (id, kind, _) = events.event().await;
    assert_eq!((id, kind.as_str()), (last_removed, "gap"));
    assert_eq!(events.event().await.0, last_removed + 1);
}

#[tokio::test]
async fn events_of_other_projects_are_left_out() {
    let mut harness = Harness::new();
    let mut events = harness.open_events("/v1/events?project=shop", None).await;
    for (kind, project) in [("a", Some("blog")), ("b", None), ("c", Some("shop"))] {
        let project = project.map(str::to_owned);
        harness.log.append(wire::Event { kind: kind.into(), project, ..wire::Event::default() });
    }
    assert_eq!(events.event().await.1, "b", "events without a project are included");
    assert_eq!(events.event().await.1, "c");
}

#[tokio::test]
async fn the_readiness_check_names_what_is_missing() {
    let mut harness = Harness::new();
    assert_eq!(harness.get("/readyz").await.status, 200);
    harness.node_events.send(Event::RuntimeLost("no such socket".into())).await.unwrap();
    let response = loop {
        let response = harness.get("/readyz").await;
        if response.status != 200 {
            break response;
        }
    };
    let problem = response.expect_problem(503, "not-ready");
    assert_eq!(problem.problems, ["the container runtime: no such socket"]);
    let version = harness.get("/v1/version").await.json();
    assert_eq!((&version["api"], &version["runtime"]), (&json!("v1"), &Value::Null));
    let node = harness.get("/v1/nodes/here").await.json();
    assert_eq!(node["runtime_problem"], "no such socket");

    harness.stop_node_loop().await;
    let problem = harness.get("/readyz").await.expect_problem(503, "not-ready");
    assert!(problem.problems[0].contains("loop"), "{problem:?}");
    let deploy = json!({"model": {"name": "shop", "services": {}}});
    harness.post("/v1/deployments", deploy).await.expect_problem(503, "stopping");
    harness.expect_healthy().await;
}

#[tokio::test]
async fn routes_that_need_the_runtime_report_that_it_is_unreachable() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    for path in [
        "/v1/containers/shop-web-1/inspect",
        "/v1/containers/shop-web-1/top",
        "/v1/containers/shop-web-1/archive?path=/etc",
        "/v1/logs?project=shop",
        "/v1/images",
        "/v1/images/inspect?reference=web",
        "/v1/volumes",
        "/v1/volumes/data",
    ] {
        let problem = harness.get(path).await.expect_problem(503, "runtime-unreachable");
        assert!(problem.hint.contains("start the container runtime"), "{path}: {problem:?}");
    }
    let pull = harness.post("/v1/images/pull", json!({"image": "web"})).await;
    assert_eq!(pull.status, 200);
    assert_eq!(pull.json()["error"]["type"], "urn:fizz:runtime-unreachable", "the only line");
}

#[tokio::test]
async fn a_session_needs_an_upgrade_of_the_connection() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    let exec = harness.post("/v1/containers/shop-web-1/exec", json!({"command": ["ls"]})).await;
    exec.expect_problem(426, "upgrade");
    assert_eq!(exec.headers["upgrade"], wire::frame::PROTOCOL);
    let without_command =
        harness.post("/v1/containers/shop-web-1/exec", json!({"command": []})).await;
    without_command.expect_problem(422, "invalid");
    let attach =
        harness.send(request(Method::POST, "/v1/containers/shop-web-1/attach", None)).await;
    attach.expect_problem(426, "upgrade");
}

#[tokio::test]
async fn metrics_have_help_texts_units_and_the_nodes_values() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web", "scale": 3}})).await;
    harness.metrics.record_loop_iteration(5);
    harness.metrics.record_commit(std::time::Duration::from_millis(3));
    harness.get("/v1/containers/nobody").await;
    harness.get("/v1/no/such/path").await;
    let prometheus_text = harness.get("/metrics").await;
    assert_eq!(prometheus_text.headers["content-type"], "text/plain; version=0.0.4; charset=utf-8");
    let prometheus_text = String::from_utf8(prometheus_text.body.to_vec()).unwrap();
    assert!(
        prometheus_text.contains("\n# TYPE fizz_build_info gauge\n")
            && !prometheus_text.contains("# EOF"),
        "{prometheus_text}"
    );
    let mut scrape = request(Method::GET, "/metrics", None);
    let accept = "application/openmetrics-text;version=1.0.0;q=0.6,text/plain;version=0.0.4;q=0.3";
    scrape.headers_mut().insert("accept", accept.parse().unwrap());
    let response = harness.send(scrape).await;
    let text = String::from_utf8(response.body.to_vec()).unwrap();
    for line in [
        "# UNIT fizz_commit_seconds seconds",
        "fizz_containers{state=\"running\"} 3",
        "fizz_containers{state=\"failed\"} 0",
        "fizz_deployments 1",
        "fizz_services{ready=\"true\"} 1",
        "fizz_runtime_up 1",
        "fizz_service_ready{project=\"shop\",service=\"web\"} 1",
        "fizz_service_replicas_wanted{project=\"shop\",service=\"web\"} 3",
        "fizz_service_replicas_healthy{project=\"shop\",service=\"web\"} 3",
        "fizz_service_replicas_updated{project=\"shop\",service=\"web\"} 3",
        "fizz_container_restarts_total{project=\"shop\",service=\"web\",container=\"shop-web-1\"} 0",
        "fizz_member_up{member=\"here\"} 1",
        "fizz_node_events_total 5",
        "fizz_commit_seconds_count 1",
        "fizz_api_requests_total{route=\"/v1/containers/{id}\",method=\"GET\",status=\"404\"} 1",
        "fizz_api_requests_total{route=\"none\",method=\"any\",status=\"404\"} 1",
        "# EOF",
    ] {
        assert!(text.lines().any(|actual| actual == line), "{line} in\n{text}");
    }
    let has_help = |name: &str| text.contains(&format!("# HELP {name} "));
    for line in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let name = line.split(' ').next().unwrap();
        assert!(has_help(name), "{name} has no help");
    }
}

#[tokio::test]
async fn a_shutdown_ends_streams_and_completes_requests() {
    // If the server waited for streams as it does for requests, the test would give up first.
    let mut harness =
        Harness::with_limits(Limits { shutdown_timeout: 2 * TIMEOUT, ..Limits::default() });
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    let mut events = harness.open_events("/v1/events", None).await;
    let mut logs =
        harness.open_stream(request(Method::GET, "/v1/logs?project=shop&follow=true", None)).await;
    harness.stop().await;
    while events.next().await.is_some() {}
    assert!(logs.ends_with_error().await, "the client would take the end for that of the logs");
}

#[tokio::test]
async fn a_node_in_no_cluster_refuses_operations_on_clusters() {
    let harness = Harness::new();
    let cluster = harness.get("/v1/cluster").await.json();
    let values = [&cluster["name"], &cluster["id"], &cluster["node"], &cluster["key_epoch"]];
    assert_eq!(values, [&json!("fizz"), &Value::Null, &json!("here"), &Value::Null]);
    assert_eq!((&cluster["members"], &cluster["ready"]), (&json!({"alive": 1}), &json!(true)));
    let empty = json!({});
    for path in ["/v1/cluster/init", "/v1/cluster/leave", "/v1/cluster/rotate", "/v1/tokens"] {
        let problem = harness.post(path, empty.clone()).await.expect_problem(409, "conflict");
        assert_eq!(problem.detail, "this node is in no cluster", "{path}");
    }
    let join = json!({"address": "10.0.0.5:7780", "ticket": "fizz-x"});
    harness.post("/v1/cluster/join", join).await.expect_problem(409, "conflict");
    assert_eq!(harness.get("/v1/tokens").await.json(), json!([]));
    harness.delete("/v1/tokens/0123456789abcdef").await.expect_problem(404, "not-found");
    harness.delete("/v1/tokens/x").await.expect_problem(400, "query");
    harness.delete("/v1/nodes/here").await.expect_problem(409, "conflict");
    harness.post("/v1/tokens", json!({"ttl_ms": 0})).await.expect_problem(422, "invalid");
}

#[tokio::test]
async fn labels_of_a_node_are_set_and_removed() {
    let harness = Harness::new();
    let set_labels = |labels: Value| harness.post("/v1/nodes/here/labels", labels);
    let node = set_labels(json!({"zone": "cellar", "disk": "ssd"})).await.json();
    assert_eq!(node["labels"], json!({"zone": "cellar", "disk": "ssd"}));
    let node = set_labels(json!({"disk": null})).await.json();
    assert_eq!(node["labels"], json!({"zone": "cellar"}));
    set_labels(json!({"disk": null})).await.expect_problem(404, "not-found");
    let invalid = set_labels(json!({"a b": "1", "c": "x\ny"})).await.expect_problem(422, "invalid");
    assert_eq!(invalid.problems.len(), 2, "{invalid:?}");
    harness.post("/v1/nodes/there/labels", json!({})).await.expect_problem(404, "not-found");
    let nodes = harness.get("/v1/nodes?all=true").await.json();
    assert_eq!((&nodes[0]["state"], &nodes[0]["admission"]), (&json!("alive"), &Value::Null));
}

#[tokio::test]
async fn the_files_of_another_folder_are_listed_while_its_services_remain() {
    let harness = Harness::new();
    for (folder, service, remove_orphans, expected) in [
        ("/a", "db", false, json!(["/a/compose.yaml"])),
        ("/b", "web", false, json!(["/b/compose.yaml", "/a/compose.yaml"])),
        ("/b", "web", false, json!(["/b/compose.yaml", "/a/compose.yaml"])),
        ("/b", "web", true, json!(["/b/compose.yaml"])),
    ] {
        let model = json!({"name": "shop", "services": {service: {"image": service}},
            "networks": {"default": {"name": "shop_default"}}});
        let request = json!({"model": model, "working_dir": folder, "remove_orphans": remove_orphans,
            "files": [format!("{folder}/compose.yaml")]});
        assert_eq!(harness.post("/v1/deployments", request).await.status, 202);
        assert_eq!(harness.get("/v1/deployments/shop").await.json()["files"], expected);
    }
}
