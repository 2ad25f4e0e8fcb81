//! The page that a route shows while no replica accepts its requests.

use fizz_model::spec::{ForwardAuth, RouteFilters};
use fizz_proxy::{self as proxy, Route, WithoutBackend};
use hyper::Request;

use crate::{
    backend::Backend,
    client::{Client, assert_lines, exchange, get},
    fixture::{Proxy, route, unused_address, wait_until},
};

const PAGE: &str = "<h1>Gleich zurück</h1>";

async fn start(route: Route) -> Proxy {
    let mut proxy = Proxy::new([Route { error_page: Some(1), ..route }]);
    proxy.routes.error_pages = vec!["that of another site".to_owned(), PAGE.to_owned()];
    proxy.apply().await;
    proxy
}

async fn send(proxy: &Proxy, method: &str, headers: &str) -> String {
    let request =
        format!("{method} /a HTTP/1.1\r\nhost: site.test\r\nconnection: close\r\n{headers}\r\n");
    exchange(proxy.http, request).await
}

#[tokio::test]
async fn the_page_answers_whenever_no_replica_accepts_a_request() {
    let unreachable = Route { without_backend: WithoutBackend::ReportUnreachable, ..route(&[]) };
    for (route, reason) in [
        (route(&[]), "no ready replica"),
        (route(&[unused_address()]), "can't connect"),
        (unreachable, "only on other nodes"),
    ] {
        let proxy = start(route).await;
        for (method, body) in [("GET", PAGE), ("POST", PAGE), ("HEAD", "")] {
            let response = send(&proxy, method, "").await;
            let head = [
                "HTTP/1.1 503 Service Unavailable",
                "content-type: text/html; charset=utf-8",
                "cache-control: no-store",
            ];
            assert_lines(&response, &head);
            assert_eq!(response.split_once("\r\n\r\n").unwrap().1, body);
            let request = Request::builder().method(method);
            let response = Client::h2c(proxy.http).await.fetch(request, "/").await;
            assert_eq!(response, (503, body.to_owned()));
        }
        let log = format!("{:?}", proxy.last_log_entries().await);
        assert!(log.contains(reason), "{log}");
    }
}

#[tokio::test]
async fn the_errors_of_a_replica_that_accepts_requests_are_unchanged() {
    let backend = Backend::start().await;
    let proxy = start(route(&[backend.address])).await;
    assert_eq!(get(proxy.http, "/unavailable").await, (503, "the application's own".to_owned()));
    assert_eq!(get(proxy.http, "/close").await.0, 502);
}

#[tokio::test]
async fn only_clients_that_pass_the_filters_see_the_page() {
    let forbidden = start(Route { allow: vec!["192.0.2.1".to_owned()], ..route(&[]) }).await;
    assert_eq!(get(forbidden.http, "/").await.0, 403);
    let basic_auth = [("ann".to_owned(), bcrypt::hash("secret", 4).unwrap())].into();
    let with_password = start(Route { basic_auth, ..route(&[]) }).await;
    assert_eq!(get(with_password.http, "/").await.0, 401);
    let credentials = "authorization: Basic YW5uOnNlY3JldA==\r\n";
    assert!(send(&with_password, "GET", credentials).await.ends_with(PAGE));

    let auth = ForwardAuth {
        service: "sso".to_owned(),
        port: 9,
        path: "/auth".to_owned(),
        copy_headers: vec![],
        copy_cookies: vec![],
        project: None,
    };
    let filters = RouteFilters { forward_auth: Some(auth), ..RouteFilters::default() };
    let mut proxy = start(Route { filters, ..route(&[]) }).await;
    let (status, text) = get(proxy.http, "/").await;
    assert!(status == 503 && text.contains("authentication service"), "{text}");
    let sso = Backend::start().await;
    proxy.routes.routes[0].auth_backends = vec![proxy::Backend { address: sso.address, weight: 1 }];
    proxy.apply().await;
    assert_eq!(get(proxy.http, "/").await.0, 302);
    assert!(send(&proxy, "GET", "cookie: session=ann\r\n").await.ends_with(PAGE));
}

#[tokio::test]
async fn a_held_request_gets_the_current_page_when_its_service_is_stopped() {
    let held = Route { without_backend: WithoutBackend::Hold, ..route(&[unused_address()]) };
    let mut proxy = start(held).await;
    let request = get(proxy.http, "/");
    let stop = async {
        wait_until(async || {
            proxy.supervisor.client().stats().await.unwrap().routes[0].retries == 1
        })
        .await;
        proxy.routes.routes = vec![Route { error_page: Some(0), ..route(&[]) }];
        proxy.routes.error_pages = vec!["edited".to_owned()];
        proxy.apply().await;
    };
    assert_eq!(tokio::join!(request, stop).0, (503, "edited".to_owned()));
}
