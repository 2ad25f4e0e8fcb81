//! Tests of Traefik's labels.

use serde_json::json;

use super::{BCRYPT, Outcome, service, with};

#[test]
fn entry_points_and_tls_decide_the_schemes() {
    for (labels, tls) in [
        ("", "off"),
        ("R.a.entrypoints=web", "off"),
        ("R.a.tls=true", "redirect"),
        ("R.a.TLS.certResolver=acme", "redirect"),
        ("R.a.entrypoints=web-secure", "redirect"),
        ("R.a.entrypoints=web,websecure", "optional"),
        ("R.a.entrypoints=web,websecure\nR.a.tls=true", "redirect"),
        ("R.b.rule=Host(`a`)\nR.b.tls=true", "optional"),
        (
            "R.b.rule=Host(`a`)\nR.b.tls=true\nR.a.middlewares=s@docker\nM.s.redirectscheme.scheme=https",
            "redirect",
        ),
    ] {
        Outcome::of_labels(&format!("R.a.rule=Host(`a`)\n{labels}"))
            .assert(&[&format!("web a 8080 {tls}")], &[]);
    }
}

fn with_entry_points(labels: &str, flag: &str) -> Outcome {
    let command = format!(
        "--entryPoints.plain.address=:80 --entrypoints.public.address :8443 --entrypoints.public.http.tls \
         --entrypoints.web.address=10.0.0.1:80 {flag}"
    );
    let proxy = json!({"image": "traefik:v3", "profiles": ["old"], "ports": ["80:80", "443:8443"], "command": command});
    Outcome::of(json!({"proxy": proxy, "web": service(&format!("R.a.rule=Host(`a`)\n{labels}"))}))
}

#[test]
fn the_flags_of_the_projects_traefik_describe_its_entry_points() {
    with_entry_points("", "").assert(&["web a 8080 optional"], &[]);
    with_entry_points("", "--entrypoints.plain.http.redirections.entrypoint.to=public")
        .assert(&["web a 8080 redirect"], &[]);
    with_entry_points("", "--entrypoints.public.asdefault=true")
        .assert(&["web a 8080 redirect"], &[]);
    with_entry_points("", "--providers.docker.exposedByDefault=false")
        .assert(&["web a deny redirect"], &["`traefik.enable=true`"]);
    with_entry_points("R.a.entrypoints=web", "")
        .assert(&["web a deny redirect"], &["may be private"]);
    with_entry_points("R.a.entrypoints=public", "--entrypoints.public.http.middlewares=sso@file")
        .assert(&["web a deny redirect"], &["`sso@file`"]);
    with_entry_points("R.a.entrypoints=public", "--entrypoints.public.http.middlewares=")
        .assert(&["web a 8080 redirect"], &[]);
}

#[test]
fn a_router_leads_to_the_port_of_its_service() {
    let ports = "S.x.loadbalancer.server.port=1\nS.y.loadbalancer.server.port=2\nS.y.loadbalancer.server.scheme=h2c";
    let outcome = Outcome::of(json!({
        "api": service(&format!("R.a.rule=Host(`a`)\nR.a.service=x\nR.b.rule=Host(`b`)\n{ports}")),
        "web": {"deploy": {"labels": service("R.c.rule=Host(`c`)\nR.c.service=y@swarm\nR.d.rule=Host(`d`)")["labels"]}},
    }));
    outcome.assert(
        &["api a 1 off", "api b deny off", "api c 2 off", "web d 80 off"],
        &["does not select one", "go to port 80"],
    );
    assert_eq!(outcome.http("api")[2]["protocol"], "h2c");
}

#[test]
fn labels_without_a_rule_give_no_route() {
    Outcome::of_labels("traefik.enable=false\nR.a.rule=Host(`a`)").assert(&[], &[]);
    Outcome::of_labels("traefik.enable=true").assert(&[], &["no router"]);
    Outcome::of_labels("R.a.tls=true").assert(&[], &["no `rule`"]);
    Outcome::of_labels("traefik.frontend.rule=Host:a").assert(&[], &["Traefik 2 and 3"]);
    Outcome::of_labels("R.a.rule=Host(`a`)\ntraefik.http.router.a.middlewares=b")
        .assert(&["web a deny off"], &["not a router, service or middleware label"]);
}

#[test]
fn the_requests_of_a_router_that_fizz_cannot_follow_are_denied_whichever_service_has_the_wider_route()
 {
    for (labels, reason) in [
        ("R.admin.middlewares=sso@file", "not defined in a file"),
        ("R.admin.middlewares=m\nM.m.digestauth.users=ann", "not support `digestauth`"),
        ("R.admin.middlewares=m\nM.m.forwardauth.address=http://sso", "a service of this project"),
        ("R.admin.middlewares=m\nM.m.ipallowlist.ipstrategy.depth=1", "ipstrategy"),
        ("R.admin.middlewares=m\nM.m.basicauth.usersfile=/users", "usersfile"),
        ("R.admin.middlewares=m\nM.m.basicauth.users=", "no users"),
        ("R.admin.middlewares=m\nM.m.basicauth.users=ann:plain", "invalid user"),
        ("R.admin.middlewares=m\nM.m.headers.allowedhosts=b", "allowedhosts"),
        ("R.admin.middlewares=m\nM.m.chain.middlewares=m", "contains itself"),
        ("R.admin.tls.options=clients@file", "may require client certificates"),
        ("R.admin.entrypoints=lan", "may be private"),
        ("R.admin.service=noop@internal", "not defined in the labels"),
        ("R.admin.service=oauth2-proxy@file", "not defined in the labels"),
    ] {
        let admin =
            format!("R.admin.rule=Host(`a`) && PathPrefix(`/admin`)\nR.admin.tls=true\n{labels}");
        let site = "R.site.rule=Host(`a`)\nR.site.entrypoints=web,websecure";
        let routes = ["web a 8080 optional", "web a/admin deny redirect"];
        let warnings = [reason, "site.rule: does not apply to `https://a/admin`"];
        Outcome::of_labels(&format!("{admin}\n{site}")).assert(&routes, &warnings);
        Outcome::of(json!({"admin": service(&admin), "web": service(site)}))
            .assert(&routes, &warnings);
        Outcome::of_labels(&admin).assert(&["web a/admin deny redirect"], &[reason]);
    }
}

#[test]
fn a_router_of_a_service_with_its_own_routes_still_keeps_its_requests_from_others() {
    let admin = with(
        service("R.admin.rule=Host(`a`) && PathPrefix(`/admin`)"),
        "x-fizz",
        json!({"http": []}),
    );
    Outcome::of(json!({"admin": admin, "web": service("R.site.rule=Host(`a`)")}))
        .assert(&["web a 8080 off", "web a/admin deny off"], &["does not apply to"]);
}

#[test]
fn a_rule_that_is_not_understood_is_harmless_only_if_it_leads_where_the_wider_route_does() {
    let project = |labels: &str| {
        Outcome::of_labels(&format!("R.site.rule=Host(`a`)\nR.x.rule=Host(`a`) && {labels}"))
    };
    project("Header(`Upgrade`, `websocket`)").assert(&["web a 8080 off"], &["not `Header`"]);
    project(&format!("Method(`POST`)\nR.x.middlewares=m\nM.m.basicauth.users=ann:{BCRYPT}"))
        .assert(&["web a deny off"], &["not `Method`", "other labels get or may restrict"]);
    project("Method(`POST`)\nR.site.middlewares=m\nM.m.stripprefix.prefixes=/x")
        .assert(&["web a 8080 off", "web a/x deny off"], &["not `Method`", "does not apply to"]);
    let other = service("R.x.rule=Host(`a`) && Path(`/x`) && Method(`POST`)");
    Outcome::of(json!({"other": other, "web": service("R.site.rule=Host(`a`)")}))
        .assert(&["web a 8080 off", "web a/x deny off"], &["not `Method`", "does not apply to"]);
    Outcome::of_labels("R.a.rule=Host(`a`) && ClientIP(`10.0.0.0/8`)")
        .assert(&["web a deny off"], &["not `ClientIP`"]);
}

#[test]
fn a_negated_path_is_denied() {
    Outcome::of_labels("R.a.rule=Host(`a`) && !PathPrefix(`/admin`)")
        .assert(&["web a 8080 off", "web a/admin deny off"], &[]);
}

#[test]
fn a_public_path_of_a_protected_host_keeps_its_route_if_it_has_the_higher_priority() {
    let labels = "R.site.rule=Host(`a`)\nR.site.middlewares=sso@file\nR.open.rule=Host(`a`) && Path(`/ping`)";
    Outcome::of_labels(labels).assert(&["web a deny off", "web a/ping 8080 off"], &["sso@file"]);
    Outcome::of_labels(&format!("{labels}\nR.site.priority=100"))
        .assert(&["web a deny off"], &["sso@file", "open.rule"]);
}

#[test]
fn no_route_bypasses_the_users_of_a_router_that_traefik_prefers() {
    let project = |labels: &str| {
        Outcome::of_labels(&format!(
            "M.m.basicauth.users=ann:{BCRYPT}\nR.users.middlewares=m\n{labels}"
        ))
    };
    project("R.users.rule=Host(`a`)\nR.users.priority=100\nR.open.rule=Host(`a`) && Path(`/x`)")
        .assert(&["web a 8080 off"], &["other labels get"]);
    let any_host = project("R.users.rule=PathPrefix(`/admin`)\nR.open.rule=Host(`a`)");
    any_host.assert(&["web /admin 8080 off", "web a 8080 off", "web a/admin 8080 off"], &[]);
    assert!(any_host.http("web")[2]["basic_auth"].is_array());
    project("R.users.rule=Host(`a`)\nR.users.tls=true\nR.open.rule=Host(`a`)")
        .assert(&["web a 8080 redirect"], &["open.rule"]);
    project("R.users.rule=Host(`a`) && PathPrefix(`/admin`)\nR.open.rule=Host(`a`)")
        .assert(&["web a 8080 off", "web a/admin 8080 off"], &[]);
}

#[test]
fn an_unknown_middleware_for_http_leaves_the_router_for_https_alone() {
    Outcome::of_labels(
        "R.a.rule=Host(`a`)\nR.a.middlewares=redirect@file\nR.b.rule=Host(`a`)\nR.b.tls=true",
    )
    .assert(&["web a 8080 redirect"], &["redirect@file"]);
}

#[test]
fn a_middleware_with_two_definitions_is_not_used() {
    let web = service("R.a.rule=Host(`a`)\nR.a.middlewares=m\nM.m.compress=true");
    Outcome::of(json!({"web": web, "other": service("M.m.ipallowlist.sourcerange=10.0.0.0/8")}))
        .assert(&["web a deny off"], &["different definitions"]);
}

#[test]
fn a_router_for_any_host_keeps_its_path_on_the_hosts_that_it_outranks() {
    let project = |labels: &str| {
        let api = service("R.api.rule=PathPrefix(`/api`)");
        Outcome::of(json!({"api": api, "web": service(&format!("R.web.rule=Host(`a`)\n{labels}"))}))
    };
    project("").assert(&["api /api 8080 off", "api a/api 8080 off", "web a 8080 off"], &[]);
    project("R.web.priority=100").assert(&["api /api 8080 off", "web a 8080 off"], &[]);
}
