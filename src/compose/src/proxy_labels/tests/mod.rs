//! Tests of what holds for the labels of all proxies, and the helpers of the tests for each proxy.

mod caddy;
mod nginx;
mod original_proxy;
mod traefik;
mod traefik_files;
mod traefik_middlewares;

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::{remove_derived_filters, remove_derived_routes};
use crate::{
    LoadOptions, LoadRequest, LoadedProject, check,
    diff::template_hash,
    files::MemoryFiles,
    json::from_tree,
    load,
    print::{self, Style},
    problem::Problems,
    test_util::problem_lines,
};

const BCRYPT: &str = "$2y$05$aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

fn load_text(text: &str, request: LoadRequest) -> LoadedProject {
    load_files(text, &[], request)
}

fn load_files(text: &str, others: &[(&str, &str)], request: LoadRequest) -> LoadedProject {
    let files = others.iter().copied().chain([("compose.yaml", text)]);
    let files =
        MemoryFiles(files.map(|(name, text)| (format!("/p/{name}").into(), text.into())).collect());
    load(&LoadRequest { working_dir: "/p".into(), ..request }, &files).unwrap()
}

/// A loaded project.
struct Outcome {
    model: Json,
    warnings: Vec<String>,
}

impl Outcome {
    /// Loads a project with these services. Asserts that it is valid, and that its printed model loads as the same one.
    fn of(services: Json) -> Self {
        Self::of_project(json!({"services": services}), &[])
    }

    /// The same for a whole Compose file, with other files beside it.
    fn of_project(mut project: Json, others: &[(&str, &str)]) -> Self {
        for service in project["services"].as_object_mut().unwrap().values_mut() {
            service.as_object_mut().unwrap().entry("image").or_insert(json!("app"));
        }
        let text = serde_json::to_string_pretty(&project).unwrap();
        let loaded = load_files(&text.replace('$', "$$"), others, LoadRequest::default());
        let mut problems = Problems::default();
        check(&loaded.model, &mut problems);
        assert_eq!(problems.to_string(), "");
        let model = from_tree(&loaded.model);
        let printed = print::yaml(&print::printable(loaded.model), Style::Project);
        assert_eq!(from_tree(&load_text(&printed, LoadRequest::default()).model), model);
        Self { model, warnings: problem_lines(&loaded.problems) }
    }

    /// Loads a project whose service `web` exposes port 8080 and has these labels, one in a line.
    fn of_labels(labels: &str) -> Self {
        Self::of(json!({"web": service(labels)}))
    }

    fn http(&self, service: &str) -> &Json {
        &self.model["services"][service]["x-fizz"]["http"]
    }

    /// Asserts the routes of all services, each as `SERVICE HOST PATH PORT TLS`, and a part of each warning. A route
    /// that denies its requests has `deny` as its port.
    #[track_caller]
    fn assert(&self, routes: &[&str], warnings: &[&str]) {
        let mut actual = Vec::new();
        for name in self.model["services"].as_object().unwrap().keys() {
            for route in self.http(name).as_array().into_iter().flatten() {
                let text = |key: &str| route[key].as_str().unwrap_or_default();
                let path = [text("path_prefix"), text("path_exact")].concat();
                actual.push(format!(
                    "{name} {}{path} {} {}",
                    text("host"),
                    route.get("port").map_or("deny".to_owned(), Json::to_string),
                    text("tls")
                ));
            }
        }
        assert_eq!(actual, routes, "{:#?}", self.warnings);
        assert_eq!(self.warnings.len(), warnings.len(), "{:#?}", self.warnings);
        for expected in warnings {
            assert!(
                self.warnings.iter().any(|line| line.contains(expected)),
                "{expected}: {:#?}",
                self.warnings
            );
        }
    }
}

/// A service that exposes port 8080 and has these labels, one in a line. `R.`, `S.` and `M.` stand for the beginnings of
/// the labels of Traefik's routers, services and middlewares.
fn service(labels: &str) -> Json {
    let expand = |line: &str| match line.split_once('.') {
        Some(("R", rest)) => format!("traefik.http.routers.{rest}"),
        Some(("S", rest)) => format!("traefik.http.services.{rest}"),
        Some(("M", rest)) => format!("traefik.http.middlewares.{rest}"),
        _ => line.to_owned(),
    };
    let labels: Vec<String> =
        labels.lines().map(str::trim).filter(|line| !line.is_empty()).map(expand).collect();
    json!({"expose": ["8080"], "labels": labels})
}

/// A service with one more key.
fn with(mut service: Json, key: &str, value: Json) -> Json {
    service[key] = value;
    service
}

const FILE: &str = "\
services:
  web:
    image: app
    labels:
      - traefik.http.routers.web.rule=Host(`a.test`)
      - traefik.http.routers.web.middlewares=small
      - traefik.http.services.web.loadbalancer.server.port=81
      - traefik.tcp.routers.db.rule=HostSNI(`*`)
  db:
    image: db
    labels: [traefik.http.middlewares.small.retry.attempts=2]
";

#[test]
fn the_printed_model_has_the_routes_and_warnings_have_lines() {
    let loaded =
        load_text(FILE, LoadRequest { services: vec!["web".into()], ..LoadRequest::default() });
    let expected = "compose.yaml:8:9: services.web.labels.traefik.tcp.routers.db.rule: is ignored: routes are for HTTP; \
                    publish the port under `ports`";
    assert_eq!(problem_lines(&loaded.problems), [expected]);
    let printed = print::yaml(&print::printable(loaded.model), Style::Project);
    let words = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        words.contains("x-fizz: http: - host: a.test port: 81 tls: \"off\" from: traefik"),
        "{printed}"
    );
}

#[test]
fn only_a_canonical_model_gets_routes_and_they_replace_no_container() {
    let web = |options| {
        from_tree(&load_text(FILE, LoadRequest { options, ..LoadRequest::default() }).model)["services"]["web"].take()
    };
    assert_eq!(
        web(LoadOptions { interpolate: false, ..LoadOptions::default() })["x-fizz"],
        Json::Null
    );
    let without = web(LoadOptions { check_consistency: false, ..LoadOptions::default() });
    let with = web(LoadOptions::default());
    assert!(without["x-fizz"].is_null() && with["x-fizz"].is_object());
    let hash = |service| template_hash(service, std::iter::empty());
    assert_eq!(hash(&with), hash(&without));
}

#[test]
fn written_routes_come_before_labels() {
    let labels = service("R.a.rule=Host(`a`)\nR.a.tls=true");
    Outcome::of(json!({"web": with(labels.clone(), "x-fizz", json!({"http": []}))}))
        .assert(&[], &[]);
    let written = json!({"x-fizz": {"http": [{"host": "a", "port": 1, "tls": "optional"}]}});
    Outcome::of(json!({"api": labels, "web": written}))
        .assert(&["web a 1 optional"], &["`x-fizz.http` of `web` has"]);
}

#[test]
fn of_two_services_with_the_same_rule_the_first_gets_the_route() {
    Outcome::of(json!({"a": service("R.a.rule=Host(`a`)"), "b": service("R.b.rule=Host(`a`)")}))
        .assert(&["a a 8080 off"], &["other labels get"]);
}

#[test]
fn a_service_without_routes_gets_none_when_the_printed_model_is_loaded() {
    let denied = |rule: &str| service(&format!("R.same.rule={rule}"));
    let outcome = Outcome::of(json!({
        "a": denied("Host(`a`)"),
        "b": denied("Host(`a`) && PathPrefix(`/b`)"),
        "unlabelled": {},
    }));
    outcome.assert(&["a a deny off"], &["services.a.labels", "services.b.labels"]);
    assert_eq!(outcome.http("b"), &json!([]));
    assert!(outcome.http("unlabelled").is_null());
}

#[test]
fn a_router_whose_only_entry_point_redirects_is_reported() {
    let flags = [
        "--entrypoints.web.address=:80",
        "--entrypoints.websecure.address=:443",
        "--entrypoints.web.http.redirections.entrypoint.to=websecure",
    ];
    let traefik = json!({"image": "traefik:v3", "profiles": ["old"], "command": flags, "ports": ["80:80", "443:443"]});
    let outcome = |labels: &str| Outcome::of(json!({"traefik": traefik, "web": service(labels)}));
    let plain = "R.a.rule=Host(`a`)\nR.a.entrypoints=web";
    outcome(plain).assert(&[], &["routers.a.rule: creates no route: it only redirects to HTTPS"]);

    let secure = |host: &str| {
        format!("{plain}\nR.b.rule=Host(`{host}`)\nR.b.entrypoints=websecure\nR.b.tls=true")
    };
    outcome(&secure("a")).assert(&["web a 8080 redirect"], &[]);
    outcome(&secure("b")).assert(&["web b 8080 redirect"], &["routers.a.rule: creates no route"]);
}

#[test]
fn labels_are_left_to_a_proxy_of_the_project() {
    let web = service("R.a.rule=Host(`a`)\ntraefik.unknown=1");
    for proxy in [
        json!({"ports": ["443:8443"]}),
        json!({"image": "traefik:v3", "ports": ["127.0.0.1:8000:80"]}),
        json!({"image": "traefik:v3", "network_mode": "host"}),
    ] {
        let outcome = Outcome::of(json!({"web": web, "proxy": proxy}));
        outcome.assert(&[], &[]);
        assert!(outcome.http("web").is_null());
    }
    for other in [
        json!({"ports": ["443:443/udp", "8080:80"]}),
        json!({"ports": ["80:80"], "profiles": ["old"]}),
    ] {
        Outcome::of(json!({"web": web, "other": other}))
            .assert(&["web a 8080 off"], &["traefik.unknown: is ignored"]);
    }
}

#[test]
fn a_job_gets_no_routes_from_labels() {
    let job = with(service("R.a.rule=Host(`a`)"), "x-fizz", json!({"job": {}}));
    let outcome = Outcome::of(json!({"web": job}));
    outcome.assert(&[], &["is a job"]);
    assert_eq!(
        outcome.model["services"]["web"]["x-fizz"],
        json!({"job": {}}),
        "there is no empty `http`"
    );
}

#[test]
fn labels_with_too_many_routes_give_none() {
    let hosts: Vec<String> = (0..2001).map(|index| format!("h{index}")).collect();
    Outcome::of(
        json!({"web": {"expose": ["80"], "environment": {"VIRTUAL_HOST": hosts.join(",")}}}),
    )
    .assert(&[], &["is limited to 2000"]);
}

#[test]
fn derived_routes_can_be_removed_again() {
    let derived = json!({"host": "a", "from": "caddy"});
    let mut model = json!({"services": {
        "a": {"x-fizz": {"http": [derived]}},
        "b": {"x-fizz": {"http": [derived, "b"]}},
        "c": {"x-fizz": {"http": [], "partition": "singleton"}},
        "d": {"x-fizz": {}},
    }});
    assert!(remove_derived_routes(&mut model));
    let expected = json!({"services": {
        "a": {},
        "b": {"x-fizz": {"http": ["b"]}},
        "c": {"x-fizz": {"partition": "singleton"}},
        "d": {"x-fizz": {}},
    }});
    assert_eq!(model, expected);
    assert!(!remove_derived_routes(&mut model));
}

#[test]
fn for_older_nodes_a_route_loses_its_filters_but_never_becomes_more_open() {
    let route = |key: &str| json!({"host": key, "port": 1, "from": "traefik", key: true});
    let written = json!({"host": "a", "port": 1, "deny": true});
    let mut model = json!({"services": {"a": {"x-fizz": {"http": [route("compress"), route("deny"), written]}}}});
    assert!(remove_derived_filters(&mut model));
    let routes = &model["services"]["a"]["x-fizz"]["http"];
    assert_eq!(routes[0], json!({"host": "compress", "port": 1, "from": "traefik"}));
    assert!(routes[1]["deny"].is_null() && routes[1]["basic_auth"].is_array());
    assert_eq!(routes[2], written);
    Outcome::of(model["services"].take());
}

#[test]
fn for_older_nodes_a_filter_that_is_turned_off_is_left_out() {
    let route =
        json!({"host": "a", "compress": false, "deny": "false", "redirect": [], "allow": []});
    let mut model = json!({"services": {"a": {"x-fizz": {"http": route}}}});
    assert!(!remove_derived_filters(&mut model));
    assert_eq!(model["services"]["a"]["x-fizz"]["http"], json!({"host": "a", "allow": []}));
}

/// A label of some proxy, with a value that may be invalid.
const ANY_LABEL: &str = concat!(
    r#"R\.[ab]\.rule=!?(Host|PathPrefix|Path|HostRegexp)\(`(a|/|/a|/a/|\*\.a|\.\+|é)`\)( (&&|\|\|) PathPrefix\(`/[a/]?`\))?"#,
    r"|R\.[ab]\.(tls=true|entrypoints=(web|websecure|web,https|lan)|middlewares=[mn]|service=s|priority=[0-9])",
    r"|S\.s\.loadbalancer\.server\.(port|scheme)=(0|81|h2c)?",
    r"|M\.[mn]\.(stripprefix\.prefixes|chain\.middlewares|headers\.customrequestheaders\.(a|te|é))=[/am,é]{0,3}",
    r"|M\.[mn]\.(addprefix\.prefix|redirectregex\.(regex|replacement)|ratelimit\.(average|period)|ipallowlist\.sourcerange|compress)=(/a?|0|1|\(|::1)",
    r"|caddy(_1)?\.(redir|rewrite|encode)=(\* )?/a?(\{uri\})?",
    r"|caddy(_1)?=(http://)?[ab]?(:80)?",
    r"|caddy(_1)?\.(handle_path\.)?reverse_proxy=(/a?\*? )?\{\{upstreams( 0| 81| https)?\}\}",
    r"|caddy(_1)?\.(handle_path|header)=[/a* -]{0,4}",
);

/// A Traefik that a profile turns off, so that the printed model lacks its settings.
fn any_inactive_traefik() -> impl Strategy<Value = Json> {
    let flags = vec![
        "--entrypoints.web.address=:80",
        "--entrypoints.websecure.address=:443",
        "--entrypoints.web.http.redirections.entrypoint.to=websecure",
        "--entrypoints.websecure.http.middlewares=m",
        "--providers.docker.exposedbydefault=false",
    ];
    let ports = prop::sample::subsequence(vec!["80:80", "443:443"], 0..=2);
    (prop::sample::subsequence(flags, 0..=5), ports).prop_map(|(flags, ports)| {
        json!({"image": "traefik:v3", "profiles": ["old"], "command": flags, "ports": ports})
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn any_labels_give_a_valid_model_that_loads_as_it_is_printed(
        labels in prop::collection::vec(prop::collection::btree_set(ANY_LABEL, 0..10), 2),
        traefik in prop::option::of(any_inactive_traefik()),
    ) {
        let lines = |index: usize| labels[index].iter().cloned().collect::<Vec<_>>().join("\n");
        let mut services = json!({"a": service(&lines(0)), "b": service(&lines(1))});
        if let Some(traefik) = traefik {
            services["proxy"] = traefik;
        }
        Outcome::of(services);
    }
}
