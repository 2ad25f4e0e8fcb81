//! The audit trail, and what tokens may see of the history and the status.

use fizz_history::Sample;
use fizz_model::WallTime;
use fizz_wire as wire;
use serde_json::{Value, json};

use crate::{
    access::{create_token, deploy_two_projects, operations, request_with_token, send_with_token},
    harness::{Harness, TAKEN_PORT},
};

async fn audit(harness: &Harness) -> Vec<Value> {
    harness.get("/v1/audit").await.json()["entries"].as_array().unwrap().clone()
}

#[tokio::test]
async fn every_route_that_changes_something_or_reads_files_is_audited() {
    let harness = Harness::new();
    let mut expected = Vec::new();
    for (method, path, ..) in operations() {
        if (method != "get" && !path.starts_with("/v1/plans/")) || path.ends_with("/archive") {
            let path = path.replace(['{', '}'], "");
            harness.send(request_with_token("", &method, &path, Value::Null)).await;
            expected.push(format!("{} {path}", method.to_uppercase()));
        }
    }
    harness.get("/v1/nodes").await;
    let entries = audit(&harness).await;
    let mut recorded: Vec<_> = entries
        .iter()
        .map(|it| format!("{} {}", it["method"].as_str().unwrap(), it["path"].as_str().unwrap()))
        .collect();
    recorded.sort();
    expected.sort();
    assert_eq!(recorded, expected);
    assert!(
        entries.iter().all(|it| it["caller"]["name"] != "" && it["status"].is_u64()),
        "{entries:?}"
    );
}

#[tokio::test]
async fn the_audit_trail_names_tokens_and_refusals_but_no_values() {
    let harness = deploy_two_projects().await;
    let token = create_token(&harness, "deploy", &["shop"]).await;
    let deploy = |name: &str, dry_run: bool| {
        json!({"dry_run": dry_run, "model": {"name": name, "networks": {"default": {"name": format!("{name}_default")}},
            "services": {"web": {"image": "web", "environment": {"KEY": "hidden"}}}}})
    };
    for (token, method, path, body) in [
        (token.as_str(), "post", "/v1/deployments", deploy("shop", true)),
        (&token, "post", "/v1/deployments", deploy("shop", false)),
        (&token, "post", "/v1/deployments", deploy("blog", true)),
        // A body that the route ignores does not make a dry run.
        (&token, "delete", "/v1/deployments/shop?volumes=true", json!({"dry_run": true})),
        (&token, "get", "/v1/grants", Value::Null),
        ("wrong", "get", "/v1/nodes", Value::Null),
    ] {
        send_with_token(&harness, token, method, path, body).await;
    }
    harness.post("/v1/secrets", json!({"name": "key", "value": "hidden"})).await;
    harness
        .post(
            "/v1/channels",
            json!({"name": "ops", "kind": "slack", "url": "https://example.com/hidden"}),
        )
        .await;
    harness
        .post(
            "/v1/channels",
            json!({"name": "https://example.com/hidden", "kind": "slack", "url": "ops"}),
        )
        .await;
    let entries = audit(&harness).await;
    let remote = entries.iter().filter(|it| it["caller"]["address"] == "192.0.2.9");
    let mut remote: Vec<_> = remote
        .map(|it| {
            format!(
                "{} {} {} {} {}",
                it["caller"]["name"], it["method"], it["project"], it["details"], it["status"]
            )
            .replace('"', "")
        })
        .collect();
    remote.sort();
    let expected = [
        " GET null null 401",
        "deploy-1 DELETE shop {volumes:true} 202",
        "deploy-1 GET null null 403",
        "deploy-1 POST blog {dry_run:true} 403",
        "deploy-1 POST shop null 202",
    ];
    assert_eq!(remote, expected);
    assert!(entries.iter().any(|it| it["path"] == "/v1/secrets" && it["details"]["name"] == "key"));
    let channels = harness.get("/v1/channels").await.json();
    assert_eq!(channels[0]["host"], "example.com");
    assert!(!json!([entries, channels]).to_string().contains("hidden"));
}

#[tokio::test]
async fn a_deploy_token_reads_only_the_audit_entries_of_its_projects() {
    let harness = deploy_two_projects().await;
    let token = create_token(&harness, "deploy", &["shop"]).await;
    send_with_token(&harness, &token, "delete", "/v1/deployments/shop", Value::Null).await;
    assert!(audit(&harness).await.iter().any(|it| it["project"] == "blog"));
    let page = send_with_token(&harness, &token, "get", "/v1/audit", Value::Null).await.json();
    let entries = page["entries"].as_array().unwrap();
    assert!(entries.iter().any(|it| it["method"] == "DELETE"), "{page}");
    assert!(
        entries.iter().all(|it| it["project"] == "shop" && it["caller"]["address"].is_null()),
        "{page}"
    );
    let reader = create_token(&harness, "read", &["shop"]).await;
    assert_eq!(
        send_with_token(&harness, &reader, "get", "/v1/audit", Value::Null).await.status,
        403
    );
}

#[tokio::test]
async fn a_deploy_token_names_no_path_and_no_repository_of_a_backup() {
    let harness = deploy_two_projects().await;
    let token = create_token(&harness, "deploy", &["*"]).await;
    for path in ["/v1/volume-backups/list", "/v1/volume-backups/restore"] {
        for body in
            [json!({"volume": "/etc"}), json!({"volume": "shop_data", "repository": "/tmp/other"})]
        {
            assert_eq!(
                send_with_token(&harness, &token, "post", path, body).await.status,
                403,
                "{path}"
            );
        }
    }
}

#[tokio::test]
async fn a_token_sees_the_history_and_the_problems_of_its_projects_only() {
    let harness = deploy_two_projects().await;
    let history = &harness.backend.history;
    let mut sample = Sample::default();
    for project in ["shop", "blog"] {
        let (at_ms, service) = (1_999_000, "web".to_owned());
        history.record_event(&wire::Event {
            at_ms,
            project: Some(project.into()),
            name: Some(project.into()),
            ..<_>::default()
        });
        history.record_exit(&wire::ContainerExit {
            at_ms,
            container: project.into(),
            project: project.into(),
            service,
            ..<_>::default()
        });
        sample.services.insert(format!("{project}/web"), wire::Usage::default());
        let port = json!([{"target": 80, "published": TAKEN_PORT.to_string(), "protocol": if project == "shop" { "tcp" } else { "udp" }}]);
        let model = json!({"name": project, "networks": {"default": {"name": format!("{project}_default")}},
            "services": {"api": {"image": "api", "ports": port}}});
        assert_eq!(harness.post("/v1/deployments", json!({"model": model})).await.status, 202);
        assert_eq!(
            harness
                .post("/v1/silences", json!({"subject": project, "ttl_ms": 60_000}))
                .await
                .status,
            201
        );
    }
    history.record_sample(WallTime(1_999_000), &sample);
    history.record_event(&wire::Event {
        id: 9,
        kind: wire::EventKind::AlertState,
        name: Some("certificate:blog".into()),
        ..<_>::default()
    });
    let token = create_token(&harness, "deploy", &["shop"]).await;
    for path in [
        "/v1/history/events",
        "/v1/history/exits",
        "/v1/history/usage",
        "/v1/status",
        "/v1/silences",
    ] {
        let everything = harness.get(path).await.json().to_string();
        assert!(everything.contains("blog"), "{path}: {everything}");
        let own =
            send_with_token(&harness, &token, "get", path, Value::Null).await.json().to_string();
        assert!(own.contains("shop") && !own.contains("blog"), "{path}: {own}");
    }
}

#[tokio::test]
async fn a_token_can_silence_its_projects_only_and_read_no_usage_of_nodes() {
    let harness = deploy_two_projects().await;
    let token = create_token(&harness, "deploy", &["shop"]).await;
    for (method, path, body) in [
        ("get", "/v1/history/usage?nodes=true", Value::Null),
        ("post", "/v1/silences", json!({"subject": "*", "ttl_ms": 1})),
        ("post", "/v1/silences", json!({"subject": "node:here", "ttl_ms": 1})),
        ("post", "/v1/silences", json!({"subject": "blog/web", "ttl_ms": 1})),
        ("delete", "/v1/silences?subject=blog", Value::Null),
    ] {
        send_with_token(&harness, &token, method, path, body).await.expect_problem(403, "denied");
    }
    let silence = |subject| {
        send_with_token(
            &harness,
            &token,
            "post",
            "/v1/silences",
            json!({"subject": subject, "ttl_ms": 1}),
        )
    };
    assert_eq!(silence("shop/web").await.status, 201);
    silence("shop/wbe").await.expect_problem(404, "not-found");
}
