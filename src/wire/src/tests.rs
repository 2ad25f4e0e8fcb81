//! Tests that the JSON of version 0.1.0 is still read and written.

use serde::{Serialize, de::DeserializeOwned};

use super::*;

/// Reads a document, and checks that it is written again byte for byte.
#[track_caller]
fn assert_unchanged<T: Serialize + DeserializeOwned>(document: &str) {
    let read: T = serde_json::from_str(document).unwrap();
    assert_eq!(serde_json::to_string(&read).unwrap(), document);
}

#[test]
fn nodes_and_the_cluster_are_unchanged() {
    assert_unchanged::<Node>(concat!(
        r#"{"id":"00ff","name":"a","state":"alive","availability":"draining","address":null,"version":"0.1.0","#,
        r#""labels":{"zone":"x"},"cpus":2,"memory_bytes":3,"architecture":"x86_64","kernel":"6.1","runtime":"docker 28","#,
        r#""runtime_problem":null,"since_ms":4,"containers":5,"is_self":true,"round_trip_ms":null,"key_epoch":1,"#,
        r#""admission":null,"mesh":{"driver":"userspace","degraded":[],"key":"k","endpoints":[],"heard_at":[],"#,
        r#""relayed":{},"address":"10.100.0.1","blocks":[]}}"#
    ));
    assert_unchanged::<Cluster>(concat!(
        r#"{"name":"fizz","id":null,"node":"a","key_epoch":null,"members":{"alive":2,"dead":1,"suspicious":1},"#,
        r#""clock_error_ms":null,"synced":true,"state":"","ready":true,"problems":[]}"#
    ));
    assert_unchanged::<Token>(
        r#"{"id":"00ff","state":"stale","created_ms":1,"by":"n","by_name":"a","expires_ms":2,"uses":1,"used":0}"#,
    );
    assert_unchanged::<Availability>(r#"{"availability":"cordoned"}"#);
}

#[test]
fn deployments_and_services_are_unchanged() {
    assert_unchanged::<Service>(concat!(
        r#"{"project":"shop","name":"web","intent":"run","image":"x","mode":"replicated-job","replicas":1,"running":1,"#,
        r#""healthy":1,"ready":true,"stuck":null,"revision":"r1","previous":null,"stage":"returning","updated":1,"#,
        r#""failing":0,"canaries":null,"failed":null,"nodes":[],"definition":{}}"#
    ));
    assert_unchanged::<ServicePlan>(
        r#"{"service":"web","action":"replace","replicas_before":1,"replicas_after":2,"changes":[]}"#,
    );
    assert_unchanged::<ServiceAction>(concat!(
        r#"{"action":"restart","services":["web"],"timeout_ms":null,"signal":null,"force":false,"volumes":false,"#,
        r#""no_deps":true,"scale":{}}"#
    ));
    assert_unchanged::<RemoveDeployment>(
        r#"{"volumes":true,"images":"local","timeout_ms":null,"services":"","remove_orphans":false}"#,
    );
    assert_unchanged::<RevisionChange>(r#"{"service":"web","change":"added"}"#);
    assert_unchanged::<RolloutAction>(r#"{"action":"promote","services":[]}"#);
}

#[test]
fn containers_and_their_output_are_unchanged() {
    assert_unchanged::<Container>(concat!(
        r#"{"id":"c","name":"shop-web-1","runtime_id":null,"node":"n","node_name":"a","node_state":"suspicious","#,
        r#""project":"shop","service":"web","slot":1,"one_off":false,"image":"x","image_id":null,"state":"failed","#,
        r#""activity":"restarting in 3s","doing":"restarting in 3s","reason":null,"exit_code":1,"restarts":2,"#,
        r#""revision":"r1","outdated":false,"canary":false,"created_ms":1,"since_ms":2,"command":"","#,
        r#""ports":[{"protocol":"udp","target":53,"host_ip":"","published":53}],"addresses":{},"checked":false,"#,
        r#""health":[],"labels":{}}"#
    ));
    assert_unchanged::<LogLine>(
        r#"{"container":"c","name":"shop-web-1","service":"web","stream":"stderr","at_ns":"1","line":"x"}"#,
    );
}

#[test]
fn events_and_problems_are_unchanged() {
    assert_unchanged::<Event>(concat!(
        r#"{"id":1,"at_ms":2,"kind":"container.doing","project":"shop","service":"web","container":"c","#,
        r#""name":"shop-web-1","state":"pulling"}"#
    ));
    assert_unchanged::<Event>(r#"{"id":1,"at_ms":2,"kind":"gap","reason":"x"}"#);
    assert_unchanged::<Progress>(
        r#"{"layer":"a","status":"Downloading","current_bytes":1,"total_bytes":2}"#,
    );
    assert_unchanged::<Problem>(
        r#"{"type":"urn:fizz:not-found","title":"not there","status":404,"detail":"x","hint":"y"}"#,
    );
}

#[test]
fn ingress_names_and_examinations_are_unchanged() {
    assert_unchanged::<NodeIngress>(concat!(
        r#"{"node":"n","node_name":"a","carried_by":"programs","degraded":null,"ports":[{"port":80,"protocol":"tcp","#,
        r#""host_ip":null,"services":["shop/web"],"local_first":false,"affinity":false,"allowed":[],"taken_by":null,"#,
        r#""replicas":[{"container":"c","name":"shop-web-1","node_name":"a","address":"10.100.0.2:80","#,
        r#""state":"silent","open":0,"taken":1,"refused":0,"silent":1,"resets":0,"answered_in_us":0}]}],"#,
        r#""dropped":{"failed":0,"forged":1,"fragmented":0,"malformed":0,"no_backend":2,"not_allowed":0,"#,
        r#""stranger":0,"stray":3}}"#
    ));
    assert_unchanged::<NameAnswer>(concat!(
        r#"{"name":"db","kind":"AAAA","asker":"shop-web-1","outcome":"no-data","#,
        r#""records":[{"name":"db","kind":"SRV","ttl_seconds":1,"data":"x"}],"resolvers":[]}"#
    ));
    assert_unchanged::<Examination>(concat!(
        r#"{"node":"a","id":"n","by":"daemon","version":"0.1.0","checks":[{"check":"udp","state":"warning","#,
        r#""summary":"x","findings":[{"state":"warning","fault":"x","seen":"","why":"","cure":[]}]}]}"#
    ));
}

#[test]
fn values_of_newer_versions_are_preserved() {
    assert_unchanged::<Availability>(r#"{"availability":"hibernating"}"#);
    assert_unchanged::<Event>(r#"{"id":1,"at_ms":2,"kind":"node.hibernates","state":"deep"}"#);
    assert_unchanged::<RolloutAction>(r#"{"action":"","services":[]}"#);
}

#[test]
fn the_texts_of_values_are_unchanged() {
    for (texts, expected) in [
        (NodeState::SPELLINGS, "joining alive suspicious dead left failed"),
        (NodeAvailability::SPELLINGS, "open cordoned draining"),
        (TokenState::SPELLINGS, "good revoked expired used stale"),
        (PlannedAction::SPELLINGS, "create replace update scale start keep remove"),
        (RemovedImages::SPELLINGS, "local all"),
        (ServiceIntent::SPELLINGS, "run stop remove"),
        (ServiceMode::SPELLINGS, "replicated global replicated-job global-job"),
        (RolloutStage::SPELLINGS, "done going canary paused returning"),
        (ServiceVerb::SPELLINGS, "start stop restart kill remove scale force"),
        (RolloutVerb::SPELLINGS, "pause resume promote abort"),
        (ChangeKind::SPELLINGS, "added changed removed"),
        (ContainerState::SPELLINGS, "pending running healthy unhealthy stopped failed"),
        (Protocol::SPELLINGS, "tcp udp sctp"),
        (LogStream::SPELLINGS, "stdout stderr warning"),
        (Examiner::SPELLINGS, "daemon command"),
        (
            CheckName::SPELLINGS,
            "udp mtu wireguard bpf clock range identity runtime forwarding dns http disk volumes data backups federation tasks",
        ),
        (CheckState::SPELLINGS, "ok unchecked warning failed"),
        (IngressCarrier::SPELLINGS, "programs firewall runtime"),
        (IngressReplicaState::SPELLINGS, "open closed refused silent"),
        (MeshDriver::SPELLINGS, "wireguard userspace"),
        (RecordType::SPELLINGS, "A AAAA SRV PTR ANY SOA HINFO"),
        (NameOutcome::SPELLINGS, "found no-data no-name forwarded stranger"),
    ] {
        assert_eq!(texts.join(" "), expected);
    }
    let names = ProblemKind::SPELLINGS.iter().map(|kind| kind.strip_prefix("urn:fizz:").unwrap());
    assert_eq!(
        names.collect::<Vec<_>>().join(" "),
        "not-found ambiguous elsewhere node-unreachable conflict overtaken unconfirmed compose-project no-route method query body invalid \
         content-type too-large too-slow broken-off origin unauthenticated denied upgrade frame too-many-streams \
         too-many-connections seal unkept node-slow stopping not-ready duplicate-node internal runtime-unreachable runtime-failed unsupported no-addresses registry-unauthorized"
    );
}
