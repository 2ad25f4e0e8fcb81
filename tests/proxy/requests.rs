//! What a backend and a client see of each other, and which requests are refused.

use fizz_model::spec::{BackendProtocol, PathMatch, RouteTls};
use fizz_proxy::{Certificates, Route};
use futures_util::StreamExt;
use http_body_util::BodyExt;
use hyper::{HeaderMap, Request, body::Frame};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    backend::Backend,
    client::{Client, assert_lines, exchange, full, get, next_frame, read_head, streamed},
    corpus,
    fixture::{Proxy, in_time, route, wait_until},
};

#[tokio::test]
async fn forwarding_headers_are_believed_only_from_trusted_proxies() {
    let mut proxy = Proxy::start([route(&[Backend::start().await.address])]).await;
    let request = "GET /a?b HTTP/1.1\r\nhost: Site.test:81\r\nconnection: close, secret, x-real-ip, host\r\n\
        secret: forged\r\nproxy: forged\r\nx-forwarded-for: 192.0.2.1\r\nx-forwarded-proto: https\r\n\
        x_forwarded_for: forged\r\nforwarded: for=forged\r\nx-forwarded-prefix: /forged\r\n\r\n";
    let response = exchange(proxy.http, request).await;
    assert!(!response.contains("forged") && !response.contains("keep-alive"), "{response}");
    assert_lines(
        &response,
        &[
            "GET /a?b HTTP/1.1",
            "host: Site.test:81",
            "x-forwarded-for: 127.0.0.1",
            "x-forwarded-host: Site.test:81",
            "x-forwarded-port: 81",
            "x-forwarded-proto: http",
            "x-real-ip: 127.0.0.1",
            "forwarded: for=127.0.0.1;host=\"Site.test:81\";proto=http",
        ],
    );

    proxy.routes.trusted_proxies = vec!["127.0.0.0/8".to_owned()];
    proxy.routes.routes[0].tls = RouteTls::Redirect;
    proxy.apply().await;
    assert_lines(
        &exchange(proxy.http, request).await,
        &[
            "x-forwarded-for: 192.0.2.1, 127.0.0.1",
            "x-forwarded-proto: https",
            "x-real-ip: 192.0.2.1",
            "forwarded: for=192.0.2.1;host=\"Site.test:81\";proto=https",
        ],
    );
}

#[tokio::test]
async fn a_route_strips_its_prefix_and_edits_headers() {
    let edits =
        |set: &str, removed: &str| [(set.into(), Some("1".into())), (removed.into(), None)].into();
    let route = Route {
        strip: Some("/api".to_owned()),
        request_headers: edits("x-in", "cookie"),
        response_headers: edits("x-out", "server"),
        ..route(&[Backend::start().await.address])
    };
    let proxy = Proxy::start([route]).await;
    let request = "GET //x/../%61pi/a%2fb?c=/../ HTTP/1.0\r\nhost: site.test\r\ncookie: a\r\n\r\n";
    let response = exchange(proxy.http, request).await;
    let expected =
        ["GET /a%2Fb?c=/../ HTTP/1.1", "x-forwarded-prefix: /api", "x-in: 1", "x-out: 1"];
    assert_lines(&response, &expected);
    assert!(!response.contains("cookie") && !response.contains("server"), "{response}");
    assert_lines(&get(proxy.http, "/apiary").await.1, &["GET /apiary HTTP/1.1"]);
}

#[tokio::test]
async fn no_spelling_of_a_path_bypasses_its_password_or_its_allow_list() {
    let site = route(&[Backend::start().await.address]);
    let below = |path: &str| Route { path: PathMatch::Segments(path.to_owned()), ..site.clone() };
    let basic_auth = [("ann".into(), "$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/".into())].into();
    let admin = Route { basic_auth, ..below("/admin") };
    let lan = Route { allow: vec!["10.0.0.0/8".to_owned()], ..below("/lan") };
    let local = Route { allow: vec!["127.0.0.1".to_owned()], ..below("/local") };
    let proxy = Proxy::start([admin, lan, local, site]).await;
    for (paths, status) in [
        (&["/admin", "//admin", "/%61dmin/", "/a/%2e%2e/admin", "/./admin"][..], 401),
        (&["/admin%2Fa", "/a/..%2Fadmin", "/admin;a", "/a/..;/admin", "/lan%5Ca"], 400),
        (&["/lan"], 403),
        (&["/local", "/administrator"], 200),
    ] {
        for path in paths {
            assert_eq!(get(proxy.http, path).await.0, status, "{path}");
        }
    }
    let mut client = Client::http1(proxy.http).await;
    for (credentials, status) in [("YW5uOm15UGFzc3dvcmQ=", 200), ("YW5uOndyb25n", 401)] {
        let request = Request::builder().header("authorization", format!("Basic {credentials}"));
        assert_eq!(client.fetch(request, "/admin").await.0, status);
    }
}

#[tokio::test]
async fn http_is_redirected_except_for_acme_challenges() {
    let mut proxy = Proxy::new([Route { tls: RouteTls::Redirect, ..route(&[]) }]);
    proxy.routes.https_port = 8443;
    let account_thumbprint = Some("PRINT".to_owned());
    proxy.certificates = Some(Certificates { account_thumbprint, ..Certificates::default() });
    proxy.apply().await;
    let response = exchange(proxy.http, "POST /a?b HTTP/1.0\r\nhost: site.test:80\r\n\r\n").await;
    let expected = ["HTTP/1.0 308 Permanent Redirect", "location: https://site.test:8443/a?b"];
    assert_lines(&response, &expected);
    let challenge = "/.well-known/acme-challenge";
    assert_eq!(get(proxy.http, &format!("{challenge}/a-_1")).await, (200, "a-_1.PRINT".into()));
    assert_eq!(get(proxy.http, &format!("{challenge}/%3Cb%3E")).await.0, 308);
    let other_host = format!("GET {challenge}/a HTTP/1.0\r\nhost: other.test\r\n\r\n");
    assert_eq!(corpus::status(&exchange(proxy.http, other_host).await), 404);
}

#[tokio::test]
async fn a_request_of_http2_is_translated_for_a_backend_of_http1() {
    let proxy = Proxy::start([route(&[Backend::start().await.address])]).await;
    let mut client = Client::h2c(proxy.http).await;
    let request = Request::builder().header("cookie", "a=1").header("cookie", "b=2");
    let (_, seen) = client.fetch(request, "/a").await;
    assert_lines(&seen, &["GET /a HTTP/1.1", "host: site.test", "cookie: a=1; b=2"]);
    assert_eq!(client.fetch(Request::builder().method("HEAD"), "/close").await, (502, "".into()));
}

#[tokio::test]
async fn bodies_stream_in_both_directions_with_all_versions() {
    let address = Backend::start().await.address;
    for protocol in [BackendProtocol::Http, BackendProtocol::H2c] {
        let proxy = Proxy::start([Route { protocol, ..route(&[address]) }]).await;
        for mut client in [Client::http1(proxy.http).await, Client::h2c(proxy.http).await] {
            let post = || Request::builder().method("POST");
            let (sender, body) = streamed();
            let mut response = client.send(post(), "/echo", body).await.unwrap();
            for event in ["1", "2"] {
                sender.send(Frame::data(event.into())).await.unwrap();
                assert_eq!(next_frame(response.body_mut()).await.into_data().unwrap(), event);
            }
            drop(sender);
            in_time(response.collect()).await.unwrap();

            let large: Vec<u8> = (0..=250).cycle().take(4_000_000).collect();
            let response = client.send(post(), "/echo", full(large.clone())).await.unwrap();
            assert!(in_time(response.collect()).await.unwrap().to_bytes() == large);
        }
    }
}

#[tokio::test]
async fn the_trailers_of_grpc_are_forwarded() {
    let route =
        Route { protocol: BackendProtocol::H2c, ..route(&[Backend::start().await.address]) };
    let proxy = Proxy::start([route]).await;
    let mut client = Client::h2c(proxy.http).await;
    let call = || Request::builder().method("POST").header("te", "trailers");
    let (_, seen) = client.fetch(call(), "/a").await;
    assert_lines(&seen, &["POST http://site.test/a HTTP/2.0", "te: trailers"]);
    let (sender, body) = streamed();
    let mut response = client.send(call(), "/echo", body).await.unwrap();
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    sender.send(Frame::trailers(trailers.clone())).await.unwrap();
    assert_eq!(next_frame(response.body_mut()).await.into_trailers().unwrap(), trailers);
}

#[tokio::test]
async fn an_upgrade_becomes_a_tunnel_unless_it_is_to_h2c() {
    let proxy = Proxy::start([route(&[Backend::start().await.address])]).await;
    let request = |protocol| {
        format!(
            "GET /upgrade HTTP/1.1\r\nhost: site.test\r\nconnection: keep-alive, Upgrade\r\nupgrade: {protocol}\r\n\r\n"
        )
    };
    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(request("websocket").as_bytes()).await.unwrap();
    let head = read_head(&mut stream).await;
    assert_lines(
        &head,
        &["HTTP/1.1 101 Switching Protocols", "connection: upgrade", "upgrade: websocket"],
    );
    stream.write_u32(7).await.unwrap();
    assert_eq!(in_time(stream.read_u32()).await.unwrap(), 7);
    assert_eq!(proxy.supervisor.client().stats().await.unwrap().connections, 1);

    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(request("h2c").as_bytes()).await.unwrap();
    assert_eq!(corpus::status(&read_head(&mut stream).await), 502);
}

#[tokio::test]
async fn malformed_requests_are_refused() {
    let proxy = Proxy::start([route(&[Backend::start().await.address])]).await;
    let mut wrong = vec![];
    for case in corpus::cases() {
        let status = corpus::status(&exchange(proxy.http, &case.request).await);
        wrong.extend((status != case.fizz).then_some((case.name, status)));
    }
    assert_eq!(wrong, []);
}

#[tokio::test]
async fn no_request_is_smuggled_behind_one_with_two_framings() {
    let backend = Backend::start().await;
    let proxy = Proxy::start([route(&[backend.address])]).await;
    let body = "0\r\n\r\nGET /smuggled HTTP/1.1\r\nhost: site.test\r\n\r\n";
    let head = "POST / HTTP/1.1\r\nhost: site.test\r\ntransfer-encoding: chunked";
    let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let response = exchange(proxy.http, request).await;
    assert_eq!((response.matches("200 OK").count(), backend.requests()), (1, 1), "{response}");
}

#[tokio::test]
async fn a_client_that_is_still_uploading_gets_its_refusal() {
    let proxy = Proxy::start([]).await;
    let head = "POST / HTTP/1.1\r\nhost: site.test\r\ncontent-length: 9000000\r\n\r\n";
    let response = exchange(proxy.http, head.to_owned() + &"a".repeat(1_000_000)).await;
    assert!(
        response.ends_with("404 Not Found: no route matches this host and path\n"),
        "{response}"
    );
}

#[tokio::test]
async fn requests_are_counted_and_logged_also_if_the_client_resets() {
    let backend = Backend::start().await;
    let mut proxy = Proxy::start([route(&[backend.address])]).await;
    let client = proxy.supervisor.client();
    get(proxy.http, "/first?secret").await;
    let mut log = client.log(5, true).await.unwrap();
    let entry = in_time(log.next()).await.unwrap();
    assert_eq!((&*entry.host, &*entry.path, &*entry.version), ("site.test", "/first", "HTTP/1.1"));
    assert_eq!(
        (entry.service.as_deref(), entry.backend),
        (Some("shop/web"), Some(backend.address))
    );

    let mut stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.write_all(b"GET /hang HTTP/1.1\r\nhost: site.test\r\n\r\n").await.unwrap();
    wait_until(async || backend.requests() == 2).await;
    stream.set_zero_linger().unwrap();
    drop(stream);
    assert_eq!(in_time(log.next()).await.unwrap().status, 499);

    proxy.routes.routes[0].backends.clear();
    proxy.apply().await;
    assert_eq!(get(proxy.http, "/").await.0, 503);
    exchange(proxy.http, "GET / HTTP/1.0\r\n\r\n").await;
    let stats = client.stats().await.unwrap();
    assert_eq!((stats.unrouted, stats.routes[0].responses), (1, [0, 1, 0, 1, 1]));
    assert_eq!(stats.routes[0].duration_buckets.iter().sum::<u64>(), 3);
    assert_eq!(client.log(2, false).await.unwrap().count().await, 2);
}

#[tokio::test]
async fn a_load_balancer_names_its_client_by_the_proxy_protocol_and_has_a_health_endpoint() {
    let mut proxy = Proxy::new([route(&[Backend::start().await.address])]);
    proxy.routes.trusted_proxies = vec!["192.0.2.9".to_owned()];
    (proxy.routes.proxy_protocol, proxy.routes.health_path) = (true, Some("/up".to_owned()));
    proxy.apply().await;
    let header = "PROXY TCP4 192.0.2.1 192.0.2.2 4711 80\r\n";
    let request = "GET / HTTP/1.0\r\nhost: site.test\r\nx-forwarded-for: 192.0.2.7\r\n\r\n";
    let untrusted = exchange(proxy.http, format!("{header}{request}")).await;
    assert!(untrusted.starts_with("HTTP/1.1 400"), "{untrusted}");

    proxy.routes.trusted_proxies = vec!["127.0.0.0/8".to_owned()];
    proxy.apply().await;
    assert_lines(
        &exchange(proxy.http, format!("{header}{request}")).await,
        &["x-forwarded-for: 192.0.2.1"],
    );
    assert_lines(&exchange(proxy.http, "PROXY UNKNOWN\r\nGET /up HTTP/1.0\r\n\r\n").await, &["ok"]);
    assert_eq!(exchange(proxy.http, "GET / HTTP/1").await, "", "the header is required");
}
