//! What an administrator can set as the provider and as mappings.

use serde_json::json;

use super::console::{ADA, Console, GROUP};

#[tokio::test]
async fn the_issuer_gets_the_providers_own_spelling_and_the_secret_is_never_shown() {
    let console = Console::start().await;
    let issuer = &console.provider.issuer;
    for suffix in ["/", "/.well-known/openid-configuration"] {
        let set = console.set_provider(json!({"issuer": format!("{issuer}{suffix}")})).await;
        assert_eq!(set.json()["issuer"], *issuer);
    }
    let with_slash = json!(format!("{issuer}/"));
    console.provider.state().configuration["issuer"] = with_slash.clone();
    console.provider.state().claims["iss"] = with_slash.clone();
    console.provider.state().configuration["scopes_supported"] = json!(["openid", "email"]);
    assert_eq!(console.set_provider(json!({})).await.status, 200);
    console.sign_in().await;
    let shown = console.harness.get("/v1/console/provider").await.json();
    assert_eq!([&shown["issuer"], &shown["scopes"]], [&with_slash, &json!(["email", "profile"])]);
    assert_eq!(shown["redirect_uri"], "https://console.test/sign-in/callback");
    let secrets = console.harness.get("/v1/secrets").await.json();
    assert!(!shown.to_string().contains("horse") && secrets == json!([]), "{shown} {secrets}");
}

#[tokio::test]
async fn a_provider_that_cannot_work_is_not_stored() {
    let console = Console::start().await;
    let secret = console.sign_in().await;
    let expect_error = async |changes, part: &str| {
        let response = console.set_provider(changes).await;
        let text = String::from_utf8_lossy(&response.body);
        assert!(response.status.is_client_error() && text.contains(part), "{text}");
    };
    let issuer = &console.provider.issuer;
    let other_root = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    for (changes, part) in [
        (json!({"issuer": issuer.replace("https:", "http:")}), "begins with `https://`"),
        (json!({"issuer": issuer.replace("//", "//me:word@")}), "without a user"),
        (json!({"issuer": issuer.replace("shop", "blog")}), "it has the status 404"),
        (json!({"roots": other_root.cert.pem()}), "invalid peer certificate"),
        (json!({"roots": other_root.signing_key.serialize_pem()}), "without a private key"),
        (json!({"roots": "nonsense"}), "not a PEM certificate"),
        (json!({"client_secret": "\n"}), "client_secret: use one line"),
        (json!({"ttl_ms": u64::MAX}), "at most 30 days"),
    ] {
        expect_error(changes, part).await;
    }
    console.provider.state().configuration["authorization_endpoint"] = json!("javascript:alert(1)");
    expect_error(json!({}), "does not use HTTPS").await;
    console.provider.state().configuration["issuer"] = json!("https://id.test/{tenantid}/v2.0");
    expect_error(json!({}), "calls itself `https://id.test/{tenantid}/v2.0`").await;
    assert!(console.access(&secret).await.is_some());
}

#[tokio::test]
async fn a_mapping_gives_no_more_than_the_console_can_accept() {
    let console = Console::start().await;
    for (whom, mapping) in [
        (ADA, json!({"role": "admin"})),
        (ADA, json!({"role": "deploy", "trusted": true})),
        (ADA, json!({"role": "read", "allow": ["build"]})),
        (ADA, json!({"role": "read", "projects": ["Shop"]})),
        ("*@shop.test", json!({"role": "read"})),
        ("developers", json!({"role": "read"})),
    ] {
        let response = console.put(&format!("/v1/console/mappings/{whom}"), mapping.clone()).await;
        assert!([400, 422].contains(&response.status.as_u16()), "{whom}: {mapping}");
    }
    console
        .harness
        .delete("/v1/console/mappings/bob@shop.test")
        .await
        .expect_problem(404, "not-found");
    console.map(GROUP, json!({"role": "read"})).await;
    let expected = json!([
        {"name": ADA, "role": "deploy", "projects": ["shop"], "allow": []},
        {"name": "group:/shop/web", "role": "read", "projects": ["*"], "allow": []},
    ]);
    assert_eq!(console.harness.get("/v1/console/mappings").await.json(), expected);
}
