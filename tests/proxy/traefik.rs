//! Compares the routes from generated labels with a real Traefik: Fizz must forward no request that Traefik keeps from
//! the same service. `FIZZ_TEST_TRAEFIK` is the path of Traefik's binary.
//!
//! Traefik gets the labels through its file provider, which takes the same options. Its static flags are the same for
//! all label sets: an HTTP, an HTTPS and a private entry point.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{collections::BTreeMap, fs, net::SocketAddr, path::Path, process::Stdio};

use fizz_compose::{self as compose, LoadRequest, decode, files::MemoryFiles, problem::Problems};
use fizz_proxy::{self as proxy, Certificate, Certificates, Route};
use http_body_util::BodyExt;
use hyper::{Request, client::conn::http1};
use hyper_util::rt::TokioIo;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use tokio::{
    net::TcpStream,
    process::{Child, Command},
};
use tokio_rustls::{TlsConnector, rustls::version::TLS13};
use tokio_util::either::Either;

use crate::{
    backend::Backend,
    client::{Body, connector, full},
    fixture::{Proxy, certificate, in_time, unused_address, wait_until},
};

const LABEL_SETS: u64 = 1_000;

const SERVICES: [&str; 3] = ["app", "api", "sso"];
const HOSTS: [&str; 5] = ["a.test", "b.test", "x.a.test", "y.x.a.test", "other.example"];
const PATHS: [&str; 7] =
    ["/", "/admin", "/admin/7", "/adminx", "/api/v1", "/api/admin", "/%61dmin/"];

/// The methods and headers of the requests. The password is `secret`.
const CLIENTS: [(&str, &[(&str, &str)]); 3] = [
    ("GET", &[]),
    ("POST", &[("authorization", "Basic YW5uOnNlY3JldA==")]),
    ("GET", &[("cookie", "session=ann"), ("x-key", "1")]),
];

const HOST_RULES: [&str; 8] = [
    "Host(`a.test`)",
    "Host(`a.test`)",
    "Host(`b.test`)",
    "(Host(`x.a.test`) || Host(`y.x.a.test`))",
    r"HostRegexp(`^.+\.a\.test$`)",
    r"HostRegexp(`^(a|b)\.test$`)",
    r"HostRegexp(`a\.test`)",
    "!Host(`b.test`)",
];
const OTHER_RULES: [&str; 11] = [
    "PathPrefix(`/`)",
    "PathPrefix(`/admin`)",
    "PathPrefix(`/admin/`)",
    "PathPrefix(`/api`)",
    "Path(`/admin`)",
    "Path(`/api/admin`)",
    "!PathPrefix(`/admin`)",
    "PathRegexp(`^/admin/[0-9]+`)",
    "Method(`POST`)",
    "Header(`x-key`, `1`)",
    "ClientIP(`192.0.2.0/24`)",
];

/// Middlewares by name, each with its options. `SSO` stands for the address of that service.
const MIDDLEWARES: [(&str, &str); 13] = [
    ("users", "basicauth.users=ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="),
    ("login", "forwardauth.address=http://SSO/auth"),
    ("office", "ipallowlist.sourcerange=192.0.2.0/24"),
    ("local", "ipallowlist.sourcerange=127.0.0.0/8"),
    ("digest", "digestauth.users=ann:traefik:a2688e031edb4be6a3797f3882655c05"),
    ("secure", "redirectscheme.scheme=https"),
    ("away", "redirectregex.regex=/admin.* redirectregex.replacement=/"),
    ("strip", "stripprefix.prefixes=/api"),
    ("add", "addprefix.prefix=/public"),
    ("swap", "replacepathregex.regex=^/api/(.*) replacepathregex.replacement=/public/$1"),
    ("anonymous", "headers.customrequestheaders.cookie=none"),
    ("small", "compress=true"),
    ("both", "chain.middlewares=small,users"),
];

/// The labels of each service and of Traefik's own, without `traefik.http.`.
type Labels = BTreeMap<&'static str, BTreeMap<String, String>>;

fn generate(seed: u64) -> Labels {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut labels = Labels::new();
    for (name, options) in MIDDLEWARES {
        let options = options.split(' ').map(|option| option.split_once('=').unwrap());
        let options = options
            .map(|(option, value)| (format!("middlewares.{name}.{option}"), value.to_owned()));
        labels.entry("traefik").or_default().extend(options);
    }
    for service in SERVICES {
        labels
            .entry(service)
            .or_default()
            .insert(format!("services.{service}.loadbalancer.server.port"), "80".to_owned());
    }
    for router in 0..random.random_range(2..6) {
        let mut pick = |list: &[&'static str]| *list.choose(random).unwrap();
        let (host, first, second) = (pick(&HOST_RULES), pick(&OTHER_RULES), pick(&OTHER_RULES));
        let rule =
            pick(&["H", "H", "H && 1", "H && 1", "H && 1 && 2", "H && (1 || 2)", "H || 1", "1"]);
        let rule: String = rule
            .chars()
            .map(|symbol| match symbol {
                'H' => host.to_owned(),
                '1' => first.to_owned(),
                '2' => second.to_owned(),
                _ => symbol.to_string(),
            })
            .collect();
        let names: Vec<&str> =
            MIDDLEWARES.iter().map(|(name, _)| *name).chain(["hidden@file"]).collect();
        let count = pick(&["", "", "1", "1", "22"]).len();
        let owner = pick(&["app", "app", "api", "sso", "traefik"]);
        let own_service = if owner == "traefik" { "app" } else { owner };
        let options = [
            ("rule", rule),
            ("middlewares", (0..count).map(|_| pick(&names)).collect::<Vec<_>>().join(",")),
            (
                "service",
                pick(&[own_service, own_service, own_service, "app", "hidden@file"]).to_owned(),
            ),
            (
                "entrypoints",
                pick(&["", "web", "websecure", "websecure", "web,websecure", "lan"]).to_owned(),
            ),
            ("priority", pick(&["", "", "", "1", "20", "100"]).to_owned()),
            ("tls", pick(&["", "", "true"]).to_owned()),
        ];
        let options = options.into_iter().filter(|(_, value)| !value.is_empty());
        labels
            .entry(owner)
            .or_default()
            .extend(options.map(|(option, value)| (format!("routers.r{router}.{option}"), value)));
    }
    labels
}

/// The flags of a Traefik whose entry points have these addresses.
fn flags([web, secure, lan]: [String; 3]) -> Vec<String> {
    vec![
        format!("--entrypoints.web.address={web}"),
        format!("--entrypoints.websecure.address={secure}"),
        "--entrypoints.websecure.http.tls=true".to_owned(),
        format!("--entrypoints.lan.address={lan}"),
    ]
}

/// The routes that Fizz derives from labels.
fn fizz_routes(labels: &Labels, backends: &BTreeMap<&str, SocketAddr>) -> Vec<Route> {
    let mut services = json!({});
    for (name, labels) in labels {
        let labels = labels
            .iter()
            .map(|(key, value)| format!("traefik.http.{key}={}", value.replace("SSO", "sso")));
        services[name] = json!({"image": name, "labels": labels.collect::<Vec<_>>()});
    }
    services["traefik"]["profiles"] = json!(["old"]);
    services["traefik"]["ports"] = json!(["80:80", "443:443"]);
    services["traefik"]["command"] = json!(flags([":80", ":443", ":8000"].map(str::to_owned)));
    let text = json!({"services": services}).to_string().replace('$', "$$");
    let files = MemoryFiles([("/p/compose.yaml".into(), text.into())].into());
    let loaded =
        compose::load(&LoadRequest { working_dir: "/p".into(), ..LoadRequest::default() }, &files)
            .unwrap();
    let mut problems = Problems::default();
    let project =
        decode::project(&loaded.model, &mut problems).unwrap_or_else(|| panic!("{problems}"));
    let backend = |service: &str| vec![proxy::Backend { address: backends[service], weight: 1 }];
    let routes = project
        .services
        .iter()
        .flat_map(|(name, spec)| spec.x_fizz.http.iter().map(move |route| (name, route)));
    let routes = routes.map(|(name, route)| Route {
        backends: backend(name.as_str()),
        auth_backends: backend("sso"),
        ..Route::new(name.to_string(), route)
    });
    routes.collect()
}

/// The same labels as Traefik's dynamic configuration, with what they refer to outside the project.
fn traefik_config(labels: &Labels, backends: &BTreeMap<&str, SocketAddr>, seed: u64) -> Value {
    let mut http = json!({
        "middlewares": {"hidden": {"ipallowlist": {"sourcerange": ["192.0.2.1"]}}},
        "routers": {"loaded": {"rule": format!("Host(`seed{seed}`)"), "service": "ping@internal", "priority": 1_000}},
    });
    for (key, value) in labels.values().flatten().filter(|(key, _)| !key.starts_with("services.")) {
        let slot = key.split('.').fold(&mut http, |node, key| &mut node[key]);
        *slot = match key.rsplit('.').next().unwrap() {
            "tls" | "compress" => json!({}),
            "entrypoints" | "middlewares" | "prefixes" | "sourcerange" | "users" => {
                json!(value.split(',').collect::<Vec<_>>())
            }
            _ => json!(value.replace("SSO", &backends["sso"].to_string())),
        };
    }
    for (name, address) in backends {
        http["services"][name] =
            json!({"loadbalancer": {"servers": [{"url": format!("http://{address}")}]}});
    }
    http
}

/// A running Traefik. It is killed when this is dropped.
struct Traefik {
    http: SocketAddr,
    https: SocketAddr,
    _child: Child,
}

impl Traefik {
    fn start(directory: &Path) -> Self {
        let program =
            std::env::var("FIZZ_TEST_TRAEFIK").expect("FIZZ_TEST_TRAEFIK is the path of Traefik 3");
        let addresses = [unused_address(), unused_address(), unused_address()];
        fs::create_dir(directory).unwrap();
        let mut command = Command::new(program);
        command.args(flags(addresses.map(|address| address.to_string())));
        command.arg(format!("--providers.file.directory={}", directory.display()));
        command.args(["--providers.providersThrottleDuration=1ms", "--ping.manualRouting=true"]);
        // Otherwise Traefik would contact its maker.
        command.args(["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false"]);
        let child = command.stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        Self { http: addresses[0], https: addresses[1], _child: child }
    }

    /// Replaces the dynamic configuration, and waits until that is in use.
    async fn load(&self, directory: &Path, http: Value, certificate: &Certificate, seed: u64) {
        let default = json!({"defaultCertificate": {"certFile": certificate.pem, "keyFile": certificate.pem}});
        let temporary = directory.with_extension("new");
        fs::write(
            &temporary,
            json!({"http": http, "tls": {"stores": {"default": default}}}).to_string(),
        )
        .unwrap();
        fs::rename(temporary, directory.join("labels.yml")).unwrap();
        let probe = Probe { host: &format!("seed{seed}"), path: "/", client: 0 };
        for (address, tls) in
            [(self.http, None), (self.https, Some(connector(certificate, &TLS13, "http/1.1")))]
        {
            wait_until(async || match Connection::open(address, tls.as_ref()).await {
                Some(mut connection) => connection.send(probe).await == Err(200),
                None => false,
            })
            .await;
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Probe<'a> {
    host: &'a str,
    path: &'a str,
    /// An index of [`CLIENTS`].
    client: usize,
}

/// The backend that gets a request and the path that it sees, or the status if the request is not forwarded.
type Outcome = Result<(String, String), u16>;

struct Connection(http1::SendRequest<Body>);

impl Connection {
    async fn open(address: SocketAddr, tls: Option<&TlsConnector>) -> Option<Self> {
        let stream = TcpStream::connect(address).await.ok()?;
        stream.set_nodelay(true).unwrap();
        let stream = match tls {
            Some(tls) => Either::Left(
                in_time(tls.connect("site.test".try_into().unwrap(), stream)).await.ok()?,
            ),
            None => Either::Right(stream),
        };
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        Some(Self(sender))
    }

    async fn send(&mut self, probe: Probe<'_>) -> Outcome {
        let (method, headers) = CLIENTS[probe.client];
        let request = Request::builder().method(method).uri(probe.path).header("host", probe.host);
        let request =
            headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        in_time(self.0.ready()).await.unwrap();
        let (head, body) = in_time(self.0.send_request(request.body(full("")).unwrap()))
            .await
            .unwrap()
            .into_parts();
        let body =
            String::from_utf8(in_time(body.collect()).await.unwrap().to_bytes().into()).unwrap();
        match head.headers.get("x-backend").filter(|_| head.status == 200) {
            Some(backend) => {
                Ok((format!("{backend:?}"), body.split(' ').nth(1).unwrap().replace("%61", "a")))
            }
            None => Err(head.status.as_u16()),
        }
    }
}

/// This part of the comparison below needs no Traefik.
#[tokio::test]
async fn the_proxy_accepts_the_routes_of_any_labels() {
    let backends = SERVICES.map(|name| (name, unused_address())).into();
    let mut proxy = Proxy::new([]);
    let process = proxy.apply().await;
    for seed in 0..LABEL_SETS / 10 {
        proxy.routes.routes = fizz_routes(&generate(seed), &backends);
        assert_eq!(proxy.apply().await, process, "seed {seed}");
    }
}

mod deep {
    use super::*;

    #[tokio::test]
    async fn labels_are_never_more_open_than_under_traefik() {
        let mut backends = BTreeMap::new();
        for name in SERVICES.into_iter().chain(["hidden"]) {
            backends.insert(name, Backend::start().await.address);
        }
        let (mut proxy, certificate) = (Proxy::start([]).await, certificate("site.test"));
        proxy.certificates =
            Some(Certificates { fallback: Some(certificate.clone()), ..Certificates::default() });
        let (directory, tls) =
            (proxy.directory.join("traefik"), connector(&certificate, &TLS13, "http/1.1"));
        let traefik = Traefik::start(&directory);
        let sets = std::env::var("FIZZ_TEST_LABEL_SETS")
            .map_or(LABEL_SETS, |count| count.parse().unwrap());
        let (mut by_fizz, mut by_traefik) = (0, 0);
        for seed in 0..sets {
            let labels = generate(seed);
            proxy.routes.routes = fizz_routes(&labels, &backends);
            proxy.apply().await;
            traefik
                .load(&directory, traefik_config(&labels, &backends, seed), &certificate, seed)
                .await;
            for (ours, theirs, tls) in
                [(proxy.http, traefik.http, None), (proxy.https, traefik.https, Some(&tls))]
            {
                let open = async |address| Connection::open(address, tls).await.unwrap();
                let mut connections =
                    [open(ours).await, open(theirs).await, open(traefik.http).await];
                let cells = HOSTS.iter().flat_map(|host| PATHS.map(|path| (host, path)));
                for (index, (host, path)) in (usize::try_from(seed).unwrap()..).zip(cells) {
                    let probe = Probe { host, path, client: index % CLIENTS.len() };
                    let (ours, mut theirs) =
                        (connections[0].send(probe).await, connections[1].send(probe).await);
                    if ours.is_ok() && theirs == Err(404) {
                        // Fizz serves a router with `tls` on port 443 even if Traefik has it only on port 80.
                        theirs = connections[2].send(probe).await;
                    }
                    by_fizz += usize::from(ours.is_ok());
                    by_traefik += usize::from(theirs.is_ok());
                    let routers =
                        labels.values().flatten().filter(|(key, _)| key.starts_with("routers."));
                    assert!(
                        ours.is_err() || ours == theirs || (theirs.is_ok() && has_tie(&labels)),
                        "seed {seed}, {probe:?}, TLS {}: Fizz {ours:?}, Traefik {theirs:?}\n{:#?}",
                        tls.is_some(),
                        routers.collect::<BTreeMap<_, _>>()
                    );
                }
            }
        }
        println!("{sets} label sets: Fizz forwarded {by_fizz} requests, and Traefik {by_traefik}");
        assert!(by_traefik < 3 * by_fizz, "denying everything proves nothing");
    }
}

/// Whether two routers have the same priority. Traefik does not define which of them gets a request, so the two proxies
/// may choose different ones that are both open.
fn has_tie(labels: &Labels) -> bool {
    let all: BTreeMap<&String, &String> = labels.values().flatten().collect();
    let priorities = all.iter().filter_map(|(key, rule)| {
        let priority = all.get(&format!("{}.priority", key.strip_suffix(".rule")?));
        Some(priority.map_or(rule.len(), |priority| priority.parse().unwrap()))
    });
    let mut priorities: Vec<usize> = priorities.collect();
    priorities.sort_unstable();
    priorities.windows(2).any(|pair| pair[0] == pair[1])
}
