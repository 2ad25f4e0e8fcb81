//! A published console with a provider, and what its administrator and its visitors do.

use hyper::Method;
use serde_json::{Value, json};

use super::provider::{CLIENT_ID, CLIENT_SECRET, Provider};
use crate::{
    access::{deploy_two_projects, send_with_token},
    client::{HttpResponse, request},
    harness::Harness,
};

pub(super) const ADA: &str = "ada@shop.test";

/// The provider's `/shop/web`, as a part of a path.
pub(super) const GROUP: &str = "group:%2Fshop%2Fweb";

pub(super) struct Console {
    pub(super) harness: Harness,
    pub(super) provider: Provider,
}

/// A browser that has been at the provider.
#[derive(Clone)]
pub(super) struct Browser {
    pub(super) secret: String,
    pub(super) state: String,
    pub(super) code: String,
}

pub(super) fn new_secret() -> String {
    let mut bytes = [0; 32];
    fizz_io::random::fill(&mut bytes);
    format!("fizz-login-{}", hex::encode(bytes))
}

impl Console {
    /// It accepts `deploy`, and Ada may deploy `shop`.
    pub(super) async fn start() -> Self {
        let console =
            Self { harness: deploy_two_projects().await, provider: Provider::start().await };
        console.publish("console.test", "deploy").await;
        assert_eq!(console.set_provider(json!({})).await.status, 200);
        console.map(ADA, json!({"role": "deploy", "projects": ["shop"]})).await;
        console
    }

    pub(super) async fn put(&self, path: &str, body: Value) -> HttpResponse {
        self.harness.send(request(Method::PUT, path, Some(body))).await
    }

    pub(super) async fn publish(&self, host: &str, max_role: &str) {
        let response = self.put("/v1/console", json!({"host": host, "max_role": max_role})).await;
        assert_eq!(response.status, 200, "{:?}", response.body);
    }

    /// Sets the provider, with these settings in place of the right ones.
    pub(super) async fn set_provider(&self, changes: Value) -> HttpResponse {
        let mut settings = json!({
            "issuer": self.provider.issuer, "client_id": CLIENT_ID, "client_secret": format!("{CLIENT_SECRET}\n"),
            "roots": self.provider.root, "ttl_ms": 60_000,
        });
        settings.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        self.put("/v1/console/provider", settings).await
    }

    pub(super) async fn map(&self, whom: &str, mapping: Value) {
        let response = self.put(&format!("/v1/console/mappings/{whom}"), mapping).await;
        assert_eq!(response.status, 200, "{:?}", response.body);
    }

    pub(super) async fn remove(&self, path: &str) {
        assert_eq!(self.harness.delete(path).await.status, 204);
    }

    /// Sends a step of a sign-in, without a credential.
    pub(super) async fn step(&self, name: &str, body: Value) -> HttpResponse {
        let path = format!("/v1/console/sign-in/{name}");
        self.harness.send_remote(request(Method::POST, &path, Some(body))).await
    }

    pub(super) async fn visit_provider(&self) -> Browser {
        let secret = new_secret();
        let started = self.step("start", json!({"secret": secret})).await;
        assert_eq!(started.status, 200, "{:?}", started.body);
        let started = started.json();
        let code = self.provider.authorize(started["url"].as_str().unwrap());
        Browser { secret, state: started["state"].as_str().unwrap().to_owned(), code }
    }

    pub(super) async fn finish(&self, Browser { secret, state, code }: &Browser) -> HttpResponse {
        let body =
            json!({"attempt": {"secret": secret}, "state": state, "authorization_code": code});
        self.step("finish", body).await
    }

    /// Returns the credential.
    pub(super) async fn sign_in(&self) -> String {
        let browser = self.visit_provider().await;
        let response = self.finish(&browser).await;
        assert_eq!(response.status, 201, "{:?}", response.body);
        browser.secret
    }

    /// Checks that a browser gets no login, and an error whose cause or hint has this text.
    pub(super) async fn expect_refusal_of(&self, browser: &Browser, part: &str) {
        let problem = self.finish(browser).await.expect_problem(403, "denied");
        let text = format!("{}; {}", problem.detail, problem.hint);
        assert!(text.contains(part) && !text.contains("horse"), "{text}");
        assert_eq!(self.access(&browser.secret).await, None);
    }

    pub(super) async fn expect_refusal(&self, part: &str) {
        self.expect_refusal_of(&self.visit_provider().await, part).await;
    }

    /// What a credential may do. `None` if it is refused.
    pub(super) async fn access(&self, secret: &str) -> Option<Value> {
        let response =
            send_with_token(&self.harness, secret, "get", "/v1/access", Value::Null).await;
        assert!([200, 401].contains(&response.status.as_u16()), "{:?}", response.body);
        (response.status == 200).then(|| response.json())
    }
}
