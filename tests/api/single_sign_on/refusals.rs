//! Each reason for which a visitor gets no login, and what the visitor is told.

use hyper::Method;
use serde_json::json;

use super::{
    console::{Browser, Console, GROUP, new_secret},
    provider::{CLIENT_ID, NOW_SECONDS, Signing},
};
use crate::{
    access::{create_token, operations},
    client::request,
};

#[tokio::test]
async fn somebody_without_a_mapping_gets_nothing_and_is_audited() {
    let console = Console::start().await;
    console.map("group:shop%2Fweb", json!({"role": "read"})).await;
    console.provider.state().set_claims(&json!({"email": "eve@shop.test"}));
    let why =
        "eve@shop.test has no access to this console, and neither have the groups `/shop/web`";
    console.expect_refusal(why).await;
    let audit = console.harness.get("/v1/audit").await.json();
    let mut entries = audit["entries"].as_array().unwrap().iter();
    assert!(entries.any(|it| it["details"]["reason"] == why && it["status"] == 403), "{audit}");
}

#[tokio::test]
async fn a_token_with_a_wrong_claim_is_refused() {
    let console = Console::start().await;
    console.map(GROUP, json!({"role": "read"})).await;
    let valid = console.provider.state().claims.clone();
    for (changes, part) in [
        (json!({"email_verified": false}), "has not verified the address ada@shop.test"),
        (json!({"email_verified": null}), "`xms_edov` for Microsoft Entra"),
        (json!({"email": null}), "no valid email address"),
        (json!({"iat": NOW_SECONDS + 301}), "disagree: they differ by 301 s"),
        (json!({"iat": NOW_SECONDS - 301}), "correct the clock"),
        (json!({"exp": NOW_SECONDS}), "disagree: ID token expired"),
        (json!({"nonce": "of-another-browser"}), "nonce"),
        (json!({"iss": "https://other.test"}), "Invalid issuer"),
        (json!({"aud": "other"}), "Invalid audiences"),
        (json!({"aud": [CLIENT_ID, "other"]}), "issued to another client"),
        (json!({"azp": "other"}), "issued to another client"),
    ] {
        console.provider.state().set_claims(&changes);
        console.expect_refusal(part).await;
        console.provider.state().claims = valid.clone();
    }
    let tolerated = json!({"iat": NOW_SECONDS + 300, "aud": [CLIENT_ID, "api"], "azp": CLIENT_ID});
    console.provider.state().set_claims(&tolerated);
    console.sign_in().await;
}

#[tokio::test]
async fn a_token_needs_the_signature_of_a_published_key() {
    let console = Console::start().await;
    for signing in [Signing::OtherKey, Signing::ClientSecret, Signing::Unsigned] {
        console.provider.state().signing = signing;
        console.expect_refusal("not signed with a key that the identity provider publishes").await;
    }
}

#[tokio::test]
async fn a_code_works_once_and_only_in_its_own_browser() {
    let console = Console::start().await;
    let [own, other] = [console.visit_provider().await, console.visit_provider().await];
    let with_foreign_link = Browser { secret: own.secret.clone(), ..other.clone() };
    console.expect_refusal_of(&with_foreign_link, "started in another browser").await;
    let with_foreign_code = Browser { code: other.code, ..own.clone() };
    console.expect_refusal_of(&with_foreign_code, "invalid_grant").await;
    assert_eq!(console.finish(&own).await.status, 201);
    assert!(
        console.finish(&own).await.expect_problem(403, "denied").detail.contains("invalid_grant")
    );
}

#[tokio::test]
async fn a_wrong_client_secret_is_reported_and_not_repeated() {
    let console = Console::start().await;
    assert_eq!(console.set_provider(json!({"client_secret": "wrong-horse"})).await.status, 200);
    console.expect_refusal("invalid_client: (hidden) is wrong").await;
}

#[tokio::test]
async fn a_provider_that_is_down_lets_nobody_in_and_ends_nothing() {
    let mut console = Console::start().await;
    let secret = console.sign_in().await;
    let browser = console.visit_provider().await;
    console.provider.state().is_failing = true;
    console.expect_refusal_of(&browser, "it has responded with the status 503").await;
    console.provider.stop().await;
    console
        .expect_refusal_of(&browser, "can't reach the identity provider at https://127.0.0.1")
        .await;
    let started = console.step("start", json!({"secret": new_secret()})).await;
    assert!(
        started
            .expect_problem(403, "denied")
            .hint
            .contains("access tokens work without the provider")
    );
    assert!(console.access(&secret).await.is_some());
    assert!(console.access(&create_token(&console.harness, "read", &[]).await).await.is_some());
}

#[tokio::test]
async fn no_secret_is_sent_without_tls() {
    let console = Console::start().await;
    let plain = console.provider.issuer.replace("https:", "http:");
    console.provider.state().configuration["token_endpoint"] = json!(format!("{plain}/token"));
    console.expect_refusal("does not use HTTPS").await;
}

#[tokio::test]
async fn a_visitor_can_only_sign_in_and_send_little() {
    let console = Console::start().await;
    let mut open = vec![];
    for (method, path, ..) in operations() {
        let example = path.replace(['{', '}'], "");
        let method: Method = method.to_uppercase().parse().unwrap();
        if console.harness.send_remote(request(method, &example, None)).await.status != 401 {
            open.push(path);
        }
    }
    open.sort();
    assert_eq!(open, ["", "/finish", "/start"].map(|step| format!("/v1/console/sign-in{step}")));
    let short = console.step("start", json!({"secret": "fizz-login-short"})).await;
    short.expect_problem(422, "invalid");
    let long = console.step("start", json!({"secret": "a".repeat(20_000)})).await;
    long.expect_problem(413, "too-large");
}
