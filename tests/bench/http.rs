//! The HTTP proxy beside nginx, HAProxy and Caddy: CPU time and system calls a request, memory, and the answers to malformed requests.
//!
//! `cargo bench --bench http [-- TABLE]` prints the tables whose names contain the word. It needs the three proxies, wrk and
//! h2load (Debian: `apt-get install nginx-light haproxy caddy wrk nghttp2-client`), and uses only loopback. Another nginx is the
//! backend of all. Each proxy uses all cores, keeps its connections to the backend, and sets the usual forwarding headers. They
//! are measured in alternating periods.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use fizz::{
    model::spec::RouteTls,
    proxy::{Backend, Certificate, Certificates, Listen, Route, Routes, Scheme, Supervisor},
};
use nix::{
    sys::signal::{Signal, kill},
    time::clock_getcpuclockid,
    unistd::Pid,
};
use serde_json::json;

#[path = "binary.rs"]
mod binary;
#[path = "../proxy/corpus.rs"]
mod corpus;
#[path = "goals.rs"]
#[allow(dead_code, reason = "shared with benches that have other tables")]
mod goals;

use goals::verdict;

/// The periods, of two seconds each, in which each proxy gets each load.
const PERIODS: usize = 3;

/// With fewer requests, a figure would be that of the handshakes.
const REQUESTS_MIN: f64 = 500.0;

/// The host of the first route, which gets the load.
const HOST: &str = "site.test";

const WRK: &[&str] = &["wrk", "-t1", "-c32", "-d2", "-HHost: site.test"];
const WRK_CLOSE: &[&str] =
    &["wrk", "-t1", "-c32", "-d2", "-HHost: site.test", "-HConnection: close"];
const H2LOAD: &[&str] = &["h2load", "-c8", "-m8", "-D2", "-H:authority:site.test"];

/// Each load with its command, and with the scheme and the path of its URL.
const LOADS: [(&str, &[&str], Scheme, &str); 5] = [
    ("keep-alive", WRK, Scheme::Http, "/"),
    ("new connections", WRK_CLOSE, Scheme::Http, "/"),
    ("TLS, keep-alive", WRK, Scheme::Https, "/"),
    ("TLS, HTTP/2", H2LOAD, Scheme::Https, "/"),
    ("100 kB", WRK, Scheme::Http, "/large"),
];

/// The most system calls for a request of the first two loads.
const CALLS_MAX: [f64; 2] = [4.5, 11.0];

fn main() {
    goals::print_tables(&[
        ("time", time),
        ("calls", calls),
        ("memory", memory),
        ("malformed", malformed),
    ]);
}

fn time(_: u64) {
    let bench = Bench::new();
    let proxies = bench.start_proxies(1);
    println!(
        "| µs a request | Fizz | nginx | HAProxy | Caddy | <= 1.2 of nginx | <= 0.35 of Caddy |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (name, command, scheme, path) in LOADS {
        let mut totals = [(0.0, 0.0); 4];
        for _ in 0..PERIODS {
            for (proxy, (micros, requests)) in proxies.iter().zip(&mut totals) {
                let before = proxy.cpu_micros();
                *requests += proxy.run_load(command, scheme, path);
                *micros += proxy.cpu_micros() - before;
            }
        }
        if totals.iter().any(|(_, requests)| *requests < REQUESTS_MIN) {
            println!("| {name} | too few requests: {:?} |", totals.map(|total| total.1));
            continue;
        }
        let [fizz, nginx, haproxy, caddy] = totals.map(|(micros, requests)| micros / requests);
        let [of_nginx, of_caddy] = [(fizz / nginx, 1.2), (fizz / caddy, 0.35)]
            .map(|(ratio, max)| format!("{ratio:.2}, {}", verdict(ratio, max)));
        println!(
            "| {name} | {fizz:.1} | {nginx:.1} | {haproxy:.1} | {caddy:.1} | {of_nginx} | {of_caddy} |"
        );
    }
    println!("\nLoad average: {}", fs::read_to_string("/proc/loadavg").unwrap().trim());
}

/// Counts system calls, which vary far less than times. Needs strace and root.
fn calls(_: u64) {
    let bench = Bench::new();
    let proxies = [bench.start_fizz(1), bench.start_nginx(1)];
    println!("| System calls a request | Fizz | nginx | Limit |\n|---|---|---|---|");
    for ((name, command, scheme, path), limit) in LOADS.into_iter().zip(CALLS_MAX) {
        let [fizz, nginx] = proxies
            .each_ref()
            .map(|proxy| proxy.calls_a_request(&bench, || proxy.run_load(command, scheme, path)));
        println!("| {name} | {fizz:.1} | {nginx:.1} | {limit} |");
        assert!(fizz <= limit, "{name}: too many system calls");
    }
}

fn memory(_: u64) {
    let bench = Bench::new();
    println!(
        "| 1,000 routes, after load; the sum of its processes | Resident, MB | Anonymous, MB | <= 15 MB |"
    );
    println!("|---|---|---|---|");
    for proxy in bench.start_proxies(1_000) {
        proxy.run_load(WRK, Scheme::Https, "/");
        let [resident, anonymous] = ["VmRSS:", "RssAnon:"].map(|field| proxy.memory_mb(field));
        let goal = if proxy.name == "Fizz" { verdict(resident, 15.0) } else { String::new() };
        println!("| {} | {resident:.1} | {anonymous:.1} | {goal} |", proxy.name);
    }
}

fn malformed(_: u64) {
    let bench = Bench::new();
    let proxies = [bench.start_fizz(1), bench.start_nginx(1)];
    println!("| Request | Fizz | nginx |\n|---|---|---|");
    for case in corpus::cases() {
        let cells = proxies.iter().zip([case.fizz, case.nginx]).map(|(proxy, recorded)| {
            let status = proxy.status(&case.request);
            if status == recorded {
                status.to_string()
            } else {
                format!("{status}, not {recorded}")
            }
        });
        println!("| {} | {} |", case.name, cells.collect::<Vec<_>>().join(" | "));
    }
}

/// A running server.
struct Server {
    name: &'static str,
    http: SocketAddr,
    https: SocketAddr,
    process: u32,
    child: Option<Child>,
}

impl Server {
    /// A server with free ports, which is still to be started.
    fn new(name: &'static str) -> Self {
        let listeners = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let [http, https] = listeners.map(|listener| listener.local_addr().unwrap());
        Self { name, http, https, process: 0, child: None }
    }

    fn spawn(&mut self, command: &mut Command) {
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let child = child.unwrap_or_else(|error| panic!("{}: {error}", self.name));
        self.process = child.id();
        let child = self.child.insert(child);
        while TcpStream::connect(self.http).is_err() {
            assert_eq!(child.try_wait().unwrap(), None, "{} has exited", self.name);
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// The process and its children.
    fn processes(&self) -> Vec<i32> {
        let path = format!("/proc/{0}/task/{0}/children", self.process);
        let list = format!("{} {}", self.process, fs::read_to_string(path).unwrap());
        list.split_whitespace().map(|process| process.parse().unwrap()).collect()
    }

    fn cpu_micros(&self) -> f64 {
        let time = |process| clock_getcpuclockid(Pid::from_raw(process)).unwrap().now().unwrap();
        self.processes()
            .into_iter()
            .map(|process| Duration::from(time(process)).as_secs_f64() * 1e6)
            .sum()
    }

    /// The system calls while a load runs, for each of its requests.
    fn calls_a_request(&self, bench: &Bench, run_load: impl FnOnce() -> f64) -> f64 {
        let (report, processes) = (bench.write("calls", ""), self.processes());
        let mut strace = Command::new("strace");
        strace.args(["-fc", "-U", "calls", "-o", &report]).stderr(Stdio::piped());
        let mut strace = strace.args(processes.iter().map(|id| format!("-p{id}"))).spawn().unwrap();
        // It reports each process that it has attached to.
        let mut messages = BufReader::new(strace.stderr.take().unwrap()).lines();
        for message in messages.by_ref().take(processes.len()).map(Result::unwrap) {
            assert!(message.contains("attached"), "{message}");
        }
        let requests = run_load();
        kill(Pid::from_raw(strace.id().cast_signed()), Signal::SIGINT).unwrap();
        strace.wait().unwrap();
        number_beside(&fs::read_to_string(report).unwrap(), "total", -1) / requests
    }

    fn memory_mb(&self, field: &str) -> f64 {
        let status = |process| fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        let kib = |process| number_beside(&status(process), field, 1);
        self.processes().into_iter().map(kib).sum::<f64>() * 1_024.0 / 1e6
    }

    /// Returns the number of responses.
    fn run_load(&self, command: &[&str], scheme: Scheme, path: &str) -> f64 {
        let address = if scheme == Scheme::Http { self.http } else { self.https };
        let url = format!("{}://{address}{path}", scheme.as_str());
        let output = Command::new(command[0]).args(&command[1..]).arg(url).output();
        let report = String::from_utf8(output.unwrap().stdout).unwrap();
        let has_failures = report.contains("Non-2xx")
            || report.contains("4xx") && !report.contains(" 0 4xx, 0 5xx");
        assert!(!has_failures, "{}: {report}", self.name);
        number_beside(&report, if command[0] == "wrk" { "requests" } else { "2xx," }, -1)
    }

    fn status(&self, request: &str) -> u16 {
        let mut stream = TcpStream::connect(self.http).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let mut response = vec![];
        let _ = (stream.write_all(request.as_bytes()), stream.read_to_end(&mut response));
        corpus::status(&String::from_utf8_lossy(&response))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Fizz's proxy ends with its directory.
        if let Some(child) = &mut self.child {
            let _ = kill(Pid::from_raw(self.process.cast_signed()), Signal::SIGTERM);
            let _ = child.wait();
        }
    }
}

/// The number that is `offset` words away from a word.
fn number_beside(text: &str, word: &str, offset: isize) -> f64 {
    let words: Vec<&str> = text.split_whitespace().collect();
    let index = words.iter().position(|other| *other == word).unwrap_or_else(|| panic!("{text}"));
    words[index.saturating_add_signed(offset)].parse().unwrap()
}

fn hosts(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|index| if index == 0 { HOST.to_owned() } else { format!("site-{index}.test") })
}

/// The backend, and a directory with a certificate.
struct Bench {
    directory: PathBuf,
    pem: String,
    backend: Server,
}

impl Bench {
    fn new() -> Self {
        let backend = Server::new("the backend");
        let address = backend.http;
        let directory = std::env::temp_dir().join(format!("fizz-bench-http-{}", address.port()));
        fs::create_dir(&directory).unwrap();
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        // wrk sends the address as the server's name, and Caddy refuses a name without a certificate.
        let names = [HOST.to_owned(), address.ip().to_string()];
        let made = rcgen::generate_simple_self_signed(names).unwrap();
        let pem = made.cert.pem() + &made.signing_key.serialize_pem();
        let mut bench = Self { directory, pem, backend };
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
    fn write(&self, name: &str, text: &str) -> String {
        let path = self.directory.join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    fn nginx(&self, name: &str, workers: &str, http: &str) -> Command {
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|module| format!("{module}_temp_path {name}-{module};"))
            .concat();
        let config = format!(
            "daemon off; pid {name}.pid; worker_processes {workers}; events {{ worker_connections 1024; }}
            http {{ access_log off; keepalive_requests 100000000; {temporary} {http} }}"
        );
        let mut command = Command::new("nginx");
        command.args(["-e", "stderr", "-c", &self.write(&format!("{name}.conf"), &config)]);
        command.arg("-p").arg(&self.directory);
        command
    }

    fn start_proxies(&self, routes: usize) -> [Server; 4] {
        [Self::start_fizz, Self::start_nginx, Self::start_haproxy, Self::start_caddy]
            .map(|start| start(self, routes))
    }

    fn start_fizz(&self, routes: usize) -> Server {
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
            let mut supervisor = Supervisor::new(binary::path(), self.directory.join("fizz"));
            supervisor.apply(&listen, &routes, Some(&certificates)).await
        });
        server.process = applied.unwrap().process;
        server
    }

    fn start_nginx(&self, routes: usize) -> Server {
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
