//! HTTP routes and certificates. `tests/e2e/http` tests them with a proxy and an authority.

use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::{Value, json};

use crate::{client::HttpResponse, harness::Harness};

/// Deploys a project whose service has these routes.
async fn deploy(harness: &Harness, project: &str, routes: Value) -> HttpResponse {
    let web = json!({"image": "web", "expose": ["80"], "x-fizz": {"http": routes}});
    let networks = json!({"default": {"name": format!("{project}_default")}});
    harness
        .post(
            "/v1/deployments",
            json!({"model": {"name": project, "services": {"web": web}, "networks": networks}}),
        )
        .await
}

/// A self-signed certificate for these hosts, and its key. The harness's clock is in January 1970.
fn certificate(hosts: &[&str], not_after_year: i32) -> (String, String) {
    let mut params =
        CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    (params.not_before, params.not_after) =
        (date_time_ymd(1970, 1, 1), date_time_ymd(not_after_year, 1, 1));
    let key = KeyPair::generate().unwrap();
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

#[tokio::test]
async fn two_projects_cannot_have_one_route_unless_it_comes_from_labels() {
    let harness = Harness::new();
    let labelled = json!([{"host": "shop.example.com", "from": "traefik"}]);
    assert_eq!(deploy(&harness, "shop", json!(["shop.example.com"])).await.status, 202);
    let refused =
        deploy(&harness, "copy", json!(["shop.example.com"])).await.expect_problem(409, "conflict");
    assert!(
        refused.detail.contains("shop/web already has a route for shop.example.com"),
        "{refused:?}"
    );
    assert_eq!(deploy(&harness, "api", json!(["shop.example.com/api"])).await.status, 202);

    let plan = deploy(&harness, "copy", labelled).await.json()["plan"].to_string();
    assert!(plan.contains("shop/web already has a route for shop.example.com"), "{plan}");
    let routes = harness.get("/v1/http/routes").await.json();
    let routes = routes.as_array().unwrap().iter();
    let routes: Vec<Value> = routes
        .map(|route| json!([route["name"], route["service"], route["shadowed_by"]]))
        .collect();
    let expected = [
        json!(["shop.example.com", "shop/web", null]),
        json!(["shop.example.com", "copy/web", "shop/web"]),
        json!(["shop.example.com/api", "api/web", null]),
    ];
    assert_eq!(routes, expected);

    let denial =
        json!([{"host": "shop.example.com", "path": "/api", "deny": true, "from": "caddy"}]);
    let plan = deploy(&harness, "denied", denial).await.json()["plan"].to_string();
    assert!(plan.contains("api/web already has a route for shop.example.com/api"), "{plan}");
}

#[tokio::test]
async fn an_added_certificate_serves_the_hosts_that_it_covers_and_its_key_is_never_returned() {
    let harness = Harness::new();
    deploy(&harness, "shop", json!(["shop.example.com"])).await;
    let missing = &harness.get("/v1/certificates").await.json()[0];
    assert_eq!(
        (&missing["state"], &missing["services"]),
        (&json!("missing"), &json!(["shop/web"]))
    );
    assert!(missing["advice"].as_str().unwrap().contains("fizz cert account"));

    let (chain, key) = certificate(&["example.com", "*.example.com"], 1971);
    let added = harness.post("/v1/certificates", json!({"pem": format!("{key}{chain}")})).await;
    assert_eq!(added.status, 201, "{:?}", added.body);
    let listed = harness.get("/v1/certificates").await.json();
    assert_eq!(listed, json!([added.json()]));
    assert_eq!(
        (&listed[0]["name"], &listed[0]["services"]),
        (&json!("example.com"), &json!(["shop/web"]))
    );
    assert!(!listed.to_string().contains("PRIVATE"));
    assert_eq!(harness.get("/v1/http/routes").await.json()[0]["certificate"], "valid");
    harness
        .post("/v1/certificates/shop.example.com/renew", json!({}))
        .await
        .expect_problem(409, "conflict");

    assert_eq!(harness.delete("/v1/certificates/example.com").await.status, 204);
    harness.delete("/v1/certificates/example.com").await.expect_problem(404, "not-found");
    assert_eq!(harness.get("/v1/http/routes").await.json()[0]["certificate"], "missing");
}

#[tokio::test]
async fn a_certificate_that_clients_would_refuse_is_not_added() {
    let harness = Harness::new();
    let ((chain, key), (_, other_key)) =
        (certificate(&["a.test"], 1971), certificate(&["a.test"], 1971));
    let joined = |(chain, key): (String, String)| chain + &key;
    for (body, reason) in [
        (json!({"pem": chain}), "no unencrypted PEM private key"),
        (json!({"pem": key}), "no PEM certificate"),
        (json!({"pem": format!("{chain}{other_key}")}), "key"),
        (json!({"pem": joined(certificate(&["a.test"], 1970))}), "has expired"),
        (json!({"pem": joined(certificate(&[], 1971))}), "subjectAltName"),
        (json!({"pem": format!("{chain}{key}"), "authority_for": "test"}), "CA:TRUE"),
    ] {
        let refused = harness.post("/v1/certificates", body).await.expect_problem(422, "invalid");
        assert!(refused.problems[0].contains(reason), "{refused:?}");
    }
    assert_eq!(harness.get("/v1/certificates").await.json(), json!([]));
}

#[tokio::test]
async fn an_invalid_account_is_refused_with_all_its_problems() {
    let harness = Harness::new();
    harness.get("/v1/acme/account").await.expect_problem(404, "not-found");
    let account = json!({"email": "ops", "directory": "http://127.0.0.1/dir", "external_id": "7"});
    let refused = harness.post("/v1/acme/account", account).await.expect_problem(422, "invalid");
    assert_eq!(refused.problems.len(), 3, "{refused:?}");
}

#[tokio::test]
async fn a_proxy_in_the_hosts_network_keeps_the_ports() {
    let harness = Harness::new();
    harness.deploy("edge", json!({"proxy": {"image": "traefik:v3", "network_mode": "host"}})).await;
    let warnings =
        deploy(&harness, "shop", json!(["shop.example.com"])).await.json()["plan"]["warnings"]
            .to_string();
    assert!(warnings.contains("edge/proxy publishes port 443"), "{warnings}");
}
