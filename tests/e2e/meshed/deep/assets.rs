//! Visitors find the files that a page names while a service is updated.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    harness::EngineKind,
    meshed::{cluster, deploy},
    network::in_netns,
    wait::{StopOnDrop, TIMEOUT},
};

/// A site with default settings. Its page is the name of a file that only this release has.
const SITE: &str = r#"
name: shop
services:
  web:
    image: busybox
    init: true
    scale: 2
    command: [sh, -c, "mkdir /www; echo app.RELEASE.css >/www/index.html; echo body >/www/app.RELEASE.css; exec httpd -f -p 80 -h /www"]
    x-fizz: {http: [{port: 80, tls: false}]}
"#;

/// How long each visitor of a node takes from a page to its file. The slow ones outlast the connections of a replica.
const DELAYS_MS: [u64; 6] = [20, 100, 700, 800, 900, 1_000];

/// How long the last replica of a version waits for such requests.
const PROMISED: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct PageView {
    /// The name of the file.
    page: Result<String, String>,
    file: Result<String, String>,
    duration: Duration,
}

/// The body of a response with status 200, or else what went wrong.
fn get(address: SocketAddr, path: &str) -> Result<String, String> {
    let exchange = || -> io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("GET /{path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    };
    let response = exchange().map_err(|error| error.to_string())?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.trim().to_owned()),
        Some(_) | None => Err(response.lines().next().unwrap_or_default().to_owned()),
    }
}

fn view_page(address: SocketAddr, delay: Duration) -> PageView {
    let start = Instant::now();
    let page = get(address, "");
    thread::sleep(delay);
    let file = page.clone().and_then(|name| get(address, &name));
    PageView { page, file, duration: start.elapsed() }
}

#[test]
fn no_page_lacks_its_file_during_an_update() {
    let nodes = cluster(2, EngineKind::from_env());
    deploy(&nodes, "a", &SITE.replace("RELEASE", "1"));
    let proxies = ["a", "b"].map(|node| {
        let address: SocketAddr = format!("{}:80", nodes.ip(node)).parse().unwrap();
        let netns = nodes.open_netns(node);
        nodes.wait_until(&format!("{node} serves the site"), || {
            in_netns(&netns, || get(address, "")).is_ok()
        });
        (netns, address)
    });
    let (views, is_done) = (Mutex::new(vec![]), AtomicBool::new(false));
    let visit = |address, delay| {
        while !is_done.load(Ordering::Relaxed) {
            let view = view_page(address, Duration::from_millis(delay));
            views.lock().unwrap().push(view);
        }
    };
    thread::scope(|scope| {
        let _stop = StopOnDrop(&is_done);
        for (netns, address) in &proxies {
            for delay in DELAYS_MS {
                scope.spawn(move || in_netns(netns, || visit(*address, delay)));
            }
        }
        let wait_for_page = |name: &str| {
            nodes.wait_until(&format!("a page names {name}"), || {
                views.lock().unwrap().iter().any(|view| view.page.as_deref() == Ok(name))
            });
        };
        wait_for_page("app.1.css");
        deploy(&nodes, "a", &SITE.replace("RELEASE", "2"));
        wait_for_page("app.2.css");
    });
    let views = views.into_inner().unwrap();
    // A busy machine can delay a visitor for longer than a replica waits.
    let (timely, late): (Vec<_>, Vec<_>) =
        views.iter().partition(|view| view.duration < PROMISED || view.page.is_err());
    let failed = Vec::from_iter(timely.iter().filter(|view| view.file.as_deref() != Ok("body")));
    println!("{} of {} page views failed, and {} were late", failed.len(), views.len(), late.len());
    assert!(failed.is_empty(), "{:#?}", &failed[..failed.len().min(5)]);
    assert!(late.len() < timely.len() / 10, "{late:#?}");
}
