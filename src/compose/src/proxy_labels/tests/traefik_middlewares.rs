//! Tests of the settings that Traefik's middlewares give a route.

use serde_json::{Value as Json, json};

use super::{BCRYPT, Outcome, service, with};

/// A project whose service `web` has a router for the host `a` with the middlewares `m` and `n`, as far as they are
/// defined.
fn project(definitions: &str) -> Outcome {
    let names = ["m", "n"].into_iter().filter(|name| definitions.contains(&format!("M.{name}.")));
    let labels = format!(
        "R.a.rule=Host(`a`)\nR.a.middlewares={}\n{definitions}",
        names.collect::<Vec<_>>().join(",")
    );
    Outcome::of(json!({"sso": {"container_name": "authelia"}, "web": service(&labels)}))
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
    outcome.assert(&["web a/api/ 8080 redirect"], &[]);
    let expected = json!({
        "host": "a", "path_prefix": "/api/", "port": 8080, "tls": "redirect", "strip": "/api", "from": "traefik", "compress": true,
        "basic_auth": [format!("ann:{BCRYPT}"), format!("bob:{BCRYPT}")],
        "request_headers": {"authorization": null, "x-order": "2"},
        "response_headers": {"server": null, "strict-transport-security": "max-age=60; preload", "x-frame-options": "DENY"},
    });
    assert_eq!(outcome.http("web")[0], expected);
}

#[test]
fn middlewares_become_filters() {
    let cors = "M.m.headers.accessControlAllowOriginList=https://b\nM.m.headers.accessControlAllowMethods=PUT,DELETE";
    let auth = "M.m.forwardauth.address=http://authelia:9091/verify?rd=https://b\nM.m.forwardauth.authResponseHeaders=Remote-User";
    let cookie =
        "S.s.loadbalancer.sticky.cookie.name=id\nS.s.loadbalancer.sticky.cookie.sameSite=strict";
    for (definitions, key, value) in [
        ("M.m.ipwhitelist.sourcerange=10.0.0.1/8, ::1", "allow", json!(["10.0.0.0/8", "::1/128"])),
        (
            "M.m.ratelimit.average=6\nM.m.ratelimit.period=1m",
            "rate_limit",
            json!({"requests": 6, "period": "60000ms", "burst": 1}),
        ),
        ("M.m.buffering.maxRequestBodyBytes=2000", "max_body_size", json!(2000)),
        ("M.m.addprefix.prefix=/b\nM.n.addprefix.prefix=/c/", "add_prefix", json!("/c/b")),
        (
            r"M.m.redirectregex.regex=^http://a/(.*)
           M.m.redirectregex.replacement=http://www.a/${1}",
            "redirect",
            json!([{"from": "^http://a/(.*)", "to": "http://www.a/${1}"}]),
        ),
        (cors, "cors", json!({"origins": ["https://b"], "methods": ["PUT", "DELETE"]})),
        (
            auth,
            "forward_auth",
            json!({"service": "sso", "port": 9091, "path": "/verify?rd=https://b", "copy_headers": ["remote-user"]}),
        ),
        (
            "S.s.loadbalancer.sticky.cookie=true",
            "sticky",
            json!({"cookie": "fizz_replica", "same_site": "lax"}),
        ),
        (cookie, "sticky", json!({"cookie": "id", "same_site": "strict"})),
    ] {
        let outcome = project(definitions);
        outcome.assert(&["web a 8080 off"], &[]);
        assert_eq!(outcome.http("web")[0][key], value, "{definitions}");
    }
}

#[test]
fn renewed_cookies_are_passed_on() {
    let outcome =
        project("M.m.forwardauth.address=http://sso\nM.m.forwardauth.addAuthCookiesToResponse=s,T");
    assert_eq!(outcome.http("web")[0]["forward_auth"]["copy_cookies"], json!(["s", "T"]));
}

#[test]
fn the_rate_limit_of_a_site_behind_a_cdn_counts_each_client() {
    for option in ["ipstrategy.depth=1", "requestheadername=CF-Connecting-IP"] {
        let outcome =
            project(&format!("M.m.ratelimit.average=5\nM.m.ratelimit.sourcecriterion.{option}"));
        outcome.assert(&["web a 8080 off"], &["http.trusted_proxies"]);
        assert_eq!(outcome.http("web")[0]["rate_limit"]["requests"], 5);
    }
}

#[test]
fn each_stripped_prefix_gets_its_own_route() {
    let changes = |definitions: &str| -> Vec<Json> {
        let routes = project(definitions).http("web").as_array().unwrap().clone();
        routes
            .iter()
            .map(|route| json!([route["path_prefix"], route["strip"], route["add_prefix"]]))
            .collect()
    };
    let unchanged = json!([null, null, null]);
    let stripped = [unchanged.clone(), json!(["/a", "/a", null]), json!(["/a/x", "/a/x", null])];
    assert_eq!(changes("M.m.stripprefix.prefixes=/a/x,/a"), stripped);
    assert_eq!(changes("M.m.stripprefixregex.regex=/a"), stripped[..2]);
    let replaced =
        changes("M.m.replacepathregex.regex=^/a/(.*)\nM.m.replacepathregex.replacement=/b/$1");
    assert_eq!(replaced, [unchanged, json!(["/a/", "/a", "/b"])]);
}

#[test]
fn middlewares_that_fizz_would_apply_differently_deny_the_requests() {
    let auth = "M.n.forwardauth.address=http://sso";
    for (definitions, reason) in [
        ("M.m.stripprefixregex.regex=/a/[0-9]+", "not a plain path"),
        (
            "M.m.replacepathregex.regex=^/(.*)/a\nM.m.replacepathregex.replacement=/$1",
            "more than replace a prefix",
        ),
        (
            "M.m.redirectregex.regex=(\nM.m.redirectregex.replacement=/",
            "invalid regular expression",
        ),
        (
            "M.m.redirectregex.regex=a\nM.m.redirectregex.permanant=true",
            "`redirectregex.permanant`, which is not",
        ),
        (&format!("M.m.stripprefix.prefixes=/a\n{auth}"), "changes the path"),
        (
            &format!("M.m.headers.customrequestheaders.cookie=\n{auth}"),
            "changes the request's headers",
        ),
        (&format!("{auth}\nM.n.forwardauth.authrequestheaders=Cookie"), "authrequestheaders"),
    ] {
        project(definitions).assert(&["web a deny off"], &[reason]);
    }
}

#[test]
fn each_replaced_well_known_path_gets_its_own_route() {
    let replace = |name: &str, new: &str| {
        project(&format!(
            "M.m.replacepathregex.regex=^/.well-known/{name}\nM.m.replacepathregex.replacement={new}"
        ))
    };
    let outcome = replace("ca(l|rd)dav", "/remote.php/dav/");
    outcome.assert(
        &[
            "web a 8080 off",
            "web a/.well-known/caldav 8080 off",
            "web a/.well-known/carddav 8080 off",
        ],
        &[],
    );
    let route = &outcome.http("web")[1];
    assert_eq!([&route["strip"], &route["add_prefix"]], ["/.well-known/caldav", "/remote.php/dav"]);
    for (name, new) in
        [("(a|b)?", "/x/"), ("a|b", "/x/"), ("(a|b)(c)", "/x/"), ("(a|b)", "/$1/"), ("a", "/x")]
    {
        replace(name, new).assert(&["web a deny off"], &["more than replace a prefix"]);
    }
}
