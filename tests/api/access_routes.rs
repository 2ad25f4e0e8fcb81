//! Every route with every role, as the table of routes says.

use serde_json::{Value, json};

use crate::{
    access::{create_token, deploy_two_projects, operations, request_with_token},
    harness::Harness,
};

const ROLES: [&str; 3] = ["read", "deploy", "admin"];
const PROJECTS: [&str; 2] = ["shop", "blog"];

/// The order of the requests, so that none takes away what a later one needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Running,
    /// For running containers these wait, or break off as there is no container runtime.
    Stopped,
    Removal,
    ProjectRemoval,
}

impl Phase {
    fn for_route(method: &str, path: &str) -> Self {
        match (method, path) {
            ("delete", "/v1/deployments/{project}") => Self::ProjectRemoval,
            ("delete", _) => Self::Removal,
            _ if path.ends_with("/wait") || path.ends_with("/stats") => Self::Stopped,
            _ => Self::Running,
        }
    }
}

/// Path and body of a request for a route, about this project.
fn example_request(path: &str, scope: &str, project: &str) -> (String, Value) {
    let path = path.replace("{project}", project).replace("{service}", "none");
    let path = path.replace("{id}", &format!("{project}-web-1")).replace("{name}", "none");
    match scope {
        "model" => (path, json!({"model": {"name": project, "services": {}}, "dry_run": true})),
        "filtered" => (format!("{path}?project={project}"), Value::Null),
        _ => (path, Value::Null),
    }
}

async fn stop_containers(harness: &Harness) {
    for project in PROJECTS {
        let path = format!("/v1/deployments/{project}/actions");
        let response = harness.post(&path, json!({"action": "stop"})).await;
        assert!(response.status.is_success(), "{:?}", response.body);
        assert_eq!(harness.get(&format!("/v1/containers/{project}-web-1/wait")).await.status, 200);
    }
}

/// Requests every route about both projects, with a token of this role for these projects.
async fn expect_rights(role: &str, projects: &[&str]) {
    let level = |role: &str| ROLES.iter().position(|listed| *listed == role).unwrap();
    let mut harness = deploy_two_projects().await;
    let token = create_token(&harness, role, projects).await;
    let mut operations = operations();
    assert!(60 < operations.len(), "{}", operations.len());
    operations.sort_by_key(|(method, path, ..)| Phase::for_route(method, path));
    let (is_limited, mut is_running) = (!projects.is_empty(), true);
    for (method, path, needed_role, scope) in &operations {
        if Phase::Running < Phase::for_route(method, path) && std::mem::take(&mut is_running) {
            stop_containers(&harness).await;
        }
        for project in PROJECTS {
            let is_allowed = level(needed_role) <= level(role)
                && !(is_limited && scope == "cluster")
                && (scope != "engine" || role == "admin")
                && (!is_limited
                    || project == "shop"
                    || ["common", "container", "visitor"].contains(&scope.as_str()));
            let (example, body) = example_request(path, scope, project);
            let request = request_with_token(&token, method, &example, body);
            if is_allowed && path == "/v1/events" {
                // This response never ends. Opening it expects status 200.
                let connection = harness.connect_remote().await;
                drop(harness.open_stream_on(connection, request).await);
                continue;
            }
            let response = harness.send_remote(request).await;
            let description =
                format!("{role} of {projects:?}: {method} {example}: {}", response.status);
            if !is_allowed {
                let problem = response.expect_problem(403, "denied");
                assert!(problem.detail.contains("access token"), "{description}: {problem:?}");
            } else if is_limited && scope == "container" && project == "blog" {
                response.expect_problem(404, "not-found");
            } else {
                assert!(![401, 403].contains(&response.status.as_u16()), "{description}");
            }
        }
    }
}

#[tokio::test]
async fn every_route_accepts_exactly_the_roles_and_projects_of_its_table() {
    for role in ROLES {
        expect_rights(role, &[]).await;
        // `admin` cannot be limited to projects.
        if role != "admin" {
            expect_rights(role, &["shop"]).await;
        }
    }
}
