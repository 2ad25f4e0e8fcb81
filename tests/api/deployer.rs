//! Deployments from inside the daemon.

use fizz_api::{Deployer, Limits, wire::Deploy};
use fizz_model::ProjectRights;
use serde_json::json;

use crate::harness::Harness;

#[tokio::test]
async fn a_duty_is_confined_like_a_token() {
    let harness = Harness::new();
    let deployer = Deployer::new(harness.backend.clone());
    let deploy = |privileged| Deploy {
        model: json!({"name": "shop", "services": {"web": {"image": "web", "privileged": privileged}}}),
        ..Deploy::default()
    };
    let refusal = deployer.deploy(deploy(true), false, ProjectRights::NONE).await.unwrap_err();
    assert!(refusal.status == 403 && format!("{refusal:?}").contains("privileged"), "{refusal:?}");
    assert_eq!(
        deployer.deploy(deploy(false), false, ProjectRights::NONE).await.unwrap().plan.project,
        "shop"
    );
    assert_eq!(deployer.deploy(deploy(true), true, ProjectRights::NONE).await.unwrap().version, 2);
}

#[tokio::test]
async fn placeholders_are_turned_on_once_all_nodes_know_them() {
    for (version, is_enabled) in [("0.4.0+form.11", false), ("0.5.0+form.12", true)] {
        let harness = Harness::with_version(version, Limits::default());
        let service = json!({"image": "db", "hostname": "db{{.Task.Slot}}"});
        let model = json!({"name": "shop", "services": {"db": service}});
        let deployer = Deployer::new(harness.backend.clone());
        let plan = deployer
            .deploy(Deploy { model, ..Deploy::default() }, true, ProjectRights::NONE)
            .await
            .unwrap()
            .plan;
        let has_warning = format!("{:?}", plan.warnings).contains("the text of their placeholders");
        let view = harness.backend.views.latest();
        let spec = view.projects.values().flat_map(|it| it.services.values()).next().unwrap();
        assert_eq!((spec.x_fizz.placeholders, has_warning), (is_enabled, !is_enabled));
    }
}
