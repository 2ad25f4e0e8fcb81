//! Tests of the versions behind a route. Container 2 runs on node 2, and container 1 on node 1.

use std::{collections::BTreeSet, sync::Arc};

use fizz_compose::{decode, json::to_tree, problem::Problems};
use fizz_model::{ContainerId, ContainerState, ImageId, NodeId};
use serde_json::json;

use super::{NEW, OLD, TestCluster, web};
use crate::{
    state::{AppliedStarts, Change, ContainerRecord, ServiceRecord, Stage},
    topology::{Backend, HttpBackends, TemplateSpecs, TopologyView, is_last_of_its_version},
};

impl TestCluster {
    /// The active and the terminating containers of each version, for node 1. The current version comes first.
    fn versions(&self, unreachable: &[NodeId]) -> Vec<[Vec<u128>; 2]> {
        let Self { plan, state, projects } = self;
        let unreachable = BTreeSet::from_iter(unreachable.iter().copied());
        let view = TopologyView::new(*plan, NodeId(1), state, projects, &unreachable);
        let templates = TemplateSpecs::new();
        let backends = HttpBackends::new(NodeId(1), state, &templates, Some(&view));
        let spec = &projects[&web().project].services[&web().service];
        let versions = backends.versions(&[(spec, backends.pool_at(&web(), spec, |_| 80))]);
        let ids = |backends: Vec<Backend>| backends.iter().map(|it| it.container.0).collect();
        versions.into_iter().map(|it| [it.active, it.terminating].map(ids)).collect()
    }

    fn withdraw_first(&mut self) {
        self.update_record(|record| record.handled_start_requests = AppliedStarts::Withdrawn);
    }
}

#[test]
fn replicas_on_all_nodes_are_grouped_only_while_several_versions_can_answer() {
    let update = json!({});
    assert!(TestCluster::new(&update, Stage::Done, &[NEW, NEW], false).versions(&[]).is_empty());
    let mut cluster = TestCluster::new(&update, Stage::Progressing, &[OLD, NEW], false);
    assert_eq!(cluster.versions(&[]), [[vec![2], vec![]], [vec![1], vec![]]]);
    assert!(cluster.versions(&[NodeId(2)]).is_empty());
    cluster.withdraw_first();
    assert_eq!(cluster.versions(&[]), [[vec![2], vec![]], [vec![], vec![1]]]);
    for state in [ContainerState::Unhealthy, ContainerState::Stopped] {
        cluster.update_record(|record| record.state = state);
        assert!(cluster.versions(&[]).is_empty(), "{state:?}");
    }

    let mut cluster = TestCluster::new(&update, Stage::Progressing, &[NEW, OLD], false);
    cluster.update_record(|record| record.has_health_check = true);
    assert!(cluster.versions(&[]).is_empty(), "the new replica is not ready");
}

#[test]
fn a_new_image_is_another_version_but_the_image_of_another_platform_is_not() {
    let mut cluster = TestCluster::new(&json!({}), Stage::Progressing, &[NEW, NEW], false);
    let mut service = ServiceRecord::clone(cluster.state.services().get(&web()).unwrap());
    service.template.image = Some(ImageId("sha256:new".into()));
    cluster.write(Change::Service(web(), Some(Arc::new(service))));
    for (desired, versions) in [("sha256:old", 2), ("sha256:new", 0)] {
        cluster.update_record(|record| {
            record.desired_image = Some(ImageId(desired.into()));
            record.image = Some(ImageId("sha256:arm".into()));
        });
        assert_eq!(cluster.versions(&[]).len(), versions);
    }
}

#[test]
fn canaries_and_failed_versions_are_asked_unless_the_canary_weight_is_zero() {
    for (stage, weight, versions) in [
        (Stage::Canary, 5, 2),
        (Stage::Canary, 0, 0),
        (Stage::Paused, 0, 0),
        (Stage::Progressing, 0, 2),
        (Stage::RollingBack, 5, 2),
    ] {
        let update = json!({"canary": 1, "canary_weight": weight});
        let cluster = TestCluster::new(&update, stage, &[NEW, OLD], false);
        assert_eq!(cluster.versions(&[]).len(), versions, "{stage:?} {weight}");
    }
}

#[test]
fn no_replica_is_asked_in_place_of_a_primary() {
    let mut cluster = TestCluster::new(&json!({}), Stage::Progressing, &[OLD, NEW], false);
    let model = json!({"name": "shop", "services": {"web": {
        "image": "web", "x-fizz": {"primary": {"test": "true"}},
    }}});
    let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
    cluster.projects.insert(project.name.clone(), Arc::new(project));
    let primary = ContainerRecord {
        passes_primary_check: true,
        ..ContainerRecord::clone(cluster.state.container(ContainerId(2)).unwrap())
    };
    cluster.write(Change::Container(primary.id, Some(Arc::new(primary))));
    cluster.withdraw_first();
    assert!(cluster.versions(&[]).is_empty());
}

#[test]
fn a_replica_is_the_last_of_its_version_if_only_other_versions_serve() {
    for (containers, expected) in
        [(&[OLD, NEW][..], true), (&[OLD, OLD, NEW], false), (&[NEW, NEW], false), (&[OLD], false)]
    {
        let mut cluster = TestCluster::new(&json!({}), Stage::Progressing, containers, false);
        cluster.withdraw_first();
        let first = cluster.state.container(ContainerId(1)).unwrap();
        assert_eq!(is_last_of_its_version(first, &cluster.state), expected, "{containers:?}");
    }
}
