//! TLS towards clients and towards backends.

use fizz_model::spec::BackendProtocol;
use fizz_proxy::{Certificates, Route};
use hyper::Request;
use tokio_rustls::rustls::{
    HandshakeKind,
    version::{TLS12, TLS13},
};

use crate::{
    backend::Backend,
    client::{Client, connector, get, handshake},
    fixture::{Proxy, certificate, route},
};

#[tokio::test]
async fn the_name_and_the_protocol_of_a_handshake_select_its_certificate() {
    let [wildcard, exact, second, fallback, challenge] =
        ["*.shop.test", "eu.shop.test", "eu.shop.test", "other.test", "eu.shop.test"]
            .map(certificate);
    let mut proxy = Proxy::new([]);
    proxy.certificates = Some(Certificates {
        certificates: vec![wildcard.clone(), exact.clone(), second],
        fallback: Some(fallback.clone()),
        account_thumbprint: None,
        challenges: vec![challenge.clone()],
    });
    proxy.apply().await;
    for (name, protocol, expected, succeeds) in [
        ("EU.shop.test", "h2", &exact, true),
        ("us.shop.test", "http/1.1", &wildcard, true),
        ("other.test", "h2", &fallback, true),
        ("eu.shop.test", "acme-tls/1", &challenge, true),
        ("us.shop.test", "acme-tls/1", &wildcard, false),
    ] {
        let stream = handshake(&connector(expected, &TLS13, protocol), proxy.https, name).await;
        assert_eq!(stream.is_ok(), succeeds, "{name} {protocol}: {:?}", stream.err());
    }
}

#[tokio::test]
async fn both_versions_of_tls_carry_http2_and_resume_sessions() {
    let site = certificate("site.test");
    let mut proxy = Proxy::new([route(&[Backend::start().await.address])]);
    proxy.certificates =
        Some(Certificates { certificates: vec![site.clone()], ..Default::default() });
    proxy.apply().await;
    for version in [&TLS12, &TLS13] {
        let connector = connector(&site, version, "h2");
        for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
            let stream = handshake(&connector, proxy.https, "site.test").await.unwrap();
            assert_eq!(stream.get_ref().1.handshake_kind(), Some(kind));
            let (_, seen) = Client::http2(stream).await.fetch(Request::builder(), "/").await;
            assert!(seen.contains("x-forwarded-proto: https\n"), "{seen}");
        }
    }
}

#[tokio::test]
async fn a_backend_may_have_any_certificate() {
    let mut inner = Proxy::new([route(&[Backend::start().await.address])]);
    inner.certificates =
        Some(Certificates { fallback: Some(certificate("a.test")), ..Default::default() });
    inner.apply().await;
    let outer =
        Proxy::start([Route { protocol: BackendProtocol::Https, ..route(&[inner.https]) }]).await;
    assert_eq!(get(outer.http, "/").await.0, 200);
}
