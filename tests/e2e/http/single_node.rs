//! A node that is in no cluster serves sites, and obtains their certificates.

use std::{fs, process::Command};

use super::{
    deploy,
    pebble::{Pebble, certificate, expect_ordered},
};
use crate::{cluster::nodes::Nodes, harness::EngineKind};

/// A site whose page shows what the proxy has told it, one that has labels for Traefik, and a job for DNS records.
const SITE: &str = r#"
name: site
services:
  web:
    image: busybox
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho; echo $$HTTP_X_FORWARDED_PROTO $$HTTP_HOST $$HTTP_X_FORWARDED_FOR\n' > /www/cgi-bin/who
        chmod +x /www/cgi-bin/who
        exec httpd -f -p 8080 -h /www
    expose: [8080]
    stop_signal: SIGKILL
    x-fizz:
      http: [www.site.test, app.office.test, {host: "*.wild.test", certificate: {dns: dns}}]
  blog:
    image: busybox
    command: ["sh", "-c", "mkdir /www; echo blog > /www/index.html; exec httpd -f -p 80 -h /www"]
    stop_signal: SIGKILL
    labels:
      traefik.http.routers.blog.rule: Host(`www.site.test`) && PathPrefix(`/blog`)
      traefik.http.routers.blog.tls: "true"
      traefik.http.routers.blog.middlewares: strip
      traefik.http.middlewares.strip.stripprefix.prefixes: /blog
      traefik.http.services.blog.loadbalancer.server.port: "80"
  dns:
    image: busybox
    scale: 0
    entrypoint:
      - sh
      - -c
      - |
        case $$0 in present) verb=set ;; cleanup) verb=clear ;; esac
        wget -qO- --post-data "{\"host\": \"$$1\", \"value\": \"$$2\"}" http://PEBBLE:8055/$$verb-txt
"#;

/// A project with a proxy of its own.
const OWN_PROXY: &str = r#"
name: own
services:
  proxy:
    image: busybox
    command: ["sh", "-c", "mkdir /www; echo own > /www/index.html; exec httpd -f -p 80 -h /www"]
    stop_signal: SIGKILL
    ports: ["80:80"]
"#;

mod smoke {
    use super::*;

    #[test]
    fn a_node_alone_serves_sites_with_certificates() {
        let nodes = Nodes::standalone_on(2, EngineKind::from_env());
        nodes.load_busybox(&["a".to_owned()]);
        let pebble = Pebble::start(&nodes, "b");
        pebble.resolve(
            ["www.site.test", "app.office.test"].map(|host| (host.to_owned(), nodes.ip("a"))),
        );
        let warnings = deploy(&nodes, "a", &SITE.replace("PEBBLE", &pebble.address));
        assert!(
            warnings.contains("gets no certificate") && warnings.contains("fizz cert account"),
            "{warnings}"
        );
        let page = |host: &str| format!("https {host} {}\n200", pebble.address);
        let expect_page = |host: &str, options: &str| {
            let url = format!("https://{host}/cgi-bin/who");
            nodes.wait_until(&format!("{url} answers"), || {
                pebble.curl("a", &url, options) == page(host)
            });
        };
        expect_page("www.site.test", "--insecure");
        assert_eq!(certificate(&nodes, "a", "www.site.test")["state"], "missing");
        let redirect =
            pebble.curl("a", "http://www.site.test/a?b", "-o /dev/null -w %{redirect_url}");
        assert_eq!(redirect, "https://www.site.test/a?b");

        pebble.register("a");
        for (name, host) in [("www.site.test", "www.site.test"), ("*.wild.test", "any.wild.test")] {
            expect_ordered(&nodes, "a", name, "valid");
            expect_page(host, "");
        }
        nodes.wait_until("the blog answers", || {
            pebble.curl("a", "https://www.site.test/blog/", "") == "blog\n200"
        });
        expect_reports(&nodes);
        expect_own_certificates(&nodes, &pebble, expect_page);
        expect_no_key_on_disk(&nodes);

        let warnings = deploy(&nodes, "a", OWN_PROXY);
        assert!(warnings.contains("own/proxy publishes port 80"), "{warnings}");
        nodes.wait_until("the project has port 80", || {
            pebble.curl("a", "http://www.site.test/", "") == "own\n200"
        });
        expect_page("www.site.test", "");
        assert!(
            nodes
                .run_for_stderr("a", &["http", "ls"])
                .contains("does not listen on [::]:80: the port is published by own/proxy")
        );

        nodes.run("a", &["-p", "site", "down"]);
        nodes.wait_until("the proxy has ended", || {
            !nodes.shell("a", "cat /proc/[0-9]*/cmdline; true").contains("http-proxy")
        });
        assert_eq!(
            certificate(&nodes, "a", "www.site.test")["state"],
            "valid",
            "it is kept for the next `up`"
        );
    }
}

/// Expects the routes and their requests in the commands and in the metrics.
fn expect_reports(nodes: &Nodes) {
    let table = nodes.run("a", &["http", "ls"]);
    let blog = table
        .lines()
        .find(|line| line.contains("/blog"))
        .unwrap()
        .split_whitespace()
        .collect::<Vec<_>>();
    assert_eq!(blog[1..4], ["site/blog:80", "1", "valid"], "{table}");
    assert_eq!(blog.last(), Some(&"traefik"));
    let log_warning = |host| nodes.run_for_stderr("a", &["http", "log", host]);
    assert!(log_warning("typo.test").contains("no route matches typo.test"));
    assert!(!log_warning("any.wild.test").contains("no route"));
    let log = nodes.run("a", &["http", "log", "any.wild.test", "--tail", "1"]);
    assert!(
        log.contains(" GET https://any.wild.test/cgi-bin/who 200 ") && log.lines().count() == 1,
        "{log}"
    );
    let metrics = nodes.metrics("a");
    for sample in [
        r#"fizz_http_requests_total{service="site/web",route="*.wild.test",status="2xx"} 1"#,
        r#"fizz_http_listening{scheme="https"} 1"#,
        r#"fizz_certificate_failing{service="site/web",name="*.wild.test",kind="managed"} 0"#,
    ] {
        assert!(metrics.contains(sample), "{sample}: {metrics}");
    }
    nodes.wait_until("the containers of the job for DNS records are removed", || {
        nodes.run("a", &["-p", "site", "ps", "--all", "-q", "dns"]).is_empty()
    });
}

/// An authority from files signs the certificates of its domain, and a certificate from files comes before those.
fn expect_own_certificates(nodes: &Nodes, pebble: &Pebble<'_>, expect_page: impl Fn(&str, &str)) {
    let create = |name: &str, extension: &str| {
        let files = ["pem", "key"].map(|end| format!("{}/{name}.{end}", pebble.directory));
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30";
        let mut openssl = Command::new("openssl");
        openssl.args(request.split(' ')).args([
            "-subj",
            &format!("/CN={name}"),
            "-addext",
            extension,
        ]);
        assert!(
            openssl
                .args(["-out", &files[0], "-keyout", &files[1]])
                .output()
                .unwrap()
                .status
                .success()
        );
        files
    };
    let [authority, authority_key] = create("office", "keyUsage=keyCertSign");
    let [own, own_key] = create("own", "subjectAltName=DNS:app.office.test");
    let error = nodes.expect_error("a", &["cert", "add", &own, &authority_key]);
    assert!(error.contains("key") && error.contains(&format!("{own} and ")), "{error}");
    expect_ordered(nodes, "a", "app.office.test", "valid");
    nodes.run("a", &["cert", "add", &authority, &authority_key, "--authority", "office.test"]);
    expect_page("app.office.test", &format!("--cacert {authority}"));
    nodes.run("a", &["cert", "add", &own, &own_key]);
    expect_page("app.office.test", &format!("--cacert {own}"));
    nodes.run("a", &["cert", "rm", "app.office.test", "--kind", "own"]);
    expect_page("app.office.test", &format!("--cacert {authority}"));
}

fn expect_no_key_on_disk(nodes: &Nodes) {
    let state = fs::read(nodes.data_dir("a").join("state.redb")).unwrap();
    let has = |text: &str| state.windows(text.len()).any(|bytes| bytes == text.as_bytes());
    assert!(has("app.office.test") && !has("PRIVATE KEY") && !has("key_pkcs8"));
}
