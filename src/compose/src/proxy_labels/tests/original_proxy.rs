//! Tests of what the project's own service for the original proxy shows about its sites.

use serde_json::{Value as Json, json};

use super::{BCRYPT, Outcome, service, with};
use crate::proxy_labels::older_nodes::NOBODY;

/// A public Traefik that a profile turns off, with further keys.
fn traefik(keys: &Json) -> Json {
    let mut traefik = json!({
        "image": "traefik:v3", "profiles": ["old"], "ports": ["443:443"],
        "command": ["--entrypoints.websecure.address=:443"],
        "labels": service(&format!("M.users.basicauth.users=ann:{BCRYPT}\nM.small.compress=true"))["labels"],
    });
    traefik.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    traefik
}

fn project(keys: &Json) -> Json {
    json!({"services": {"proxy": traefik(keys), "web": service("R.a.rule=Host(`a`)\nR.a.tls=true")}})
}

#[test]
fn the_sites_of_a_private_proxy_do_not_become_public() {
    for keys in [
        json!({"ports": []}),
        json!({"ports": ["100.64.0.1:443:443"]}),
        json!({"ports": [], "network_mode": "container:vpn"}),
    ] {
        Outcome::of_project(project(&keys), &[])
            .assert(&["web a deny redirect"], &["may be private"]);
    }
    let running = project(&json!({"ports": [], "profiles": []}));
    Outcome::of_project(running, &[]).assert(&[], &["publishes no port on all addresses"]);
    let other_port = project(&json!({"ports": ["8080:8080"]}));
    Outcome::of_project(other_port, &[])
        .assert(&["web a deny redirect"], &["entry points may be private"]);
    let nginx = json!({"image": "nginxproxy/nginx-proxy", "profiles": ["old"], "ports": ["127.0.0.1:80:80"]});
    Outcome::of(
        json!({"proxy": nginx, "web": {"expose": ["80"], "environment": {"VIRTUAL_HOST": "a"}}}),
    )
    .assert(&["web a deny off"], &["may be private"]);
}

#[test]
fn the_login_of_an_entry_point_is_found_wherever_it_is_set() {
    let flag = |name: &str| format!("--entrypoints.websecure.http.middlewares={name}@docker");
    let repeated =
        json!({"command": ["--entrypoints.websecure.address=:443", flag("users"), flag("small")]});
    let file = ("traefik.env", "TRAEFIK_ENTRYPOINTS_WEBSECURE_HTTP_MIDDLEWARES=users");
    for keys in [repeated, json!({"env_file": file.0})] {
        let outcome = Outcome::of_project(project(&keys), &[file]);
        outcome.assert(&["web a 8080 redirect"], &[]);
        assert!(outcome.http("web")[0]["basic_auth"].is_array(), "{keys}");
    }
}

#[test]
fn the_routers_of_the_proxys_own_service_count() {
    let rule = "R.admin.rule=Host(`a`) && PathPrefix(`/admin`)\nR.admin.tls=true";
    let with_labels = |labels: &str| {
        let mut project =
            project(&json!({"labels": service(&format!("{rule}\n{labels}"))["labels"]}));
        project["services"]["web"] =
            service("R.a.rule=Host(`a`)\nR.a.tls=true\nS.web.loadbalancer.server.port=8080");
        Outcome::of_project(project, &[])
    };
    with_labels("R.admin.service=api@internal")
        .assert(&["web a 8080 redirect", "web a/admin deny redirect"], &["admin.rule` of `proxy`"]);
    let login = with_labels(&format!(
        "R.admin.service=web\nR.admin.middlewares=m\nM.m.basicauth.users=ann:{BCRYPT}"
    ));
    login.assert(&["web a 8080 redirect", "web a/admin 8080 redirect"], &[]);
    assert!(login.http("web")[1]["basic_auth"].is_array());
}

#[test]
fn settings_that_fizz_cannot_read_need_the_users_confirmation() {
    let flag = |flag: &str| json!({"command": ["--entrypoints.websecure.address=:443", flag]});
    for keys in [
        json!({"volumes": ["./traefik.yml:/traefik.yml:ro"]}),
        json!({"volumes": ["./config:/etc/traefik/"]}),
        json!({"env_file": "missing.env"}),
        json!({"entrypoint": ["/start.sh"]}),
        flag("--configFile=/a.yml"),
        flag("--providers.file.directory=/rules"),
        flag("--providers.docker.constraints=Label(`a`,`b`)"),
    ] {
        Outcome::of_project(project(&keys), &[])
            .assert(&["web a deny redirect"], &["trust_labels: true"]);
        let trusted = with(project(&keys), "x-fizz", json!({"trust_labels": true}));
        Outcome::of_project(trusted, &[]).assert(&["web a 8080 redirect"], &[]);
    }
}

#[test]
fn a_router_for_any_host_stays_without_a_route_when_the_printed_model_is_loaded() {
    let web = service("R.a.rule=PathPrefix(`/`)\nR.a.tls=true");
    Outcome::of(json!({"proxy": traefik(&json!({"ports": []})), "web": web}))
        .assert(&[], &["may be private"]);
}

#[test]
fn a_router_whose_entry_point_redirects_stays_without_a_route_when_the_printed_model_is_loaded() {
    let command = [
        "--entrypoints.web.address=:80",
        "--entrypoints.websecure.address=:443",
        "--entrypoints.web.http.redirections.entrypoint.to=websecure",
    ];
    let proxy = traefik(&json!({"command": command, "ports": ["80:80", "443:443"]}));
    let web = service("R.a.rule=Host(`a`)\nR.a.entrypoints=web");
    Outcome::of(json!({"proxy": proxy, "web": web})).assert(&[], &["it only redirects to HTTPS"]);
}

#[test]
fn a_router_that_only_redirects_gets_a_route_that_forwards_nothing() {
    let with_labels = |labels: &str| {
        let labels = format!(
            "R.root.rule=Host(`b`)\nR.root.tls=true\nR.root.middlewares=www\nM.users.basicauth.users=ann:{BCRYPT}
             M.www.redirectregex.regex=^https://b/x\nM.www.redirectregex.replacement=https://a/\n{labels}"
        );
        let labels = service(&labels)["labels"].as_array().unwrap().clone();
        let labels = labels.iter().filter_map(|label| label.as_str()?.split_once('='));
        Outcome::of_project(project(&json!({"labels": labels.collect::<Json>()})), &[])
    };
    for labels in ["", "R.root.service=noop@internal", "S.dummy.loadbalancer.server.port=9"] {
        let outcome = with_labels(labels);
        outcome.assert(&["web a 8080 redirect", "web b 8080 redirect"], &[]);
        let route = &outcome.http("web")[1];
        assert_eq!(route["redirect"], json!([{"from": "^https://b/x", "to": "https://a/"}]));
        assert_eq!(route["basic_auth"], json!([NOBODY]));
    }
    for (labels, reason) in [
        ("R.root.rule=Path(`/`)\nR.root.priority=1", "not limited to named hosts"),
        ("R.root.middlewares=users,www", "has a login"),
        ("R.root.middlewares=sso@file,www", "`sso@file`"),
        ("R.root.middlewares=\nR.root.service=noop@internal", "`noop@internal`"),
        ("R.root.service=other@file", "`other@file`"),
    ] {
        with_labels(labels).assert(&["web a 8080 redirect"], &[reason]);
    }
    with_labels("R.root.service=api@internal").assert(&["web a 8080 redirect"], &[]);
    let alone = "R.a.rule=Host(`a`)\nR.a.service=noop@internal\nR.a.middlewares=m
                 M.m.redirectregex.regex=a\nM.m.redirectregex.replacement=b";
    Outcome::of_labels(alone)
        .assert(&["web a deny off"], &["needs a service that has another route"]);
}
