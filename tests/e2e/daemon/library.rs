//! Deployments through the client library, without the command line.

use std::{collections::BTreeMap, fs};

use fizz_client::{
    Client, DeployOptions, Project, ProjectOptions, deploy, plan,
    wire::{PlannedAction, ProblemKind},
};

use super::machine::Machine;

const SHOP: &str = r#"
name: shop
services:
  web:
    image: busybox
    command: ["sleep", "3600"]
    secrets: [password]
    stop_grace_period: 300ms
secrets: {password: {file: password.txt}}
"#;

#[test]
fn the_library_deploys_what_it_planned_and_refuses_an_outdated_plan() {
    let machine = Machine::start();
    let folder = machine.data_dir().with_file_name("shop");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("compose.yaml"), SHOP).unwrap();
    fs::write(folder.join("password.txt"), "open sesame").unwrap();
    let files = vec![folder.join("compose.yaml").display().to_string()];
    let selection = ProjectOptions { files, ..ProjectOptions::default() };
    let project = Project::load(&selection, &[], BTreeMap::new()).unwrap();
    let client = Client::for_host(machine.socket().to_str().unwrap()).unwrap();
    let options = DeployOptions::default();

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let planned = plan(&client, &project, &options).await.unwrap();
        let outdated = plan(&client, &project, &options).await.unwrap();
        assert_eq!(planned.plan.services[0].action, PlannedAction::Create);
        assert!(planned.request.images["web"].contains("sha256:"), "the image is not pinned");
        assert!(client.deployment("shop").await.unwrap().is_none(), "a plan changed something");

        deploy(&client, planned, &|_, _| {}).await.unwrap();
        let error = deploy(&client, outdated, &|_, _| {}).await.unwrap_err();
        assert!(error.is_kind(&ProblemKind::VersionConflict), "{error}");
    });
    machine.wait_until_ready("shop");
    let secret = machine.engine().docker(&["exec", "shop-web-1", "cat", "/run/secrets/password"]);
    assert_eq!(secret, "open sesame");
}
