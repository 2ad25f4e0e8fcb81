//! Remote clients with access tokens: what they may see and change. Connections are not encrypted here;
//! `tests/e2e/cluster` tests them with TLS.

use bytes::Bytes;
use fizz_api::Limits;
use fizz_model::AccessToken;
use http_body_util::Full;
use hyper::{Method, Request, StatusCode};
use serde_json::{Value, json};

use crate::{
    client::{HttpResponse, request},
    harness::Harness,
};

/// A node with the projects `shop` and `blog`.
pub(crate) async fn deploy_two_projects() -> Harness {
    let harness = Harness::new();
    for project in ["shop", "blog"] {
        harness.deploy(project, json!({"web": {"image": "web"}})).await;
    }
    harness
}

/// Creates a token for the given projects, or for all if there are none.
pub(crate) async fn create_token(harness: &Harness, role: &str, projects: &[&str]) -> String {
    let name = format!("{role}-{}", projects.len());
    create_grant(
        harness,
        json!({"name": name, "role": role, "projects": projects, "ttl_ms": 60_000}),
    )
    .await
}

/// Creates a token for changes that may also reach beyond a project.
async fn create_trusted_token(harness: &Harness) -> String {
    create_grant(
        harness,
        json!({"name": "trusted", "role": "deploy", "trusted": true, "ttl_ms": 60_000}),
    )
    .await
}

pub(crate) async fn create_grant(harness: &Harness, body: Value) -> String {
    let created = harness.post("/v1/grants", body).await;
    assert_eq!(created.status, 201, "{:?}", created.body);
    created.json()["token"].as_str().unwrap().to_owned()
}

/// Sends a request of a remote client with this token.
pub(crate) async fn send_with_token(
    harness: &Harness,
    token: &str,
    method: &str,
    path: &str,
    body: Value,
) -> HttpResponse {
    harness.send_remote(request_with_token(token, method, path, body)).await
}

/// A request with this token, and with this body unless it is null.
pub(crate) fn request_with_token(
    token: &str,
    method: &str,
    path: &str,
    body: Value,
) -> Request<Full<Bytes>> {
    let body = Some(body).filter(|body| !body.is_null());
    let mut request = request(method.to_uppercase().parse().unwrap(), path, body);
    let value = format!("Bearer {token}").parse().unwrap();
    request.headers_mut().insert("authorization", value);
    request
}

/// Every operation of the OpenAPI document: method, path, and the role and the scope that it needs.
pub(crate) fn operations() -> Vec<(String, String, String, String)> {
    let document = serde_json::to_value(fizz_api::document()).unwrap();
    let paths = document["paths"].as_object().unwrap().iter();
    let operations = paths.flat_map(|(path, item)| {
        let methods = ["get", "post", "put", "delete"].into_iter();
        methods.filter_map(move |method| {
            let right = &item.get(method)?["x-fizz-right"];
            let text = |name: &str| right[name].as_str().unwrap().to_owned();
            Some((method.to_owned(), path.clone(), text("role"), text("scope")))
        })
    });
    operations.collect()
}

#[tokio::test]
async fn responses_contain_nothing_of_projects_outside_a_tokens_grant() {
    let harness = deploy_two_projects().await;
    let (unlimited, limited) = (
        create_token(&harness, "read", &[]).await,
        create_token(&harness, "read", &["shop"]).await,
    );
    let mut paths_with_projects = 0;
    for (method, path, _, scope) in operations() {
        // These responses are streams: of events, or from the container runtime, which does not exist here. Other
        // tests have them, also in `tests/e2e/cluster/access.rs`.
        let is_stream = ["/v1/events", "/v1/logs", "/v1/stats"].contains(&path.as_str());
        if scope != "filtered" || method != "get" || is_stream {
            continue;
        }
        let path = path.replace("{name}", "none");
        let body = |response: HttpResponse| String::from_utf8_lossy(&response.body).into_owned();
        let complete = send_with_token(&harness, &unlimited, "get", &path, Value::Null).await;
        let filtered = send_with_token(&harness, &limited, "get", &path, Value::Null).await;
        let (complete, filtered) = (body(complete), body(filtered));
        assert!(!filtered.contains("blog"), "{path}: {filtered}");
        if complete.contains("blog") {
            assert!(filtered.contains("shop"), "{path}: {filtered}");
            paths_with_projects += 1;
        }
    }
    assert!(
        4 <= paths_with_projects,
        "expected deployments, services, containers and metrics: {paths_with_projects}"
    );
    let own_container =
        send_with_token(&harness, &limited, "get", "/v1/containers/shop-web-1", Value::Null).await;
    assert_eq!(own_container.status, 200);
}

#[tokio::test]
async fn logs_contain_nothing_of_projects_outside_a_tokens_grant() {
    let harness = Harness::new();
    for project in ["shop", "blog"] {
        harness.deploy(project, json!({"web": {"image": "web", "scale": 2}})).await;
    }
    for projects in [&[][..], &["shop"]] {
        let token = create_token(&harness, "read", projects).await;
        // Without a container runtime, a warning stands for each container's lines.
        for path in ["/v1/logs", "/v1/logs?service=web"] {
            let response = send_with_token(&harness, &token, "get", path, Value::Null).await;
            let text = String::from_utf8_lossy(&response.body);
            assert!(text.contains("shop-web-1"), "{path}: {text}");
            assert_eq!(text.contains("blog"), projects.is_empty(), "{path}: {text}");
        }
    }
}

#[tokio::test]
async fn errors_reveal_no_container_or_service_outside_a_tokens_grant() {
    let harness = Harness::new();
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    harness.deploy("blog", json!({"ledger": {"image": "web"}})).await;
    let token = create_token(&harness, "read", &["shop"]).await;
    let misspelled = harness.get("/v1/logs?container=blog-ledger-2").await;
    assert!(String::from_utf8_lossy(&misspelled.body).contains("blog-ledger-1"));
    for query in
        ["container=blog-ledger-2", "container=blog-ledger-1", "project=shop&service=ledger"]
    {
        let path = format!("/v1/logs?{query}");
        let response = send_with_token(&harness, &token, "get", &path, Value::Null).await;
        let problem = format!("{:?}", response.expect_problem(404, "not-found"));
        assert!(query.ends_with("-1") || !problem.contains("blog-ledger-1"), "{problem}");
    }
}

/// The reason for which a token is refused.
async fn authentication_error(harness: &Harness, token: &str) -> String {
    let response = send_with_token(harness, token, "get", "/v1/nodes", Value::Null).await;
    assert_eq!(response.headers["www-authenticate"], "Bearer");
    response.expect_problem(401, "unauthenticated").detail
}

#[tokio::test]
async fn requests_without_a_valid_token_are_refused_with_the_reason() {
    let harness = deploy_two_projects().await;
    let valid = create_token(&harness, "read", &[]).await;
    assert_eq!(
        send_with_token(&harness, &valid, "get", "/v1/nodes", Value::Null).await.status,
        200
    );
    let without_token = harness.send_remote(request(Method::GET, "/v1/nodes", None)).await;
    let detail = without_token.expect_problem(401, "unauthenticated").detail;
    assert_eq!(detail, "the request has no access token");
    let truncated = authentication_error(&harness, &valid[..50]).await;
    assert!(truncated.contains("110 characters, but this has only 50"), "{truncated}");
    let parsed: AccessToken = valid.parse().unwrap();
    let wrong_secret = AccessToken::new(parsed.id, parsed.authority, [1; 32].into()).text();
    assert_eq!(authentication_error(&harness, &wrong_secret).await, "the access token was revoked");
    assert_eq!(harness.delete("/v1/grants/read-0").await.status, 204);
    assert_eq!(authentication_error(&harness, &valid).await, "the access token was revoked");
    harness.delete("/v1/grants/read-0").await.expect_problem(404, "not-found");
    let unknown = harness.send_remote(request(Method::GET, "/no/such/path", None)).await;
    assert_eq!(
        unknown.status,
        StatusCode::UNAUTHORIZED,
        "unauthenticated clients must not learn which paths exist"
    );
}

#[tokio::test]
async fn a_token_has_a_unique_name_and_its_secret_is_returned_once() {
    let harness = Harness::new();
    let token = create_token(&harness, "deploy", &["shop", "shop-*"]).await;
    let body = json!({"name": "deploy-2", "role": "read", "ttl_ms": 1000});
    let conflict = harness.post("/v1/grants", body).await.expect_problem(409, "conflict");
    assert!(conflict.detail.contains("fizz access revoke deploy-2"), "{conflict:?}");
    let listed = harness.get("/v1/grants").await;
    let grant = listed.json()[0].clone();
    assert_eq!(
        (&grant["role"], &grant["projects"]),
        (&json!("deploy"), &json!(["shop", "shop-*"]))
    );
    assert!(!String::from_utf8_lossy(&listed.body).contains(&token[20..60]));
}

#[tokio::test]
async fn a_token_needs_nodes_that_can_read_its_grant() {
    let harness = Harness::with_version("0.1.0", Limits::default());
    let body = json!({"name": "ci", "role": "read", "ttl_ms": 1000});
    let refused = harness.post("/v1/grants", body).await.expect_problem(409, "conflict");
    assert_eq!(refused.detail, "access tokens need all nodes on 0.2: here has 0.1.0");
}

#[tokio::test]
async fn a_stream_ends_when_its_token_is_revoked() {
    let mut harness = deploy_two_projects().await;
    let token = create_token(&harness, "read", &["shop"]).await;
    let mut request = request(Method::GET, "/v1/events?since=1000", None);
    let value = format!("Bearer {token}").parse().unwrap();
    request.headers_mut().insert("authorization", value);
    let stream = harness.connect_remote().await;
    let mut events = harness.open_stream_on(stream, request).await;
    assert_ne!(events.event().await.2["project"], "blog");
    assert_eq!(harness.delete("/v1/grants/read-1").await.status, 204);
    while let Some(line) = events.next().await {
        assert!(!line.contains("blog"), "{line}");
    }
}

/// A model of the project `shop_model`.
fn shop_model(web: Value) -> Value {
    json!({"name": "shop", "services": {"web": web}, "networks": {"default": {"name": "shop_default"}}})
}

const PROJECT: &str = "/v1/deployments/shop";
const RUN: &str = "/v1/deployments/shop/services/web/run";
const CONTAINER: &str = "/v1/containers/shop-web-1";

#[tokio::test]
async fn an_untrusted_token_deploys_an_ordinary_project_and_works_in_it() {
    let harness = Harness::new();
    let token = create_token(&harness, "deploy", &["shop"]).await;
    let mut model = shop_model(json!({
        "image": "web", "ports": [{"target": 80, "published": "8080"}],
        "secrets": [{"source": "key"}], "volumes": [{"type": "volume", "source": "data", "target": "/data"}],
        "pre_start": [{"command": ["migrate"]}],
    }));
    model["secrets"] = json!({"key": {"name": "shop_key", "file": "/src/key"}});
    model["volumes"] = json!({"data": {"name": "shop_data"}});
    let mut body = json!({"model": model, "secrets": {"key": "a2V5"}, "dry_run": true});
    let plan =
        send_with_token(&harness, &token, "post", "/v1/deployments", body.clone()).await.json();
    assert_eq!(plan["errors"], json!([]));
    body["dry_run"] = false.into();
    // Simulated containers never exit, so no container would start after an init container.
    body["model"]["services"]["web"].as_object_mut().unwrap().shift_remove("pre_start");
    for _ in 0..2 {
        let deployed =
            send_with_token(&harness, &token, "post", "/v1/deployments", body.clone()).await;
        assert_eq!(deployed.status, 202, "{:?}", deployed.body);
        body["model"]["services"]["web"]["image"] = "web:2".into();
    }
    for (method, path, body, status) in [
        ("post", format!("{PROJECT}/rollback"), json!({"version": 1}), 202),
        (
            "post",
            RUN.to_owned(),
            json!({"command": ["sh"], "name": "shop-shell", "detach": true}),
            201,
        ),
        // There is no container runtime.
        ("post", format!("{CONTAINER}/exec"), json!({"command": ["sh"], "detach": true}), 503),
        ("get", format!("{CONTAINER}/archive?path=/"), Value::Null, 503),
        ("delete", format!("{PROJECT}?images=local"), Value::Null, 202),
    ] {
        let response = send_with_token(&harness, &token, method, &path, body).await;
        assert_eq!(response.status, status, "{method} {path}: {:?}", response.body);
    }
}

#[tokio::test]
async fn a_backup_of_a_volume_needs_a_trusted_token_its_secret_and_nodes_that_make_it() {
    let mut model = shop_model(json!({"image": "web"}));
    let backup = json!({"to": "/srv/backups", "secrets": {"password": "word"}});
    model["volumes"] = json!({"data": {"name": "shop_data", "x-fizz": {"backup": backup}}});
    model["secrets"] = json!({"word": {"name": "word", "external": true}});
    let (harness, body) = (Harness::new(), json!({"model": model}));
    let token = create_token(&harness, "deploy", &["shop"]).await;
    let response = send_with_token(&harness, &token, "post", "/v1/deployments", body.clone()).await;
    let problem = format!("{:?}", response.expect_problem(403, "denied"));
    assert!(
        problem.contains("volumes.data.x-fizz.backup: reaches outside the project"),
        "{problem}"
    );
    for (harness, reason) in [
        (harness, "its backup needs the secret `word`"),
        (Harness::with_version("0.2.0+form.5", Limits::default()), "need all nodes on 0.2"),
    ] {
        let response = harness.post("/v1/deployments", body.clone()).await;
        let problem = response.expect_problem(409, "conflict");
        assert!(problem.detail.contains(reason), "{problem:?}");
    }
}

#[tokio::test]
async fn only_trusted_tokens_can_reach_beyond_a_project() {
    let deploy = |web: Value| json!({"model": shop_model(web)});
    let deploy_with = |key: &str, value: Value| {
        let mut body = deploy(json!({"image": "web"}));
        body[key] = value;
        body
    };
    let mut foreign_network = deploy(json!({"image": "web"}));
    foreign_network["model"]["networks"]["a_default"] = json!({"name": "shop_a_default"});
    let login = json!([{"registry": "r.example", "username": "ann", "password": "hunter2"}]);
    let bind = json!([{"type": "bind", "source": "/", "target": "/host"}]);
    let (deployments, exec) = ("/v1/deployments".to_owned(), format!("{CONTAINER}/exec"));
    for (method, path, body, reason) in [
        (
            "post",
            deployments.clone(),
            deploy(json!({"image": "web", "privileged": true})),
            "web.privileged",
        ),
        ("post", deployments.clone(), foreign_network, "network `shop_a_default` belongs to"),
        (
            "post",
            deployments.clone(),
            deploy_with("images", json!({"web": "sha256:1"})),
            "services.web.image",
        ),
        ("post", deployments, deploy_with("credentials", login), "a login to `r.example`"),
        ("post", RUN.to_owned(), json!({"volumes": bind}), "web.volumes"),
        ("post", RUN.to_owned(), json!({"name": "blog-web-2"}), "web.container_name"),
        ("post", format!("{PROJECT}/rollback"), json!({"version": 1}), "web.ports"),
        (
            "post",
            exec,
            json!({"command": ["sh"], "privileged": true, "detach": true}),
            "privileged",
        ),
        ("delete", format!("{PROJECT}?images=all"), Value::Null, "images"),
    ] {
        let harness = Harness::new();
        harness.deploy("shop_a", json!({"web": {"image": "web"}})).await;
        let port = json!([{"target": 80, "published": "80"}]);
        harness.deploy("shop", json!({"web": {"image": "web", "ports": port}})).await;
        harness.deploy("shop", json!({"web": {"image": "web"}})).await;
        for projects in [&["shop"][..], &[]] {
            let token = create_token(&harness, "deploy", projects).await;
            let response = send_with_token(&harness, &token, method, &path, body.clone()).await;
            let problem = response.expect_problem(403, "denied");
            assert!(problem.hint.contains("`fizz access create --trusted`"), "{problem:?}");
            let message = format!("{} {}", problem.detail, problem.problems.join("\n"));
            assert!(message.contains(reason), "{method} {path}: {problem:?}");
        }
        let trusted = create_trusted_token(&harness).await;
        let response = send_with_token(&harness, &trusted, method, &path, body).await;
        assert!(![401, 403].contains(&response.status.as_u16()), "{path}: {:?}", response.body);
    }
}

#[tokio::test]
async fn a_plan_names_the_settings_that_reach_beyond_the_project() {
    let harness = Harness::new();
    let token = create_token(&harness, "deploy", &["shop"]).await;
    let bind = json!([{"type": "bind", "source": "/", "target": "/host"}]);
    let body =
        json!({"model": shop_model(json!({"image": "web", "volumes": bind})), "dry_run": true});
    let plan = send_with_token(&harness, &token, "post", "/v1/deployments", body).await.json();
    let errors = plan["errors"].as_array().unwrap();
    assert_eq!(errors.len(), 1, "{plan}");
    assert_eq!(errors[0]["path"], json!(["services", "web", "volumes"]));
    assert!(errors[0]["message"].as_str().unwrap().contains("`--trusted`"), "{plan}");
}

#[tokio::test]
async fn untrusted_tokens_can_neither_change_nor_enter_a_project_that_reaches_the_node() {
    let harness = Harness::new();
    harness
        .deploy(
            "shop",
            json!({"web": {"image": "web"}, "agent": {"image": "a", "privileged": true}}),
        )
        .await;
    let (untrusted, trusted) =
        (create_token(&harness, "deploy", &["shop"]).await, create_trusted_token(&harness).await);
    let archive = format!("{CONTAINER}/archive?path=/");
    for (method, path, body) in [
        ("post", format!("{CONTAINER}/exec"), json!({"command": ["sh"], "detach": true})),
        ("post", format!("{CONTAINER}/attach"), Value::Null),
        ("get", archive.clone(), Value::Null),
        ("put", archive, Value::Null),
        ("post", RUN.to_owned(), json!({})),
        (
            "post",
            "/v1/deployments".to_owned(),
            json!({"model": shop_model(json!({"image": "web"}))}),
        ),
    ] {
        let response = send_with_token(&harness, &untrusted, method, &path, body.clone()).await;
        let problem = response.expect_problem(403, "denied");
        assert!(
            problem.detail.starts_with("the current deployment of `shop` reaches outside"),
            "{problem:?}"
        );
        assert!(problem.problems[0].starts_with("services.agent.privileged: "), "{problem:?}");
        let response = send_with_token(&harness, &trusted, method, &path, body).await;
        assert!(![401, 403].contains(&response.status.as_u16()), "{path}: {:?}", response.body);
    }
}

/// The status of the response to an empty tar stream.
async fn post_tar(harness: &Harness, token: &str, path: &str) -> StatusCode {
    let mut request = request_with_token(token, "post", path, Value::Null);
    request.headers_mut().insert("content-type", "application/x-tar".parse().unwrap());
    harness.send_remote(request).await.status
}

#[tokio::test]
async fn a_token_builds_and_loads_only_images_with_names_of_its_projects() {
    let harness = Harness::new();
    harness.deploy("blog", json!({"web": {"image": "blog"}})).await;
    let grant = json!({"name": "ci", "role": "deploy", "projects": ["shop"], "trusted": true, "ttl_ms": 60_000});
    let (ci, trusted) = (create_grant(&harness, grant).await, create_trusted_token(&harness).await);
    let untrusted = create_token(&harness, "deploy", &["shop"]).await;
    let (own, foreign) = ("fizz.internal/project/shop/web", "fizz.internal/project/blog/web");
    for (token, name, may_build, may_load) in [
        (&trusted, "blog", true, true),
        (&ci, "shop-web", true, true),
        (&ci, own, true, true),
        (&ci, "docker.io/library/blog:latest", false, false),
        (&ci, "localhost/blog", false, false),
        (&ci, foreign, false, false),
        (&untrusted, own, false, true),
        (&untrusted, "shop-web", false, false),
        (&untrusted, foreign, false, false),
    ] {
        let build = format!("/v1/images/build?request=%7B%22tags%22:%5B%22{name}%22%5D%7D");
        assert_eq!(post_tar(&harness, token, &build).await != 403, may_build, "{name}");
        let load = format!("/v1/cluster/images?name={name}");
        assert_eq!(post_tar(&harness, token, &load).await != 403, may_load, "{name}");
    }
}

#[tokio::test]
async fn a_token_of_one_project_neither_sees_nor_takes_the_sites_of_another() {
    let harness = Harness::new();
    let site =
        |host: &str| json!({"web": {"image": "web", "expose": ["80"], "x-fizz": {"http": [host]}}});
    for project in ["shop", "blog"] {
        harness.deploy(project, site(&format!("{project}.example.com"))).await;
    }
    let token = create_token(&harness, "deploy", &["shop"]).await;
    for path in ["/v1/http/routes", "/v1/certificates", "/metrics"] {
        let response = send_with_token(&harness, &token, "get", path, Value::Null).await;
        let text = String::from_utf8_lossy(&response.body);
        assert!(text.contains("shop.example.com") && !text.contains("blog"), "{path}: {text}");
    }
    let proxy_port =
        json!({"web": {"image": "web", "ports": [{"target": 80, "published": "8480"}]}});
    for (services, reason) in
        [(site("blog.example.com/shop"), "blog.example.com"), (proxy_port, "the HTTP proxy")]
    {
        let model = json!({"name": "shop", "services": services, "networks": {"default": {"name": "shop_default"}}});
        let refused =
            send_with_token(&harness, &token, "post", "/v1/deployments", json!({"model": model}))
                .await;
        let problem = refused.expect_problem(403, "denied");
        assert!(format!("{problem:?}").contains(reason), "{problem:?}");
    }
}
