//! Deployments from inside the daemon.

use fizz::api::{Deployer, wire::Deploy};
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
    let refusal = deployer.deploy(deploy(true), false).await.unwrap_err();
    assert!(refusal.status == 403 && format!("{refusal:?}").contains("privileged"), "{refusal:?}");
    assert_eq!(deployer.deploy(deploy(false), false).await.unwrap().plan.project, "shop");
    assert_eq!(deployer.deploy(deploy(true), true).await.unwrap().version, 2);
}
