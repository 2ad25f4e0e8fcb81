//! Which node orders a certificate, when nodes die, claim at once, or are partitioned.

use std::sync::Arc;

use fizz_cluster::state::{
    CertificateId, CertificateInfo, CertificateKind, CertificateRecord, EncodingVersion,
    OrderError, OrderProblem, SealedSecret,
};
use fizz_model::{HostName, Millis, WallTime};
use serde_json::json;

use super::cluster::Cluster;
use crate::{CertificateRequest, CertificateSource, Issuer, ORDER_TIME_MAX, Request};

const NODES: usize = 3;
const DAY: Millis = Millis::from_secs(24 * 3600);

fn host() -> HostName {
    "shop.example.com".parse().unwrap()
}

fn sealed() -> SealedSecret {
    SealedSecret { ciphertext: b"age".to_vec(), fingerprint: [1; 16] }
}

fn info(name: &str, now: WallTime) -> CertificateInfo {
    let renew_at = now + Millis(60 * DAY.0);
    let not_after = now + Millis(90 * DAY.0);
    CertificateInfo {
        names: vec![name.parse().unwrap()],
        issuer: "ca".into(),
        not_before: now,
        not_after,
        renew_at,
    }
}

impl Cluster {
    /// A cluster with an account, and a service with these routes.
    fn with_routes(routes: serde_json::Value) -> Self {
        let mut cluster = Self::new(NODES);
        for node in 0..NODES {
            cluster.upgrade(node, EncodingVersion::NEWEST);
        }
        cluster.advance(20_000);
        let web = json!({"image": "web", "scale": 0, "expose": ["80"], "x-fizz": {"http": routes}});
        cluster.up(0, json!({"web": web, "dns": {"image": "dns", "scale": 0}}));
        cluster
            .send(0, CertificateRequest::SetAccount { sealed: sealed(), is_new_authority: false });
        cluster.advance(5_000);
        cluster
    }

    fn send(&mut self, node: usize, request: CertificateRequest) {
        self.request(node, Request::Certificate(Box::new(request)));
    }

    fn delay(&self, node: usize) -> Option<Millis> {
        self.view(node).order_delay(&host(), self.wall())
    }

    /// The one of these nodes that orders at once.
    #[track_caller]
    fn first_of(&self, nodes: impl IntoIterator<Item = usize>) -> usize {
        let first: Vec<usize> =
            nodes.into_iter().filter(|node| self.delay(*node) == Some(Millis(0))).collect();
        assert_eq!(first.len(), 1, "{first:?}");
        first[0]
    }

    fn is_due_anywhere(&self) -> bool {
        (0..NODES).any(|node| self.delay(node).is_some())
    }

    fn certificate(&self, node: usize) -> Arc<CertificateRecord> {
        self.view(node).state.certificates().get(&CertificateId::managed(&host())).unwrap().clone()
    }
}

#[test]
fn nodes_take_turns_and_the_next_follows_one_that_died() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    let mut delays: Vec<_> =
        (0..NODES).map(|node| cluster.delay(node).unwrap().0 / ORDER_TIME_MAX.0).collect();
    delays.sort_unstable();
    assert_eq!(delays, [0, 1, 2]);
    let first = cluster.first_of(0..NODES);
    cluster.send(first, CertificateRequest::Claim(host()));
    cluster.advance(1_000);
    cluster.power_off(first);
    cluster.advance(ORDER_TIME_MAX.0 - 2_000);
    assert!(
        super::others(NODES, first).iter().all(|node| cluster.delay(*node).is_none()),
        "the claim lasts"
    );
    cluster.advance(2_000);
    cluster.first_of(super::others(NODES, first));
}

/// Nodes with different releases must agree on this order.
#[test]
fn the_order_of_turns_for_a_certificate_is_unchanged() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    let minutes = |cluster: &Cluster| [0, 1, 2].map(|node| cluster.delay(node).unwrap().0 / 60_000);
    let maintains = [0, 1, 2].map(|node| cluster.view(node).maintains_certificate(&host()));
    assert_eq!(maintains, [false, true, false]);
    for after_each_failure in [[5, 0, 10], [0, 10, 5], [10, 5, 0], [5, 0, 10]] {
        assert_eq!(minutes(&cluster), after_each_failure);
        cluster.send(0, CertificateRequest::Claim(host()));
        cluster.send(0, CertificateRequest::Failed(host(), OrderError::other("no")));
        cluster.advance(1_000);
        cluster.advance_days(2);
    }
    // The other two pass over a node whose claim has expired. After four failures, they are in their first order.
    cluster.send(1, CertificateRequest::Claim(host()));
    cluster.advance(ORDER_TIME_MAX.0 + 1_000);
    assert_eq!(minutes(&cluster), [0, 0, 5]);
}

#[test]
fn of_concurrent_claims_all_nodes_keep_the_same() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    for node in 0..NODES {
        cluster.send(node, CertificateRequest::Claim(host()));
    }
    cluster.advance(1_000);
    let claimant = cluster.view(cluster.first_of(0..NODES)).me;
    assert!((0..NODES).all(|node| cluster.certificate(node).attempt.unwrap().node == claimant));
}

/// Lets an order fail. Returns the node that tried, and the minutes until the next attempt.
fn fail_order(cluster: &mut Cluster, retry_at: Option<WallTime>) -> (usize, u64) {
    let node = cluster.first_of(0..NODES);
    let now = cluster.wall();
    cluster.send(node, CertificateRequest::Claim(host()));
    let error = OrderError { retry_at, ..OrderError::new(OrderProblem::PortClosed, "no\nway") };
    cluster.send(node, CertificateRequest::Failed(host(), error));
    cluster.advance(1_000);
    assert!(!cluster.is_due_anywhere());
    let failure = cluster.certificate(0).failure.clone().unwrap();
    assert_eq!(failure.detail, "no way");
    cluster.advance_days(1);
    (node, (failure.retry_at.0 - now.0) / 60_000)
}

#[test]
fn all_nodes_back_off_after_a_failure_and_then_another_one_tries() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    let first = fail_order(&mut cluster, None);
    let second = fail_order(&mut cluster, None);
    assert_eq!((first.1, second.1), (5, 15), "minutes");
    assert_ne!(first.0, second.0);
    let in_two_days = cluster.wall() + DAY + DAY;
    assert_eq!(fail_order(&mut cluster, Some(in_two_days)).1, 48 * 60, "as the authority asks");
    assert!(!cluster.is_due_anywhere());
    cluster.send(0, CertificateRequest::Renew(host()));
    cluster.advance(1_000);
    cluster.first_of(0..NODES);
}

#[test]
fn a_certificate_from_one_side_of_a_partition_wins_over_later_failures_of_the_other() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    cluster.send(0, CertificateRequest::Claim(host()));
    cluster.advance(1_000);
    cluster.partition(&[0]);
    let issued = info(host().as_str(), cluster.wall());
    cluster.send(0, CertificateRequest::Issued(host(), issued.clone(), sealed()));
    cluster.advance(ORDER_TIME_MAX.0);
    cluster.send(1, CertificateRequest::Claim(host()));
    cluster.send(1, CertificateRequest::Failed(host(), OrderError::other("no")));
    cluster.heal();
    cluster.advance(30_000);
    assert!((0..NODES).all(|node| cluster.certificate(node).issued == Some(issued.clone())));
    assert!(!cluster.is_due_anywhere());
    cluster.advance_days(60);
    cluster.first_of(0..NODES);
}

#[test]
fn a_renewal_moves_to_the_time_that_the_authority_suggests_for_this_certificate() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    let issued = info(host().as_str(), cluster.wall());
    cluster.send(0, CertificateRequest::Issued(host(), issued.clone(), sealed()));
    let renew_at = cluster.wall() + DAY;
    for (not_after, expected) in [(renew_at, issued.renew_at), (issued.not_after, renew_at)] {
        cluster.send(0, CertificateRequest::Reschedule { host: host(), not_after, renew_at });
        assert_eq!(cluster.certificate(0).issued.as_ref().unwrap().renew_at, expected);
    }
}

#[test]
fn a_host_is_served_by_an_added_certificate_or_a_wildcard_before_it_gets_its_own() {
    let wildcard = json!({"host": "*.example.com", "certificate": {"dns": "dns"}});
    let plain = json!({"host": "plain.example.org", "tls": "off"});
    let hosts =
        ["a.example.com", "b.example.com", "a.b.example.com", "*.example.org", "nas.home.arpa"];
    let routes = hosts.map(|host| json!(host)).into_iter().chain([wildcard, plain]);
    let mut cluster = Cluster::with_routes(routes.collect());
    let key = |name: &str, kind| CertificateId { name: name.parse().unwrap(), kind };
    let own = key("b.example.com", CertificateKind::UserProvided);
    let authority = key("home.arpa", CertificateKind::Authority);
    for added in [&own, &authority] {
        cluster.send(
            0,
            CertificateRequest::Add(
                added.clone(),
                info(added.name.as_str(), cluster.wall()),
                sealed(),
            ),
        );
    }
    let needs = cluster.view(0).certificate_needs(cluster.wall());
    let sources: Vec<_> =
        needs.iter().map(|(host, need)| (host.as_str(), need.source.clone())).collect();
    let dns_hook = Some(fizz_model::ServiceKey {
        project: "shop".parse().unwrap(),
        service: "dns".parse().unwrap(),
    });
    let expected = [
        ("*.example.com", CertificateSource::Ordered(Issuer::Acme { dns_hook })),
        ("*.example.org", CertificateSource::NoDnsHook),
        ("a.b.example.com", CertificateSource::Ordered(Issuer::Acme { dns_hook: None })),
        (
            "a.example.com",
            CertificateSource::Covered(key("*.example.com", CertificateKind::Managed)),
        ),
        ("b.example.com", CertificateSource::Covered(own)),
        ("nas.home.arpa", CertificateSource::Ordered(Issuer::Authority(authority))),
    ];
    assert_eq!(sources, expected);
}

#[test]
fn an_added_wildcard_replaces_a_managed_certificate_until_it_expires() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    let managed = CertificateId::managed(&host());
    let own = CertificateId {
        name: "*.example.com".parse().unwrap(),
        kind: CertificateKind::UserProvided,
    };
    cluster.send(
        0,
        CertificateRequest::Issued(host(), info(host().as_str(), cluster.wall()), sealed()),
    );
    let added = CertificateInfo {
        not_after: cluster.wall() + DAY,
        ..info("*.example.com", cluster.wall())
    };
    cluster.send(0, CertificateRequest::Add(own.clone(), added, sealed()));
    assert_eq!(cluster.view(0).served_certificates(cluster.wall()), [own]);
    cluster.advance_days(1);
    assert_eq!(cluster.view(0).served_certificates(cluster.wall()), [managed]);
}

#[test]
fn the_certificate_of_a_former_route_does_not_hide_that_of_a_wildcard() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    cluster.send(
        0,
        CertificateRequest::Issued(host(), info(host().as_str(), cluster.wall()), sealed()),
    );
    let own = CertificateId {
        name: "*.example.com".parse().unwrap(),
        kind: CertificateKind::UserProvided,
    };
    let added = info("*.example.com", cluster.wall());
    cluster.send(0, CertificateRequest::Add(own.clone(), added, sealed()));
    let web = json!({"image": "web", "scale": 0, "expose": ["80"], "x-fizz": {"http": ["*.example.com"]}});
    cluster.up(0, json!({"web": web}));
    cluster.advance(5_000);
    assert_eq!(cluster.view(0).served_certificates(cluster.wall()), [own]);
}

#[test]
fn a_backoff_or_claim_from_a_clock_that_is_far_ahead_holds_no_order_back() {
    let mut cluster = Cluster::with_routes(json!([host().as_str()]));
    let node = cluster.first_of(0..NODES);
    let now = cluster.wall();
    cluster.advance_days(365);
    for request in [
        CertificateRequest::Claim(host()),
        CertificateRequest::Failed(host(), OrderError::other("no")),
    ] {
        cluster.send(node, request);
        cluster.advance(1_000);
        assert!((0..NODES).all(|node| cluster.view(node).order_delay(&host(), now).is_some()));
    }
}
