//! Tests of caddy-docker-proxy's labels.

use serde_json::json;

use super::{BCRYPT, Outcome, service};

#[test]
fn the_addresses_of_a_site_decide_the_hosts_and_schemes() {
    Outcome::of_labels(
        "caddy_0=a, http://b https://c c:80 d:8443\ncaddy_0.reverse_proxy={{upstreams 81}}
         caddy_1=:80\ncaddy_1.reverse_proxy={{ upstreams https }}\ncaddy.email=me@a",
    )
    .assert(
        &["web  443 off", "web a 81 redirect", "web b 81 off", "web c 81 optional"],
        &["`d:8443`", "global options"],
    );
}

#[test]
fn matchers_and_handlers_give_paths() {
    let outcome = Outcome::of_labels(
        "caddy=a
         caddy.handle_path=/api/*\ncaddy.handle_path.0_reverse_proxy={{upstreams 1}}
         caddy.@live.path=/live /live/*\ncaddy.reverse_proxy_0=@live {{upstreams 2}}
         caddy.route=/v1/*\ncaddy.route.0_uri=strip_prefix /v1\ncaddy.route.1_reverse_proxy=web:3
         caddy.reverse_proxy_1={{upstreams}}",
    );
    let routes = ["web a 80", "web a/api/ 1", "web a/live/ 2", "web a/v1/ 3", "web a/live 2"]
        .map(|route| format!("{route} redirect"));
    outcome.assert(&routes.each_ref().map(String::as_str), &[]);
    let stripped: Vec<_> = outcome
        .http("web")
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|route| route.get("strip"))
        .collect();
    assert_eq!(stripped, ["/api", "/v1"]);
}

#[test]
fn users_and_headers_hold_for_all_services_of_a_site() {
    let outcome = Outcome::of(json!({
        "api": service("caddy=a\ncaddy.reverse_proxy=/api* {{upstreams}}\ncaddy.reverse_proxy.header_up=-Cookie"),
        "web": service(&format!("caddy=a\ncaddy.basic_auth.ann={BCRYPT}\ncaddy.header.X-A=\"b c\"\ncaddy.encode=gzip")),
    }));
    outcome.assert(&["api a/api 80 redirect"], &[]);
    let route = &outcome.http("api")[0];
    assert_eq!(route["basic_auth"], json!([format!("ann:{BCRYPT}")]));
    assert_eq!(
        [&route["request_headers"], &route["response_headers"]],
        [&json!({"cookie": null}), &json!({"x-a": "b c"})]
    );
}

#[test]
fn a_directive_that_is_not_understood_leaves_its_site_without_routes() {
    for labels in [
        "caddy.forward_auth=sso:9091",
        "caddy.import=private",
        "caddy.respond=/admin/* 403",
        "caddy.tls.client_auth.mode=require",
        "caddy.@lan.remote_ip=10.0.0.0/8\ncaddy.reverse_proxy_1=@lan {{upstreams 81}}",
        "caddy.reverse_proxy.header_up=X-User {http.auth.user.id}",
        &format!("caddy.basicauth=/admin/*\ncaddy.basicauth.ann={BCRYPT}"),
    ] {
        let sites = "caddy=a.test\ncaddy.reverse_proxy={{upstreams}}\ncaddy_1=*.test\ncaddy_1.reverse_proxy={{upstreams}}";
        Outcome::of(json!({
            "api": service("caddy=a.test\ncaddy.reverse_proxy=/api/* {{upstreams}}"),
            "web": service(&format!("{sites}\n{labels}")),
        }))
        .assert(
            &["web *.test 80 redirect", "web a.test deny redirect"],
            &["for the same site", "does not apply to `https://a.test/`", "creates no route: "],
        );
    }
}

#[test]
fn directives_become_filters() {
    let limit = "caddy.rate_limit.zone=a\ncaddy.rate_limit.zone.key={remote_host}\ncaddy.rate_limit.zone.events=5\ncaddy.rate_limit.zone.window=1s";
    let auth = "caddy.forward_auth=web:9091\ncaddy.forward_auth.uri=/verify\ncaddy.forward_auth.copy_headers=A B";
    for (labels, key, value) in [
        ("caddy.encode=zstd gzip", "compress", json!(true)),
        ("caddy.request_body.max_size=2000", "max_body_size", json!(2000)),
        ("caddy.rewrite=* /b{uri}", "add_prefix", json!("/b")),
        ("caddy.@out.not=remote_ip 10.0.0.0/8\ncaddy.abort=@out", "allow", json!(["10.0.0.0/8"])),
        ("caddy.@out.not.client_ip=::1\ncaddy.respond=@out 403", "allow", json!(["::1/128"])),
        (
            "caddy.reverse_proxy.lb_policy=cookie",
            "sticky",
            json!({"cookie": "lb", "same_site": "lax"}),
        ),
        (limit, "rate_limit", json!({"requests": 5, "period": "1000ms", "burst": 5})),
        (
            auth,
            "forward_auth",
            json!({"service": "web", "port": 9091, "path": "/verify", "copy_headers": ["a", "b"]}),
        ),
    ] {
        let outcome = Outcome::of_labels(&format!(
            "caddy=a\ncaddy.reverse_proxy={{{{upstreams}}}}\n{labels}"
        ));
        outcome.assert(&["web a 80 redirect"], &[]);
        assert_eq!(outcome.http("web")[0][key], value, "{labels}");
    }
}

#[test]
fn a_site_can_consist_of_a_redirect() {
    let outcome = Outcome::of_labels("caddy=a\ncaddy.redir=https://www.{host}{uri} permanent");
    outcome.assert(&["web a 80 redirect"], &[]);
    let redirect = &outcome.http("web")[0]["redirect"][0];
    let pattern = fizz_model::spec::Redirect::compile(redirect["from"].as_str().unwrap()).unwrap();
    assert_eq!(
        pattern.replace("https://a:443/b?c", redirect["to"].as_str().unwrap()),
        "https://www.a/b?c"
    );
}

#[test]
fn a_site_that_only_redirects_some_paths_forwards_no_others() {
    Outcome::of_labels("caddy=a\ncaddy.redir=/old https://b/new")
        .assert(&["web a deny redirect"], &["redirects only some paths"]);
}

#[test]
fn a_site_that_redirects_to_itself_forwards_nothing() {
    for target in ["https://a{uri}", "https://{host}{uri}", "https://a/login permanent"] {
        Outcome::of_labels(&format!("caddy=a\ncaddy.redir={target}"))
            .assert(&["web a deny redirect"], &["redirects the site to itself"]);
    }
}
