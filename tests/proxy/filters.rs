//! The filters of routes: denials, redirects, paths, logins, limits, CORS, compression and affinity.

use std::{collections::BTreeSet, io::Read};

use fizz_model::spec::{
    Cors, ForwardAuth, PathMatch, RateLimit, Redirect, RouteFilters, StickyCookie,
};
use fizz_proxy::{self as proxy, Route};
use http_body_util::BodyExt;
use hyper::{Request, body::Frame};

use crate::{
    backend::Backend,
    client::{Client, assert_lines, exchange, full, get, streamed},
    fixture::{Proxy, in_time, route, unused_address},
};

async fn start(filters: RouteFilters) -> (Proxy, Backend) {
    let backend = Backend::start().await;
    (Proxy::start([Route { filters, ..route(&[backend.address]) }]).await, backend)
}

/// The whole response to a request for `site.test` with more headers.
async fn send(proxy: &Proxy, method_and_path: &str, headers: &str) -> String {
    let request = format!(
        "{method_and_path} HTTP/1.1\r\nhost: site.test\r\nconnection: close\r\n{headers}\r\n"
    );
    exchange(proxy.http, request).await
}

#[tokio::test]
async fn a_denied_path_says_why_and_no_spelling_of_it_reaches_the_wider_route() {
    let (mut proxy, backend) = start(RouteFilters::default()).await;
    let filters = RouteFilters { deny: Some("closed".to_owned()), ..RouteFilters::default() };
    let path = PathMatch::Prefix("/admin/".to_owned());
    proxy.routes.routes.push(Route { name: "admin".to_owned(), path, filters, ..route(&[]) });
    proxy.apply().await;
    assert_eq!(get(proxy.http, "/admin/").await, (403, "403 Forbidden: closed\n".to_owned()));
    for path in ["//admin/", "/%61dmin/", "/a/../admin/", "/admin%2F", "/admin;a/"] {
        assert!([400, 403].contains(&get(proxy.http, path).await.0), "{path}");
    }
    assert_eq!(backend.requests(), 0);
}

#[tokio::test]
async fn a_client_must_be_allowed_by_the_route_and_by_its_service() {
    let (mut proxy, _backend) = start(RouteFilters::default()).await;
    for (of_route, of_service, status) in [
        ("127.0.0.0/8", "127.0.0.1", 200),
        ("192.0.2.0/24", "127.0.0.1", 403),
        ("127.0.0.0/8", "::1", 403),
    ] {
        let route = &mut proxy.routes.routes[0];
        (route.filters.allow, route.allow) =
            (vec![of_route.to_owned()], vec![of_service.to_owned()]);
        proxy.apply().await;
        assert_eq!(get(proxy.http, "/").await.0, status);
    }
}

#[tokio::test]
async fn the_first_redirect_that_changes_the_url_answers() {
    let redirect = |pattern: &str, replacement: &str, is_permanent| Redirect {
        pattern: pattern.to_owned(),
        replacement: replacement.to_owned(),
        is_permanent,
    };
    let redirects = vec![
        redirect("/same", "/same", true),
        redirect("/old/(.*)", "/new/${1}", true),
        redirect("/admin.*", "/", false),
    ];
    let (proxy, _backend) = start(RouteFilters { redirects, ..RouteFilters::default() }).await;
    for (request, lines) in [
        ("GET /old/a?b", ["HTTP/1.1 301 Moved Permanently", "location: http://site.test/new/a?b"]),
        ("POST /old/", ["HTTP/1.1 308 Permanent Redirect", "location: http://site.test/new/"]),
        ("GET /%61dmin", ["HTTP/1.1 302 Found", "location: http://site.test/"]),
        ("GET /same", ["HTTP/1.1 200 OK", "GET /same HTTP/1.1"]),
    ] {
        assert_lines(&send(&proxy, request, "").await, &lines);
    }
}

#[tokio::test]
async fn a_prefix_is_replaced_and_a_raw_path_is_kept_unless_it_has_dot_segments() {
    let filters = RouteFilters {
        add_prefix: Some("/v2".to_owned()),
        raw_path: true,
        ..RouteFilters::default()
    };
    let (mut proxy, _backend) = start(filters).await;
    proxy.routes.routes[0].strip = Some("/api".to_owned());
    proxy.apply().await;
    assert_lines(
        &get(proxy.http, "/api/fetch/https://a/%7e?b").await.1,
        &["GET /v2/fetch/https://a/%7e?b HTTP/1.1"],
    );
    for path in ["/a/../b", "/a/%2e%2E/b", "//api/a"] {
        assert_eq!(get(proxy.http, path).await.0, 400, "{path}");
    }
}

#[tokio::test]
async fn only_the_authentication_service_decides_who_a_user_is() {
    let copy_headers =
        ["remote-user", "remote-groups", "x-forwarded-user"].map(str::to_owned).into();
    let auth = ForwardAuth {
        service: "sso".to_owned(),
        port: 9,
        path: "/auth".to_owned(),
        copy_headers,
        copy_cookies: vec!["session".to_owned()],
        project: None,
    };
    let ((mut proxy, backend), sso) = (
        start(RouteFilters { forward_auth: Some(auth), ..RouteFilters::default() }).await,
        Backend::start().await,
    );
    for addresses in [vec![], vec![unused_address()], vec![sso.address]] {
        assert_eq!(get(proxy.http, "/").await.0, 503);
        proxy.routes.routes[0].auth_backends =
            addresses.into_iter().map(|address| proxy::Backend { address, weight: 1 }).collect();
        proxy.routes.trusted_proxies = vec!["127.0.0.1".to_owned()];
        proxy.apply().await;
    }
    let forged =
        "x-forwarded-host: forged\r\nx-forwarded-uri: /forged\r\nx-original-url: forged\r\n";
    let refused = send(&proxy, "DELETE /a/../b?c", forged).await;
    let question = [
        "GET /auth HTTP/1.1",
        "x-forwarded-method: DELETE",
        "x-forwarded-uri: /b?c",
        "x-forwarded-host: site.test",
    ];
    assert_lines(&refused, &["HTTP/1.1 302 Found", "location: /login", "x-forwarded-proto: http"]);
    assert_lines(&refused, &question);
    assert!(!refused.contains("forged") && backend.requests() == 0, "{refused}");
    let head = hyper::Request::builder().method("HEAD");
    assert_eq!(Client::h2c(proxy.http).await.fetch(head, "/").await, (302, String::new()));

    let forged = "remote-user: forged\r\nremote_groups: forged\r\nconnection: remote-user\r\ncontent-length: 0\r\n";
    let allowed = send(&proxy, "POST /b", &format!("cookie: session=ann\r\n{forged}")).await;
    assert_lines(&allowed, &["POST /b HTTP/1.1", "remote-user: ann", "x-forwarded-user: ann"]);
    assert_lines(&allowed, &["set-cookie: session=new; Path=/"]);
    assert!(!allowed.contains("forged") && !allowed.contains("private"), "{allowed}");

    proxy.routes.routes[0].filters.forward_auth.as_mut().unwrap().copy_cookies.clear();
    proxy.apply().await;
    let allowed = send(&proxy, "GET /b", "cookie: session=ann\r\n").await;
    assert!(allowed.contains("remote-user: ann") && !allowed.contains("set-cookie"), "{allowed}");
}

#[tokio::test]
async fn a_rate_limit_says_when_to_return_and_outlasts_a_change_of_the_routes() {
    let rate_limit = Some(RateLimit { requests: 1, period_ms: 3_600_000, burst: 2 });
    let (mut proxy, backend) = start(RouteFilters { rate_limit, ..RouteFilters::default() }).await;
    assert_eq!([get(proxy.http, "/").await.0, get(proxy.http, "/").await.0], [200, 200]);
    proxy.routes.https_port = 8443;
    proxy.apply().await;
    let response = send(&proxy, "GET /", "").await;
    assert!(
        response.starts_with("HTTP/1.1 429") && response.contains("retry-after: 3"),
        "{response}"
    );
    assert_eq!(backend.requests(), 2);
}

#[tokio::test]
async fn a_body_beyond_the_limit_is_refused_whether_its_length_is_known_or_not() {
    let (proxy, _backend) =
        start(RouteFilters { body_bytes_max: Some(4), ..RouteFilters::default() }).await;
    for (text, status) in [("1234", 200), ("12345", 413)] {
        let (sender, unknown_length) = streamed();
        sender.send(Frame::data(text.into())).await.unwrap();
        drop(sender);
        for body in [full(text), unknown_length] {
            let response = Client::http1(proxy.http)
                .await
                .send(Request::builder().method("PUT"), "/", body)
                .await;
            assert_eq!(response.unwrap().status(), status);
        }
    }
}

#[tokio::test]
async fn a_preflight_request_needs_no_password_and_only_listed_origins_may_read_responses() {
    let (origins, methods) = (vec!["https://shop.test".to_owned()], vec!["PUT".to_owned()]);
    let cors = Some(Cors {
        origins,
        methods,
        credentials: true,
        max_age_seconds: Some(60),
        ..Cors::default()
    });
    let (mut proxy, backend) = start(RouteFilters { cors, ..RouteFilters::default() }).await;
    let allowed = [
        "access-control-allow-origin: https://shop.test",
        "access-control-allow-credentials: true",
        "vary: Origin",
    ];
    assert_lines(&send(&proxy, "GET /", "origin: https://shop.test\r\n").await, &allowed);
    assert!(
        !send(&proxy, "GET /", "origin: https://other.test\r\n").await.contains("access-control")
    );

    proxy.routes.routes[0].basic_auth = [("ann".to_owned(), String::new())].into();
    proxy.apply().await;
    let preflight = send(
        &proxy,
        "OPTIONS /",
        "origin: https://shop.test\r\naccess-control-request-method: PUT\r\n",
    )
    .await;
    assert_lines(
        &preflight,
        &[
            "HTTP/1.1 204 No Content",
            "access-control-allow-methods: PUT",
            "access-control-max-age: 60",
            allowed[0],
        ],
    );
    assert_lines(
        &send(&proxy, "OPTIONS /", "origin: https://shop.test\r\n").await,
        &["HTTP/1.1 401 Unauthorized", allowed[0]],
    );
    assert_eq!(backend.requests(), 2);
}

#[tokio::test]
async fn text_is_compressed_for_clients_that_accept_it() {
    let (mut proxy, _backend) =
        start(RouteFilters { compress: true, ..RouteFilters::default() }).await;
    let long = "text ".repeat(100_000);
    for (content_type, accepted, text, is_compressed) in [
        ("text/html; charset=utf-8", "br, gzip;q=0.5", &long[..], true),
        ("application/ld+json", "gzip", &long, true),
        ("text/html", "gzip;q=0.0", &long, false),
        ("text/html", "gzip", "short", false),
        ("image/png", "gzip", &long, false),
        ("text/event-stream", "gzip", &long, false),
    ] {
        let headers = [("content-type", content_type), ("etag", "\"1\"")];
        proxy.routes.routes[0].response_headers =
            headers.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
        proxy.apply().await;
        for mut client in [Client::http1(proxy.http).await, Client::h2c(proxy.http).await] {
            let request = Request::builder().method("POST").header("accept-encoding", accepted);
            let (head, body) =
                client.send(request, "/echo", full(text.to_owned())).await.unwrap().into_parts();
            let mut body = in_time(body.collect()).await.unwrap().to_bytes().to_vec();
            assert_eq!(
                head.headers.contains_key("content-encoding"),
                is_compressed,
                "{content_type}, {accepted}"
            );
            if is_compressed {
                assert!(body.len() < text.len() / 10 && head.headers["etag"] == "W/\"1\"");
                flate2::read::GzDecoder::new(&std::mem::take(&mut body)[..])
                    .read_to_end(&mut body)
                    .unwrap();
            }
            assert!(body == text.as_bytes());
        }
    }
}

#[tokio::test]
async fn a_cookie_keeps_a_client_on_its_replica_as_long_as_that_exists() {
    let backends = [Backend::start().await, Backend::start().await, Backend::start().await];
    let filters = RouteFilters { sticky: Some(StickyCookie::default()), ..RouteFilters::default() };
    let mut proxy =
        Proxy::start([Route { filters, ..route(&backends.each_ref().map(|b| b.address)) }]).await;
    let cookie_in = |response: String| {
        response
            .lines()
            .find_map(|line| Some(line.strip_prefix("set-cookie: ")?.split(';').next()?.to_owned()))
    };
    let cookie = cookie_in(send(&proxy, "GET /", "").await).unwrap();
    let header = format!("cookie: a=b; {cookie}\r\n");
    for _ in 0..9 {
        assert_eq!(cookie_in(send(&proxy, "GET /", &header).await), None);
    }
    assert_eq!(backends.iter().map(Backend::requests).collect::<BTreeSet<_>>(), [0, 10].into());

    proxy.routes.routes[0]
        .backends
        .remove(backends.iter().position(|backend| backend.requests() == 10).unwrap());
    proxy.apply().await;
    assert!(cookie_in(send(&proxy, "GET /", &header).await).is_some_and(|new| new != cookie));
}
