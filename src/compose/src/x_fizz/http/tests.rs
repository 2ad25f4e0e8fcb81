//! Tests of valid and invalid routes in `x-fizz.http`.

use fizz_model::spec::{BackendProtocol, ProjectSpec};

use super::*;
use crate::{LoadRequest, check, files::MemoryFiles, load};

const SHA: &str = "{SHA}AAAAAAAAAAAAAAAAAAAAAAAAAAA=";

/// Loads and checks the first file, with the second one as its override. Returns the project and its problems.
fn check_files(texts: &[&str], services: &[&str]) -> (Option<ProjectSpec>, String) {
    let paths = ["/p/compose.yaml", "/p/compose.override.yaml"].into_iter();
    let files =
        MemoryFiles(paths.zip(texts).map(|(path, text)| (path.into(), (*text).into())).collect());
    let services = services.iter().map(|name| (*name).to_owned()).collect();
    let request = LoadRequest { working_dir: "/p".into(), services, ..LoadRequest::default() };
    let mut loaded = load(&request, &files).unwrap();
    (check(&loaded.model, &mut loaded.problems), loaded.problems.to_string())
}

/// A file whose service `web` has these keys and routes, the routes in line 6.
fn file(keys: &str, http: &str) -> String {
    format!(
        "services:\n  hook: {{image: a, scale: 0}}\n  web:\n    image: a\n    {keys}\n    x-fizz: {{http: {http}}}\n"
    )
}

fn web_routes(project: Option<ProjectSpec>) -> Vec<HttpRoute> {
    project.unwrap().services[&"web".parse::<ServiceName>().unwrap()].x_fizz.http.clone()
}

fn decoded(http: &str) -> Vec<HttpRoute> {
    let (project, problems) = check_files(&[&file("expose: [8080]", http)], &[]);
    assert_eq!(problems, "", "{http}");
    web_routes(project)
}

fn route_to(host: &str) -> HttpRoute {
    HttpRoute::new(Some(host.parse().unwrap()), 8080)
}

#[test]
fn a_route_can_be_a_host_with_a_path_and_needs_no_list() {
    for http in [
        "A.test",
        "[a.test/]",
        "{host: a.test}",
        "[{host: a.test, path_prefix: /, strip: true, tls: true}]",
    ] {
        assert_eq!(decoded(http), [route_to("a.test")], "{http}");
    }
    let path = PathMatch::Segments("/api".to_owned());
    assert_eq!(decoded("a.test/api/"), [HttpRoute { path, ..route_to("a.test") }]);
    assert_eq!(decoded("[]"), []);
}

#[test]
fn every_key_of_a_route_is_read() {
    let http = format!(
        "{{host: '*.a.test', path_prefix: /v1/, port: 81, strip: true, protocol: h2c, timeout: 2m, tls: optional, \
         proxy_protocol: true, basic_auth: ['ann:{SHA}'], request_headers: {{X-A: 1, Cookie: null}}, \
         response_headers: {{Server: ''}}, certificate: {{dns: hook}}, from: caddy}}"
    );
    let expected = HttpRoute {
        filters: RouteFilters::default(),
        host: Some("*.a.test".parse().unwrap()),
        path: PathMatch::Prefix("/v1/".to_owned()),
        tls: RouteTls::Optional,
        port: 81,
        protocol: BackendProtocol::H2c,
        strip: Some("/v1".to_owned()),
        timeout: Some(Millis::from_secs(120)),
        proxy_protocol: true,
        basic_auth: [("ann".to_owned(), SHA.to_owned())].into(),
        request_headers: [("x-a".to_owned(), Some("1".to_owned())), ("cookie".to_owned(), None)]
            .into(),
        response_headers: [("server".to_owned(), Some(String::new()))].into(),
        dns_hook: Some("hook".parse().unwrap()),
        source: Some(ThirdPartyProxy::Caddy),
    };
    assert_eq!(decoded(&http), [expected]);
}

#[test]
fn tls_can_be_a_boolean_and_is_optional_without_a_host() {
    assert_eq!(decoded("{host: a, tls: off}")[0].tls, RouteTls::Off);
    assert_eq!(decoded("{host: a, tls: false}")[0].tls, RouteTls::Off);
    assert_eq!(decoded("{path: /a}")[0].tls, RouteTls::Optional);
}

#[test]
fn the_port_is_the_only_tcp_port_of_the_service() {
    let check_keys = |keys| check_files(&[&file(keys, "a.test")], &[]);
    assert_eq!(web_routes(check_keys("ports: ['1:81', '2:81', '53:53/udp']").0)[0].port, 81);
    let (project, warning) = check_keys("expose: [53/udp]");
    assert_eq!(web_routes(project)[0].port, 80);
    assert!(warning.contains("as in `expose: [80]`"), "{warning}");
    let (project, error) = check_keys("expose: [81, 82/tcp]");
    assert!(project.is_none() && error.contains("several (81, 82)"), "{error}");
}

#[test]
fn redirects_keep_the_path_and_the_query() {
    let routes =
        decoded("[{host: a, redirect_from: www.a}, {host: b, redirect: 'https://c/$$d/'}]");
    let target = |index: usize, url: &str| {
        let redirect = &routes[index].filters.redirects[0];
        let pattern = fizz_model::spec::Redirect::compile(&redirect.pattern).unwrap();
        (routes[index].name(), pattern.replace(url, &redirect.replacement).into_owned())
    };
    assert_eq!(routes[0], route_to("a"));
    assert_eq!(target(1, "https://b/x?y"), ("b".into(), "https://c/$d/x?y".into()));
    assert_eq!(target(2, "https://www.a:8443/x?y"), ("www.a".into(), "https://a:8443/x?y".into()));
}

#[test]
fn an_invalid_route_is_an_error_with_its_line() {
    let costly = format!("{{basic_auth: 'ann:$$2y$$15$${}'}}", "a".repeat(53));
    let twice = format!("{{basic_auth: ['ann:{SHA}', 'ann:{SHA}']}}");
    for (http, expected) in [
        ("'https://a.test/b'", "without a scheme"),
        ("/api", "has no host"),
        ("[null]", "has no host"),
        ("[[a]]", "single value"),
        ("{host: ''}", "is empty"),
        ("{hots: a}", "did you mean `host`"),
        ("a/b/*", "can't contain patterns"),
        ("a/b/../c", "without `//`"),
        ("{path: api}", "begin it with `/`"),
        ("{path: /a, path_exact: /b}", "conflicts with `path`"),
        ("{strip: yes}", "not a path"),
        ("{port: 0}", "from 1 to 65535"),
        ("{timeout: 0s}", "above 0"),
        ("{tls: of}", "did you mean `off`"),
        ("{basic_auth: ['']}", "USER:HASH"),
        ("{basic_auth: ['ann:hunter2']}", "must be bcrypt"),
        (&costly, "cost from 4 to 14"),
        (&twice, "listed twice"),
        ("{request_headers: {Content-Length: 1}}", "controls message framing"),
        ("{request_headers: {'a b': 1}}", "in its name"),
        ("{response_headers: {a: \"b\\r\\nc: d\"}}", "one line"),
        ("{response_headers: {a: 1, A: 2}}", "listed twice"),
        ("{allow: []}", "is empty"),
        ("{allow: null}", "allow: has no value"),
        ("{deny: null}", "deny: has no value"),
        ("{forward_auth: null}", "forward_auth: has no value"),
        ("{allow: ''}", "is missing or empty"),
        ("{allow: [10.0.0.0/33]}", "not an address or a range"),
        ("{rate_limit: {burst: 1}}", "requests: is missing"),
        ("{rate_limit: {requests: 1, period: 0s}}", "from `1ms`"),
        ("{max_body_size: 0}", "above 0"),
        ("{redirect: example.com}", "not a URL"),
        ("{redirect: {from: '(', to: /}}", "invalid regular expression"),
        (&format!("{{redirect: {{from: a, to: '{}'}}}}", "$$0".repeat(17)), "too many `$`"),
        ("{redirect: {from: a}}", "to: is missing"),
        ("{redirect_from: b}", "needs a `host`"),
        ("[b, {host: a, redirect_from: b}]", "already has a route for `b/`"),
        ("{cors: {origins: 'https://a/'}}", "without a path"),
        ("{cors: {origins: '*', credentials: true}}", "do not accept `*`"),
        ("{forward_auth: {service: '', port: 1}}", "service: is missing"),
        ("{forward_auth: {service: gone, port: 1}}", "no service `gone`"),
        ("{forward_auth: {service: hook}}", "port: is missing"),
        ("{forward_auth: {service: hook, port: 1, copy_headers: TE}}", "can change"),
        ("{sticky: {cookie: 'a;b'}}", "not a name"),
        ("{host: a, certificate: a.pem}", "fizz cert add"),
        ("{host: a, certificate: {dns: gone}}", "no service `gone`"),
        ("{host: a, tls: off, certificate: {dns: hook}}", "an HTTPS route"),
        (
            "[a/b, {host: a, path: /b/, tls: optional}]",
            "http[1]: service `web` already has a route for `a/b`",
        ),
    ] {
        let (project, problems) = check_files(&[&file("expose: [80]", http)], &[]);
        assert!(project.is_none() && problems.lines().count() == 1, "{http}: {problems}");
        assert!(
            problems.starts_with("compose.yaml:6:") && problems.contains(expected),
            "{http}: {problems}"
        );
        assert!(!problems.contains("hunter2"), "{problems}");
    }
}

#[test]
fn basic_auth_without_users_is_warned_about() {
    for http in ["{basic_auth: null}", "{basic_auth: []}"] {
        let (project, problems) = check_files(&[&file("expose: [80]", http)], &[]);
        assert!(project.is_some() && problems.contains("lists no users"), "{problems}");
    }
}

#[test]
fn routes_for_different_schemes_do_not_conflict_and_derived_ones_only_warn() {
    assert_eq!(decoded("[a, {host: a, tls: off}]").len(), 2);
    let (project, problems) =
        check_files(&[&file("expose: [80]", "[a, {host: a, from: caddy}]")], &[]);
    assert!(project.is_some() && problems.contains("already has a route"), "{problems}");
}

#[test]
fn jobs_and_services_without_a_network_have_no_routes() {
    for (keys, expected) in
        [("deploy: {mode: global-job}", "is a job"), ("network_mode: none", "no request")]
    {
        let (project, problems) = check_files(&[&file(keys, "{port: 80}")], &[]);
        assert!(project.is_none() && problems.contains(expected), "{problems}");
    }
}

#[test]
fn the_number_of_routes_is_bounded() {
    let hosts: Vec<String> = (0..=ROUTES_MAX).map(|index| format!("h{index}")).collect();
    assert_eq!(decoded(&format!("[{}]", hosts[1..].join(","))).len(), ROUTES_MAX);
    let (project, problems) =
        check_files(&[&file("expose: [80]", &format!("[{}]", hosts.join(",")))], &[]);
    assert!(project.is_none() && problems.contains("has 2001 HTTP routes"), "{problems}");
}

#[test]
fn the_routes_of_an_override_file_replace_the_earlier_ones() {
    let texts = [
        &file("expose: [8080]", "[a.test, b.test]"),
        "services: {web: {x-fizz: {http: [c.test]}}}",
    ];
    assert_eq!(web_routes(check_files(&texts, &[]).0), [route_to("c.test")]);
}

#[test]
fn a_selected_service_brings_its_dns_job() {
    let text = file("expose: [80]", "{host: a.test, certificate: {dns: hook}}");
    assert_eq!(check_files(&[&text], &["web"]).0.unwrap().services.len(), 2);
}
