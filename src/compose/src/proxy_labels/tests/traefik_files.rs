//! Tests of Traefik's static configuration file and of its file provider.

use serde_json::{Value as Json, json};

use super::{Outcome, service, with};

const STATIC: &str = "\
entryPoints:
  plain: {address: ':80', http: {redirections: {entryPoint: {to: public}}}}
  public: {address: ':443', http: {tls: {}}}
providers:
  docker: {defaultRule: 'Host(`{{ .Name }}`)'}
  file: {directory: rules}
";
const LAN: &str = "http: {middlewares: {lan: {ipAllowList: {sourceRange: [10.0.0.0/8, '::1']}}}}";
const FILES: [(&str, &str); 2] = [("traefik.yml", STATIC), ("rules/lan.yml", LAN)];
const SERVED: &[&str] = &["web a 8080 redirect"];
const DENIED: &[&str] = &["web a deny redirect"];

/// A project whose Traefik mounts `traefik.yml` and `rules`, unless `keys` replace that.
fn project(keys: &Json, labels: &str) -> Json {
    let mut proxy = json!({
        "image": "traefik:v3", "profiles": ["old"], "ports": ["80:80", "443:443"],
        "volumes": ["./traefik.yml:/etc/traefik/traefik.yml:ro", "./rules:/rules/"],
    });
    proxy.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    let web =
        service(&format!("R.a.rule=Host(`a`)\nS.web.loadbalancer.server.port=8080\n{labels}"));
    json!({"services": {"proxy": proxy, "web": web}, "volumes": {"data": {}}})
}

/// Loads the project with [`FILES`] and with further files, which can replace them.
fn load(project: Json, files: &[(&str, &str)]) -> Outcome {
    Outcome::of_project(project, &[&FILES, files].concat())
}

fn with_files(labels: &str, files: &[(&str, &str)]) -> Outcome {
    load(project(&json!({}), labels), files)
}

fn trusted(project: Json) -> Json {
    with(project, "x-fizz", json!({"trust_labels": true}))
}

#[test]
fn the_static_file_describes_entry_points_and_providers() {
    let changed = |old, new| with_files("", &[("traefik.yml", &STATIC.replace(old, new))]);
    with_files("", &[]).assert(SERVED, &[]);
    let limited = changed("tls: {}", "tls: {}, middlewares: [lan@file]");
    assert_eq!(limited.http("web")[0]["allow"], json!(["10.0.0.0/8", "::1/128"]));
    changed("docker: {", "docker: {exposedByDefault: false, ").assert(DENIED, &["traefik.enable"]);
    changed("docker: {", "docker: {constraints: a, ").assert(DENIED, &["constraints"]);
    changed("  docker:", "  redis:").assert(DENIED, &["providers.redis"]);
    changed("  docker:", "#").assert(DENIED, &["does not enable the Docker provider"]);
    changed("public: {", "pub.lic: {").assert(&["web a deny off"], &["ambiguous"]);
    with_files("R.a.entrypoints=web", &[]).assert(DENIED, &["not in Traefik's configuration file"]);
}

#[test]
fn a_static_file_overrides_flags_and_variables() {
    let keys = json!({
        "command": ["--providers.docker.exposedByDefault=false"],
        "environment": {"TRAEFIK_ENTRYPOINTS_PLAIN_ASDEFAULT": "true"},
    });
    load(project(&keys, ""), &[])
        .assert(SERVED, &["proxy.command: `providers", "proxy.environment: `entry"]);
}

#[test]
fn files_are_found_where_traefik_finds_them() {
    let rules = "./rules:/rules";
    for keys in [
        json!({"volumes": [".:/etc/traefik", rules]}),
        json!({"volumes": ["/p/traefik.yml:/traefik.yaml", "./rules/lan.yml:/rules/a/b.yml"]}),
        json!({"volumes": [".:/app"], "working_dir": "/app"}),
        json!({"volumes": [".:/x", rules], "environment": {"XDG_CONFIG_HOME": "/x"}}),
        json!({"volumes": [".:/x", rules], "command": "--configFile /x/traefik.yml"}),
        json!({"volumes": [], "configs": ["traefik.yml", {"source": "lan", "target": "/rules/a.yml"}]}),
        json!({"volumes": ["./rules:/etc/traefik"], "command": "--providers.file.filename=/etc/traefik/lan.yml"}),
    ] {
        let configs = json!({"traefik.yml": {"file": "traefik.yml"}, "lan": {"content": LAN}});
        let project = project(&keys, "R.a.tls=true\nR.a.middlewares=lan@file");
        let outcome = load(with(project, "configs", configs), &[("rules/notes.txt", "{{")]);
        outcome.assert(SERVED, &[]);
        assert!(outcome.http("web")[0]["allow"].is_array(), "{keys}");
    }
}

#[test]
fn mounts_that_fizz_cannot_read_need_the_users_confirmation() {
    let file = "./traefik.yml:/traefik.yml";
    let rules = "./rules:/rules";
    for (volumes, reason) in [
        (json!(["/p/../traefik.yml:/traefik.yml", rules]), "outside the project"),
        (json!(["./missing:/etc/traefik", file, rules]), "can't read"),
        (json!(["data:/etc/traefik", file, rules]), "in a volume"),
        (json!(["./traefik.yml:/etc/traefik/traefik.toml", file, rules]), "only YAML"),
        (json!(["./rules:/etc/traefik"]), "no static configuration file"),
        (json!([file]), "not mounted"),
        (json!([file, "./missing:/rules"]), "missing"),
        (json!([file, "/srv/rules:/rules"]), "outside the project"),
        (json!([file, rules, "data:/rules/more"]), "in a volume"),
    ] {
        let project = project(&json!({"volumes": volumes}), "R.a.tls=true");
        load(project.clone(), &[]).assert(DENIED, &[reason]);
        load(trusted(project), &[]).assert(SERVED, &[]);
    }
}

#[test]
fn files_that_fizz_cannot_read_completely_need_the_users_confirmation() {
    for (name, text, reason) in [
        ("rules/a.toml", "", "only YAML"),
        ("rules/deep/a.YML", "# {{ env `A` }}", "Go template"),
        ("rules/a.yml", "http: [", "not valid YAML"),
        ("rules/a.yml", "http: {}\nhttp: {}", "not valid YAML"),
        ("rules/a.yml", "http: {}\n---\nhttp: {}", "several YAML documents"),
        ("rules/a.yml", "http: {routers: [a]}", "needs a mapping"),
        ("rules/a.yml", "http: {routers: {a: {rule: a, Rule: b}}}", "ambiguous"),
        ("rules/a.yml", "tcp: {routers: {a: {rule: 'HostSNI(`a`)'}}}", "`tcp.routers`"),
        ("rules/z.yml", &"#".repeat(4 << 20), "at most 4 MiB"),
    ] {
        let project = project(&json!({}), "R.a.middlewares=lan@file");
        load(project.clone(), &[(name, text)]).assert(DENIED, &[reason]);
        let outcome = load(trusted(project), &[(name, text)]);
        assert!(outcome.http("web")[0]["allow"].is_array(), "the other files count: {reason}");
    }
    for (count, extension, reason) in [(256, "yml", "at most 256"), (1000, "txt", "than 1000")] {
        let names: Vec<String> =
            (0..count).map(|index| format!("rules/{index}.{extension}")).collect();
        let files: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
        with_files("", &files).assert(DENIED, &[reason]);
    }
}

#[test]
fn a_name_without_a_provider_stays_with_the_provider_that_uses_it() {
    let chain = "http:\n  middlewares:\n    all: {chain: {middlewares: [lan, again]}}\n    again: {retry: {attempts: 2}}";
    let outcome =
        with_files("R.a.middlewares=all@file\nM.lan.compress=true", &[("rules/a.yml", chain)]);
    outcome
        .assert(SERVED, &["rules/a.yml:4:21: http.middlewares.again.retry.attempts: is ignored"]);
    assert!(outcome.http("web")[0]["allow"].is_array());
    with_files("R.a.middlewares=lan", &[]).assert(DENIED, &["not defined in the labels"]);
    with_files("R.a.middlewares=LAN@file", &[]).assert(DENIED, &["not defined in a file"]);
    with_files("R.a.middlewares=m@file\nM.m@file.compress=true", &[])
        .assert(DENIED, &["not defined in a file"]);
    with_files("R.a.middlewares=lan@file", &[("rules/a.yml", &LAN.replace("/8", "/9"))])
        .assert(DENIED, &["different definitions"]);
}

#[test]
fn a_router_in_a_file_keeps_its_requests() {
    let router = |options: &str| {
        format!("http: {{routers: {{x: {{rule: 'Host(`a`) && PathPrefix(`/x`)', {options}}}}}}}")
    };
    let denied = ["web a 8080 redirect", "web a/x deny redirect"];
    with_files("", &[("rules/a.yml", &router("service: web"))])
        .assert(&denied, &["http.routers.x.service: creates no route", "does not apply to"]);
    let forwarding = router("service: web@docker, middlewares: [lan]");
    let outcome = with_files("", &[("rules/a.yml", &forwarding)]);
    outcome.assert(&["web a 8080 redirect", "web a/x 8080 redirect"], &[]);
    assert!(outcome.http("web")[1]["allow"].is_array());
    with_files(
        "",
        &[("rules/a.yml", &forwarding), ("rules/b.yml", &router("service: web@docker"))],
    )
    .assert(&denied, &["a.yml:1", "b.yml:1", "does not apply to"]);
}

#[test]
fn tls_options_are_harmless_unless_they_may_require_client_certificates() {
    let of_entry_point = STATIC.replace("tls: {}", "tls: {options: own@file}");
    for (name, labels, static_file, whose) in [
        ("default", "", STATIC, "Traefik's TLS options `default` have `clientauth"),
        ("own", "R.a.tls.options=own@file", STATIC, "its TLS options `own@file` have `clientauth"),
        ("own", "", &of_entry_point, "its entry point's TLS options `own@file` have `clientauth"),
    ] {
        let outcome = |option: &str| {
            let options = format!("tls: {{options: {{{name}: {{{option}}}}}}}");
            load(
                trusted(project(&json!({}), labels)),
                &[("traefik.yml", static_file), ("rules/a.yml", &options)],
            )
        };
        outcome("minVersion: VersionTLS13, sniStrict: true")
            .assert(SERVED, &["minVersion: is ignored"]);
        outcome("clientAuth: {caFiles: [ca.pem]}").assert(DENIED, &[whose]);
    }
    with_files("", &[("traefik.yml", &of_entry_point)])
        .assert(DENIED, &["entry point's TLS options `own@file` may require client certificates"]);
}

#[test]
fn plain_http_gets_a_warning_if_an_unread_static_file_may_redirect_it() {
    let keys = json!({"volumes": ["/srv/traefik.yml:/traefik.yml"]});
    let outcome = |labels| load(trusted(project(&keys, labels)), &[]);
    outcome("").assert(&["web a 8080 off"], &["is served over plain HTTP"]);
    outcome("R.a.entrypoints=web").assert(&["web a 8080 off"], &[]);
    outcome("R.a.tls.certresolver=acme").assert(SERVED, &[]);
}

#[test]
fn a_router_does_not_reach_a_service_that_is_not_enabled_for_traefik() {
    let mut project = project(&json!({}), "");
    project["services"]["db"] = service("traefik.enable=false");
    load(
        project,
        &[("rules/a.yml", "http: {routers: {x: {rule: 'Host(`b`)', service: db-p@docker}}}")],
    )
    .assert(&["db b deny redirect", "web a 8080 redirect"], &["is not enabled for Traefik"]);
}
