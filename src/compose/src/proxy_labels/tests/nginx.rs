//! Tests of nginx-proxy's variables.

use serde_json::{Value as Json, json};

use super::{Outcome, with};

fn service(variables: &str) -> Json {
    json!({"expose": ["8080"], "environment": variables.split(' ').collect::<Vec<_>>()})
}

fn project(variables: &str) -> Outcome {
    Outcome::of(json!({"web": service(variables)}))
}

#[test]
fn a_host_has_https_if_it_has_a_certificate() {
    project("VIRTUAL_HOST=a,*.b LETSENCRYPT_HOST=a")
        .assert(&["web *.b 8080 off", "web a 8080 redirect"], &[]);
    for (method, tls) in [("noredirect", "optional"), ("nohttps", "off"), ("nohttp", "redirect")] {
        project(&format!("VIRTUAL_HOST=a LETSENCRYPT_HOST=a HTTPS_METHOD={method}"))
            .assert(&[&format!("web a 8080 {tls}")], &[]);
    }
    project("VIRTUAL_HOST= LETSENCRYPT_HOST=").assert(&[], &[]);
}

#[test]
fn services_share_a_host_by_paths() {
    let outcome = Outcome::of(json!({
        "api": service("VIRTUAL_HOST=a VIRTUAL_PATH=/api/ VIRTUAL_DEST=/ VIRTUAL_PORT=81 VIRTUAL_PROTO=https"),
        "web": service("VIRTUAL_HOST=a LETSENCRYPT_HOST=a LETSENCRYPT_EMAIL=me@a"),
    }));
    outcome.assert(&["api a/api/ 81 redirect", "web a 8080 redirect"], &["fizz cert account"]);
    let route = &outcome.http("api")[0];
    assert_eq!(
        [&route["strip"], &route["protocol"], &route["from"]],
        ["/api", "https", "nginx-proxy"]
    );
}

#[test]
fn what_may_restrict_access_or_is_not_understood_gives_no_route() {
    for variable in [
        "NETWORK_ACCESS=internal",
        "EXTERNAL_HTTPS_PORT=8443",
        "VIRTUAL_PROTO=fastcgi",
        "VIRTUAL_PATH=~^/a",
        "VIRTUAL_DEST=b",
        "VIRTUAL_PORT=http",
        "VIRTUAL_HOST_MULTIPORTS={a.test:{}}",
    ] {
        let (name, _) = variable.split_once('=').unwrap();
        project(&format!("VIRTUAL_HOST=a.test {variable}"))
            .assert(&["web a.test deny redirect"], &[&format!("{name}: creates no route")]);
    }
    let proxy =
        with(json!({"profiles": ["old"]}), "volumes", json!(["./users:/etc/nginx/htpasswd"]));
    Outcome::of(json!({"web": service("VIRTUAL_HOST=a"), "proxy": proxy}))
        .assert(&["web a deny redirect"], &["htpasswd"]);
}

#[test]
fn client_certificates_are_required_for_a_whole_host_and_an_internal_network_for_one_path() {
    let project = |api: Json| {
        Outcome::of(json!({"api": api, "web": service("VIRTUAL_HOST=a LETSENCRYPT_HOST=a")}))
    };
    let label = json!(["com.github.nginx-proxy.nginx-proxy.ssl_verify_client=on"]);
    project(with(service("VIRTUAL_HOST=a VIRTUAL_PATH=/api"), "labels", label)).assert(
        &["api a deny redirect"],
        &["ssl_verify_client: creates no route", "may restrict all"],
    );
    project(service("VIRTUAL_HOST=a VIRTUAL_PATH=/api NETWORK_ACCESS=internal")).assert(
        &["web a 8080 redirect", "web a/api deny redirect"],
        &["NETWORK_ACCESS", "does not apply"],
    );
}
