//! Configures and starts the backend and each proxy.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf, process::Command};

use fizz_model::spec::RouteTls;
use fizz_proxy::{Backend, Certificate, Certificates, Listen, Route, Routes, Scheme, Supervisor};
use serde_json::json;

use crate::{HOST, binary, server::Server};

fn hosts(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|index| if index == 0 { HOST.to_owned() } else { format!("site-{index}.test") })
}

/// The backend, and a directory with a certificate.
pub(crate) struct Bench {
    directory: PathBuf,
    pem: String,
    backend: Server,
    /// The start of the command line of Fizz's proxy and of nginx, in the syntax of the shell.
    pub(crate) wrapper: Option<String>,
}

impl Bench {
    pub(crate) fn new() -> Self {
        let backend = Server::new("the backend");
        let address = backend.http;
        let directory = std::env::temp_dir().join(format!("fizz-bench-http-{}", address.port()));
        fs::create_dir(&directory).unwrap();
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        // wrk sends the address as the server's name, and Caddy refuses a name without a certificate.
        let names = [HOST.to_owned(), address.ip().to_string()];
        let made = rcgen::generate_simple_self_signed(names).unwrap();
        let pem = made.cert.pem() + &made.signing_key.serialize_pem();
        let mut bench = Self { directory, pem, backend, wrapper: None };
        bench.write("site.pem", &bench.pem);
        let large = bench.write("large", &"a".repeat(100_000));
        let http = format!(
            "server {{ listen {address}; location / {{ return 200 'hello'; }} location /large {{ alias {large}; }} }}"
        );
        let mut command = bench.nginx("backend", "1", &http);
        bench.backend.spawn(&mut command);
        bench
    }

    /// Writes a file, and returns its path.
    pub(crate) fn write(&self, name: &str, text: &str) -> String {
        let path = self.directory.join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// The program itself, or a script that runs it with the wrapper.
    fn wrapped(&self, program: PathBuf) -> PathBuf {
        let Some(wrapper) = &self.wrapper else { return program };
        let text = format!("#!/bin/sh\nexec {wrapper} '{}' \"$@\"\n", program.display());
        let script = self.write("wrapper", &text);
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        script.into()
    }

    fn nginx(&self, name: &str, workers: &str, http: &str) -> Command {
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|module| format!("{module}_temp_path {name}-{module};"))
            .concat();
        let config = format!(
            "daemon off; pid {name}.pid; worker_processes {workers}; events {{ worker_connections 1024; }}
            http {{ access_log off; keepalive_requests 100000000; {temporary} {http} }}"
        );
        let mut command = Command::new(self.wrapped("nginx".into()));
        command.args(["-e", "stderr", "-c", &self.write(&format!("{name}.conf"), &config)]);
        command.arg("-p").arg(&self.directory);
        command
    }

    pub(crate) fn start_proxies(&self, routes: usize) -> [Server; 4] {
        [Self::start_fizz, Self::start_nginx, Self::start_haproxy, Self::start_caddy]
            .map(|start| start(self, routes))
    }

    pub(crate) fn start_fizz(&self, routes: usize) -> Server {
        let mut server = Server::new("Fizz");
        let route = |host: String| Route {
            name: host.clone(),
            service: "shop/web".to_owned(),
            host: Some(host),
            tls: RouteTls::Optional,
            backends: vec![Backend { address: self.backend.http, weight: 1 }],
            ..Route::default()
        };
        let routes = Routes { routes: hosts(routes).map(route).collect(), ..Routes::default() };
        let fallback = Some(Certificate { names: vec![], pem: self.pem.clone() });
        let certificates = Certificates { fallback, ..Certificates::default() };
        let listen = [(Scheme::Http, server.http), (Scheme::Https, server.https)]
            .map(|(scheme, address)| Listen { scheme, address });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let applied = runtime.block_on(async {
            let mut supervisor =
                Supervisor::new(self.wrapped(binary::path()), self.directory.join("fizz"));
            supervisor.apply(&listen, &routes, Some(&certificates)).await
        });
        server.process = applied.unwrap().process;
        server
    }

    pub(crate) fn start_nginx(&self, routes: usize) -> Server {
        let mut server = Server::new("nginx");
        let listen = format!("listen {}; listen {} ssl http2;", server.http, server.https);
        let site = |host| {
            format!(
                "server {{ {listen} server_name {host}; location / {{ proxy_pass http://web; }} }}\n"
            )
        };
        let http = format!(
            "ssl_certificate site.pem; ssl_certificate_key site.pem; ssl_protocols TLSv1.2 TLSv1.3;
            server_names_hash_max_size 4096;
            upstream web {{ server {}; keepalive 256; keepalive_requests 100000000; }}
            proxy_http_version 1.1; proxy_set_header Connection ''; proxy_set_header Host $http_host;
            proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Real-IP $remote_addr;
            proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Host $host;
            proxy_set_header X-Forwarded-Port $server_port; proxy_max_temp_file_size 0;
            server {{ {listen} return 404; }} {}",
            self.backend.http,
            hosts(routes).map(site).collect::<String>(),
        );
        server.spawn(&mut self.nginx("proxy", "auto", &http));
        server
    }

    fn start_haproxy(&self, routes: usize) -> Server {
        let mut server = Server::new("HAProxy");
        let backend = |host| format!("backend {host}\n server web {}\n", self.backend.http);
        let config = format!(
            "global\n maxconn 1024
            defaults\n mode http\n http-reuse always\n option forwardfor
             timeout connect 5s\n timeout client 60s\n timeout server 60s
            frontend web\n bind {}\n bind {} ssl crt site.pem alpn h2,http/1.1
             http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
             http-request set-header X-Forwarded-Host %[req.hdr(host)]
             use_backend %[req.hdr(host),lower]\n{}",
            server.http,
            server.https,
            hosts(routes).map(backend).collect::<String>(),
        );
        let config = self.write("haproxy.cfg", &config);
        server.spawn(
            Command::new("haproxy").args(["-db", "-f", &config]).current_dir(&self.directory),
        );
        server
    }

    fn start_caddy(&self, routes: usize) -> Server {
        let mut server = Server::new("Caddy");
        let handler = json!({
            "handler": "reverse_proxy",
            "upstreams": [{"dial": self.backend.http}],
            "transport": {"protocol": "http", "keep_alive": {"max_idle_conns_per_host": 256}},
        });
        let route = |host| json!({"match": [{"host": [host]}], "handle": [handler]});
        let routes: Vec<_> = hosts(routes).map(route).collect();
        // Without automatic HTTPS and the admin endpoint, Caddy contacts nobody.
        let plain = json!({
            "listen": [server.http],
            "protocols": ["h1", "h2"],
            "automatic_https": {"disable": true},
            "routes": routes,
        });
        let mut secure = plain.clone();
        secure["listen"] = json!([server.https]);
        secure["tls_connection_policies"] = json!([{"default_sni": HOST}]);
        let config = json!({
            "admin": {"disabled": true},
            "apps": {
                "http": {"servers": {"plain": plain, "secure": secure}},
                "tls": {"certificates": {"load_files": [{"certificate": "site.pem", "key": "site.pem"}]}},
            },
        });
        let mut command = Command::new("caddy");
        command.args(["run", "--config", &self.write("caddy.json", &config.to_string())]);
        command.envs(["XDG_CONFIG_HOME", "XDG_DATA_HOME"].map(|name| (name, &self.directory)));
        server.spawn(command.current_dir(&self.directory));
        server
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}
