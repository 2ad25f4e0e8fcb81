//! Logins through an identity provider: who gets one, with which rights, and when it ends.

mod console;
mod provider;
mod refusals;
mod settings;

use hyper::Method;
use serde_json::{Value, json};

use crate::{
    access::{request_with_token, send_with_token},
    client::request,
};
use console::{ADA, Console, GROUP, new_secret};
use provider::parameters;

#[tokio::test]
async fn a_login_has_the_rights_of_its_mapping_and_the_name_of_its_person() {
    let console = Console::start().await;
    let harness = &console.harness;
    let options = harness.send_remote(request(Method::GET, "/v1/console/sign-in", None)).await;
    assert_eq!(options.json(), json!({"provider": "127.0.0.1"}));
    let secret = console.sign_in().await;
    let access = console.access(&secret).await.unwrap();
    assert_eq!([&access["person"], &access["role"]], [ADA, "deploy"]);
    assert_eq!([&access["projects"], &access["trusted"]], [&json!(["shop"]), &json!(false)]);
    assert_eq!(access["expires_ms"], 2_060_000);
    assert_eq!(harness.get("/v1/grants").await.json()[0]["person"], ADA);
    for (project, is_allowed) in [("shop", true), ("blog", false)] {
        let path = format!("/v1/deployments/{project}/actions");
        let stop =
            send_with_token(harness, &secret, "post", &path, json!({"action": "stop"})).await;
        assert_eq!(stop.status.is_success(), is_allowed, "{:?}", stop.body);
    }

    let audit = harness.get("/v1/audit").await.json();
    let entries = audit["entries"].as_array().unwrap().iter();
    let own = entries.filter(|entry| entry["caller"]["name"] == ADA);
    let mut paths: Vec<_> = own.map(|entry| entry["path"].as_str().unwrap()).collect();
    paths.sort_unstable();
    let actions = ["/v1/deployments/blog/actions", "/v1/deployments/shop/actions"];
    assert_eq!(paths, ["/v1/console/sign-in/finish", actions[0], actions[1]]);
    for hidden in ["horse", "code-", &secret] {
        assert!(!audit.to_string().contains(hidden), "{hidden}: {audit}");
    }
}

#[tokio::test]
async fn the_provider_gets_a_challenge_and_the_consoles_own_address_but_no_secret() {
    let console = Console::start().await;
    let secret = new_secret();
    let started = console.step("start", json!({"secret": secret, "port": 8443})).await.json();
    let url = started["url"].as_str().unwrap();
    let query = parameters(url.split_once('?').unwrap().1);
    assert_eq!(query["redirect_uri"], "https://console.test:8443/sign-in/callback");
    assert_eq!(query["scope"], "openid email profile groups");
    assert_eq!([&query["response_type"], &query["code_challenge_method"]], ["code", "S256"]);
    assert_eq!(started["state"], query["state"]);
    assert!(!url.contains(&secret[11..]) && !url.contains("horse"), "{url}");
}

#[tokio::test]
async fn claims_may_be_only_at_the_user_info_endpoint() {
    let console = Console::start().await;
    console.map(GROUP, json!({"role": "deploy", "projects": ["blog"]})).await;
    let absent = json!({"email": null, "email_verified": null, "groups": null});
    console.provider.state().set_claims(&absent);
    console.provider.state().user_info =
        json!({"sub": "7", "email": ADA, "email_verified": "true", "groups": "/shop/web"});
    let access = console.access(&console.sign_in().await).await.unwrap();
    assert_eq!(access["projects"], json!(["blog", "shop"]));
    console.provider.state().user_info["sub"] = json!("8");
    console.expect_refusal("describes another person").await;
}

#[tokio::test]
async fn a_broken_user_info_endpoint_matters_only_if_a_group_is_mapped() {
    let console = Console::start().await;
    console.provider.state().set_claims(&json!({"groups": null}));
    console.provider.state().user_info = Value::Null;
    console.sign_in().await;
    console.map(GROUP, json!({"role": "read"})).await;
    console.expect_refusal("invalid response").await;
}

#[tokio::test]
async fn a_new_key_thousands_of_groups_and_a_secret_in_the_body_work() {
    let console = Console::start().await;
    console.sign_in().await;
    console.provider.state().rotate_key();
    let groups: Vec<_> = (0..5000).map(|number| format!("group-{number}")).collect();
    console.provider.state().set_claims(&json!({"email": "bob@shop.test", "groups": groups}));
    console.provider.state().configuration["token_endpoint_auth_methods_supported"] =
        json!(["client_secret_post"]);
    console.expect_refusal("`group-19` and 4980 more").await;
    console.map("group:group-4999", json!({"role": "read"})).await;
    assert_eq!(console.access(&console.sign_in().await).await.unwrap()["role"], "read");
}

#[tokio::test]
async fn the_limit_of_the_console_holds() {
    let console = Console::start().await;
    console.map(ADA, json!({"role": "deploy", "allow": ["build", "data"]})).await;
    let before = console.sign_in().await;
    assert_eq!(console.access(&before).await.unwrap()["allow"], json!(["build", "data"]));
    console.publish("console.test", "read").await;
    let access = console.access(&console.sign_in().await).await.unwrap();
    assert_eq!(access["role"], "read");
    assert!(access["allow"].as_array().is_none_or(Vec::is_empty), "{access}");
    console.publish("console.test", "deploy").await;
    assert_eq!(console.access(&before).await, None);
}

#[tokio::test]
async fn a_login_and_its_streams_end_with_its_mapping_and_do_not_return() {
    let mut console = Console::start().await;
    let mapping = json!({"role": "deploy", "projects": ["shop"]});
    let secret = console.sign_in().await;
    console.map(ADA, mapping.clone()).await;
    console.map("bob@shop.test", mapping.clone()).await;
    console.remove("/v1/console/mappings/bob@shop.test").await;
    let connection = console.harness.connect_remote().await;
    let events = request_with_token(&secret, "get", "/v1/events", Value::Null);
    let mut events = console.harness.open_stream_on(connection, events).await;

    console.remove("/v1/console/mappings/ADA@shop.test").await;
    assert!(events.ends_with_error().await);
    console.map(ADA, mapping).await;
    assert_eq!(console.access(&secret).await, None);
    assert_eq!(console.harness.get("/v1/grants").await.json(), json!([]));

    let secret = console.sign_in().await;
    console.map(ADA, json!({"role": "read", "projects": ["shop"]})).await;
    assert_eq!(console.access(&secret).await, None);
}

#[tokio::test]
async fn a_login_ends_with_the_provider_and_with_the_console() {
    let console = Console::start().await;
    let secret = console.sign_in().await;
    let on_its_way = console.visit_provider().await;
    assert_eq!(console.set_provider(json!({})).await.status, 200);
    assert_eq!(console.access(&secret).await, None);
    console.expect_refusal_of(&on_its_way, "before the provider was changed").await;

    let secret = console.sign_in().await;
    console.publish("other.test", "deploy").await;
    assert_eq!(console.access(&secret).await, None);

    let secret = console.sign_in().await;
    console.remove("/v1/console").await;
    console.step("start", json!({"secret": new_secret()})).await.expect_problem(404, "not-found");
    console.publish("other.test", "deploy").await;
    assert_eq!(console.access(&secret).await, None);

    let secret = console.sign_in().await;
    console.remove("/v1/console/provider").await;
    assert_eq!(console.access(&secret).await, None);
    assert_eq!(console.harness.get("/v1/console/sign-in").await.json(), json!({"provider": null}));
    assert_eq!(console.harness.backend.views.latest().state.secrets().iter().count(), 0);
}

#[tokio::test]
async fn a_login_can_be_revoked_and_signed_out_of() {
    let console = Console::start().await;
    let [revoked, left, other] =
        [console.sign_in().await, console.sign_in().await, console.sign_in().await];
    let name = console.access(&revoked).await.unwrap()["name"].take();
    console.remove(&format!("/v1/grants/{}", name.as_str().unwrap())).await;
    // The connection of a login that ends may be closed before its response.
    let connection = console.harness.connect_remote().await;
    let logout = request_with_token(&left, "post", "/v1/console/logout", Value::Null);
    drop(fizz_io::http_client::send(connection, logout).await);
    assert_eq!([console.access(&revoked).await, console.access(&left).await], [None, None]);
    assert!(console.access(&other).await.is_some());
}

#[tokio::test]
async fn one_person_has_a_limited_number_of_logins() {
    let console = Console::start().await;
    for _ in 0..64 {
        console.sign_in().await;
    }
    let refused = console.finish(&console.visit_provider().await).await;
    assert!(refused.expect_problem(409, "conflict").detail.contains("limit of 64 logins"));
    console.map("bob@shop.test", json!({"role": "read"})).await;
    console.provider.state().set_claims(&json!({"email": "bob@shop.test"}));
    console.sign_in().await;
}
