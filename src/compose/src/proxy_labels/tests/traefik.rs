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

#[test]
fn the_flags_of_the_projects_traefik_describe_its_entry_points() {
    let project = |labels: &str, flag: &str| {
        let command = format!(
            "--entryPoints.plain.address=:80 --entrypoints.public.address :8443 --entrypoints.public.http.tls \
             --entrypoints.web.address=10.0.0.1:80 {flag}"
        );
        let proxy = json!({"image": "traefik:v3", "profiles": ["old"], "ports": ["443:8443"], "command": command});
        Outcome::of(
            json!({"proxy": proxy, "web": service(&format!("R.a.rule=Host(`a`)\n{labels}"))}),
        )
    };
    project("", "").assert(&["web a 8080 optional"], &[]);
    project("", "--entrypoints.plain.http.redirections.entrypoint.to=public")
        .assert(&["web a 8080 redirect"], &[]);
    project("", "--entrypoints.public.asdefault=true").assert(&["web a 8080 redirect"], &[]);
    project("", "--providers.docker.exposedByDefault=false").assert(&[], &[]);
    project("R.a.entrypoints=web", "").assert(&[], &["may be private"]);
    project("R.a.entrypoints=public", "--entrypoints.public.http.middlewares=sso@file")
        .assert(&[], &["`sso@file`"]);
    project("R.a.entrypoints=public", "--entrypoints.public.http.middlewares=")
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
        &["api a 1 off", "api c 2 off", "web d 80 off"],
        &["does not select one", "go to port 80"],
    );
    assert_eq!(outcome.http("api")[1]["protocol"], "h2c");
}

#[test]
fn labels_without_a_rule_give_no_route() {
    Outcome::of_labels("traefik.enable=false\nR.a.rule=Host(`a`)").assert(&[], &[]);
    Outcome::of_labels("traefik.enable=true").assert(&[], &["no router"]);
    Outcome::of_labels("R.a.tls=true").assert(&[], &["no `rule`"]);
    Outcome::of_labels("traefik.frontend.rule=Host:a").assert(&[], &["Traefik 2 and 3"]);
    Outcome::of_labels("R.a.rule=Host(`a`)\ntraefik.http.router.a.middlewares=b")
        .assert(&[], &["not a router, service or middleware label"]);
}

#[test]
fn middlewares_of_any_service_become_settings_of_the_route() {
    let definitions = service(&format!(
        "M.all.chain.middlewares=users,strip,first,second,small
         M.users.basicauth.users=ann:{BCRYPT}, bob:{BCRYPT}
         M.users.basicauth.removeheader=true
         M.strip.stripprefix.prefixes=/other,/api/
         M.first.headers.stsSeconds=60
         M.first.headers.stsPreload=true
         M.first.headers.frameDeny=true
         M.first.headers.customRequestHeaders.X-Order=1
         M.second.headers.customRequestHeaders.X-Order=2
         M.second.headers.customFrameOptionsValue=SAMEORIGIN
         M.second.headers.customResponseHeaders.Server=
         M.small.compress=true"
    ));
    let web =
        service("R.a.rule=Host(`a`) && PathPrefix(`/api/`)\nR.a.tls=true\nR.a.middlewares=all");
    let outcome =
        Outcome::of(json!({"web": web, "other": with(definitions, "x-fizz", json!({"http": []}))}));
    outcome.assert(&["web a/api/ 8080 redirect"], &["small.compress: is ignored"]);
    let expected = json!({
        "host": "a", "path_prefix": "/api/", "port": 8080, "tls": "redirect", "strip": "/api", "from": "traefik",
        "basic_auth": [format!("ann:{BCRYPT}"), format!("bob:{BCRYPT}")],
        "request_headers": {"authorization": null, "x-order": "2"},
        "response_headers": {"server": null, "strict-transport-security": "max-age=60; preload", "x-frame-options": "DENY"},
    });
    assert_eq!(outcome.http("web")[0], expected);
}

#[test]
fn a_route_strips_one_fixed_prefix() {
    let project = |option: &str| {
        Outcome::of_labels(&format!("R.a.rule=PathPrefix(`/a`)\nR.a.middlewares=m\nM.m.{option}"))
    };
    assert_eq!(project("stripprefixregex.regex=/a").http("web")[0]["strip"], "/a");
    assert_eq!(project("stripprefix.prefixes=/b,/a/x").http("web")[0]["strip"], "/a/x");
    project("stripprefixregex.regex=/a/[0-9]+").assert(&[], &["not a plain path"]);
    project("stripprefix.prefixes=/a/x,/a").assert(&[], &["several prefixes"]);
}

#[test]
fn a_router_that_may_restrict_access_gets_no_route_and_neither_does_a_wider_one() {
    for (labels, reason) in [
        ("R.admin.middlewares=sso@file", "not defined in the labels"),
        ("R.admin.middlewares=m\nM.m.forwardauth.address=http://sso", "not support `forwardauth`"),
        (
            "R.admin.middlewares=m\nM.m.ipallowlist.sourcerange=10.0.0.0/8",
            "not support `ipallowlist`",
        ),
        ("R.admin.middlewares=m\nM.m.basicauth.usersfile=/users", "usersfile"),
        ("R.admin.middlewares=m\nM.m.basicauth.users=", "no users"),
        ("R.admin.middlewares=m\nM.m.basicauth.users=ann:plain", "invalid user"),
        ("R.admin.middlewares=m\nM.m.headers.allowedhosts=b", "allowedhosts"),
        ("R.admin.middlewares=m\nM.m.chain.middlewares=m", "contains itself"),
        ("R.admin.tls.options=clients@file", "may restrict access"),
        ("R.admin.entrypoints=lan", "may be private"),
        ("R.admin.service=noop@internal", "not defined in the labels"),
    ] {
        Outcome::of_labels(&format!(
            "R.admin.rule=Host(`a`) && PathPrefix(`/admin`)\nR.admin.tls=true\n{labels}
             R.site.rule=Host(`a`)\nR.site.entrypoints=web,websecure
             R.api.rule=Host(`a`) && PathPrefix(`/api`)\nR.other.rule=Host(`b`)"
        ))
        .assert(
            &["web a/api 8080 off", "web b 8080 off"],
            &[reason, "site.rule: creates no route for `https://a/`"],
        );
    }
}

#[test]
fn a_rule_that_is_not_understood_protects_paths_only_if_it_may_restrict_access() {
    let project = |labels: &str| {
        Outcome::of_labels(&format!("R.site.rule=Host(`a`)\nR.x.rule=Host(`a`) && {labels}"))
    };
    project("Header(`Upgrade`, `websocket`)").assert(&["web a 8080 off"], &["not `Header`"]);
    project("ClientIP(`10.0.0.0/8`)").assert(&[], &["not `ClientIP`", "of `web` may restrict"]);
    project(&format!("Method(`POST`)\nR.x.middlewares=m\nM.m.basicauth.users=ann:{BCRYPT}"))
        .assert(&[], &["not `Method`", "of `web` may restrict"]);
}

#[test]
fn a_public_path_of_a_protected_host_keeps_its_route_if_it_has_the_higher_priority() {
    let labels = "R.site.rule=Host(`a`)\nR.site.middlewares=sso@file\nR.open.rule=Host(`a`) && Path(`/ping`)";
    Outcome::of_labels(labels).assert(&["web a/ping 8080 off"], &["sso@file"]);
    Outcome::of_labels(&format!("{labels}\nR.site.priority=100"))
        .assert(&[], &["sso@file", "open.rule"]);
}

#[test]
fn no_route_bypasses_the_users_of_a_router_that_traefik_prefers() {
    let project = |labels: &str| {
        Outcome::of_labels(&format!(
            "M.m.basicauth.users=ann:{BCRYPT}\nR.users.middlewares=m\n{labels}"
        ))
    };
    project("R.users.rule=Host(`a`)\nR.users.priority=100\nR.open.rule=Host(`a`) && Path(`/x`)")
        .assert(&["web a 8080 off"], &["matches the same requests"]);
    project("R.users.rule=PathPrefix(`/admin`)\nR.open.rule=Host(`a`)")
        .assert(&["web /admin 8080 off"], &["of `web` may restrict"]);
    project("R.users.rule=Host(`a`)\nR.users.tls=true\nR.open.rule=Host(`a`)")
        .assert(&["web a 8080 redirect"], &["`http://a/`"]);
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
        .assert(&[], &["different definitions"]);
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

#[test]
fn a_redirect_that_restricts_nothing_is_left_out_of_the_route() {
    let project = |rule: &str, regex: &str, labels: &str| {
        Outcome::of_labels(&format!(
            "R.a.rule={rule}\nR.a.middlewares=m,s\nM.m.redirectregex.regex={regex}
             M.m.redirectregex.replacement=$1/\n{labels}"
        ))
    };
    let (strip, other) = ("M.s.stripprefix.prefixes=/app", "M.s.headers.framedeny=true");
    let (ignored, refused) = ("regex: is ignored", "may restrict access to");
    project("Host(`a`)", "/.well-known/x", other).assert(&["web a 8080 off"], &[ignored]);
    project("Host(`a`)", "/admin", other).assert(&[], &["not support `redirectregex`"]);
    project("Host(`a`)", "/.well-known/x", &format!("{other}\nM.m.redirectregex.permanant=true"))
        .assert(&[], &["has `redirectregex.permanant`, which is not"]);
    project("Host(`a`) || Host(`www.a`)", r"^http://www\.(.+)", other)
        .assert(&["web a 8080 off"], &[ignored, "access to `www.a/`"]);
    project("PathPrefix(`/app`)", "^(.*/app)$", strip).assert(&["web /app 8080 off"], &[ignored]);
    project("PathPrefix(`/app`)", "^(.*/app)$", other).assert(&[], &[ignored, refused]);
    project("Path(`/app`)", "^(.*/app)$", strip).assert(&[], &[ignored, refused]);
}
