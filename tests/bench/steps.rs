//! Single steps of the daemon's event loop while one large project is deployed: three whole members in a virtual
//! network and mesh, with container runtimes that complete every operation at once.
//!
//! `cargo bench --bench steps [-- SERVICES [longest]]`. In a step, a node handles one event and updates the view that
//! other tasks read. The longest step counts, because members answer one another only between steps: that of the member
//! that handles the request, and that of the others, which receive its writes. `longest` lists the longest steps.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]
#![allow(clippy::cast_precision_loss, reason = "figures for people")]
#![allow(clippy::cast_possible_truncation, reason = "small numbers")]
#![allow(clippy::cast_sign_loss, reason = "no figure is below zero")]
#![allow(dead_code, reason = "shared with benches that have other tables")]

#[path = "gossip/cluster.rs"]
mod cluster;
#[path = "goals.rs"]
mod goals;
#[path = "../sim/runtime.rs"]
mod runtime;
#[path = "gossip/stream.rs"]
mod stream;

use std::sync::Arc;

use cluster::Cluster;
use fizz_cluster::topology::AddressLayout;
use fizz_model::ContainerState;
use fizz_node::{self as node, DeployRequest, DownRequest, Event, ParsedCompose, Request};
use fizz_testing::{Micros, SECOND, VirtualCluster};
use goals::{percentiles, verdict};
use serde_json::{Map, Value, json};

const MEMBERS: usize = 3;

/// The member that receives the users' requests.
const COORDINATOR: usize = 0;

/// The number of steps that `longest` lists.
const LISTED_STEPS: usize = 12;

/// The longest step that a daemon may take, in milliseconds.
const STEP_MAX: f64 = 20.0;

/// The longest virtual time that a deployment may take.
const DEPLOYMENT_TIMEOUT: Micros = 600 * SECOND;

fn main() {
    let services = std::env::args().skip(1).find_map(|word| word.parse().ok());
    let sizes: Vec<usize> = services.map_or(vec![150, 1_000], |services| vec![services]);
    println!("steps of the loop, ms of processor time; {MEMBERS} members, one project");
    println!(
        "  services  operation     virtual s   steps   all ms  median      p99  request   others  the longest"
    );
    for services in sizes {
        measure(services);
    }
}

fn measure(services: usize) {
    let mut cluster = Cluster::empty(MEMBERS, 1);
    cluster.address_plan = Some(
        AddressLayout::new(fizz_model::ClusterId(1), "10.201.0.0/16".parse().unwrap(), 24).unwrap(),
    );
    cluster.boot(0, fizz_cluster::state::ClusterState::new(cluster::writer_id(0)));
    cluster.advance(SECOND);
    for node in 1..MEMBERS {
        cluster.join(node, 0);
        cluster.advance(2 * SECOND);
    }
    for node in 0..MEMBERS {
        cluster.handle(node, Event::RuntimeFound("docker 29".into()));
        cluster.handle(node, Event::ContainersListed(vec![], Default::default()));
    }
    cluster.advance(5 * SECOND);
    // As in the API: the model is parsed before the request, and dropped after the response.
    let mut current_model = None;
    let mut deploy_request = |version| {
        let parsed_compose = Arc::new(ParsedCompose::parse(&model(services, version)).unwrap());
        let parsed_compose = Some(Arc::clone(current_model.insert(parsed_compose)));
        Request::Deploy(Box::new(DeployRequest { parsed_compose, ..DeployRequest::default() }))
    };
    let all_healthy = |count: usize| {
        move |cluster: &Cluster| {
            healthy_containers(cluster, 0) == count && healthy_containers(cluster, 1) == count
        }
    };
    measure_operation(&mut cluster, services, "up", deploy_request(1), all_healthy(services));
    measure_operation(&mut cluster, services, "up again", deploy_request(1), all_healthy(services));
    measure_operation(&mut cluster, services, "update", deploy_request(2), all_healthy(services));
    let down_request = DownRequest {
        project: "shop".parse().unwrap(),
        services: vec![],
        volumes: false,
        images: None,
        grace: None,
    };
    let none_left = |cluster: &Cluster| cluster.state(0).unwrap().containers().next().is_none();
    measure_operation(&mut cluster, services, "down", Request::Down(down_request), none_left);
}

/// The number of healthy containers with the current template, according to a member.
fn healthy_containers(cluster: &Cluster, node: usize) -> usize {
    let state = cluster.state(node).unwrap();
    let is_current = |container: &&Arc<fizz_cluster::state::ContainerRecord>| {
        let template_hash =
            state.services().get(&container.service).map(|service| service.template.hash);
        container.state == ContainerState::Healthy && template_hash == Some(container.template_hash)
    };
    state.containers().filter(is_current).count()
}

fn measure_operation(
    cluster: &mut Cluster,
    services: usize,
    operation: &str,
    request: Request,
    is_done: impl Fn(&Cluster) -> bool,
) {
    let start = cluster.network.now();
    cluster.step_times = Some(vec![]);
    cluster.send_request(COORDINATOR, request);
    let deadline = start + DEPLOYMENT_TIMEOUT;
    loop {
        cluster.advance(SECOND / 10);
        if is_done(cluster) {
            break;
        }
        assert!(
            cluster.network.now() < deadline,
            "{operation} of {services} services does not end"
        );
    }
    let virtual_seconds = (cluster.network.now() - start) as f64 / SECOND as f64;
    // The steps that follow the operation count, too.
    cluster.advance(5 * SECOND);
    let step_times = cluster.step_times.take().unwrap();
    let mut durations: Vec<f64> = step_times.iter().map(|step| step.millis).collect();
    let (count, total) = (durations.len(), durations.iter().sum::<f64>());
    let [median, p99, max] = percentiles(&mut durations);
    let mut longest_steps = step_times;
    longest_steps.sort_by(|a, b| b.millis.total_cmp(&a.millis));
    let longest_of = |is_coordinator: bool| {
        let step = longest_steps.iter().find(|step| (step.node == COORDINATOR) == is_coordinator);
        step.map_or(0.0, |step| step.millis)
    };
    println!(
        "  {services:>8}  {operation:<12} {virtual_seconds:>10.1} {count:>7} {total:>8.0} {median:>7.2} {p99:>8.2} {:>8.2} {:>8.2}  {}; goal {STEP_MAX} ms: {}",
        longest_of(true),
        longest_of(false),
        longest_steps[0].event,
        verdict(max, STEP_MAX)
    );
    if std::env::args().any(|argument| argument == "longest") {
        for step in &longest_steps[..LISTED_STEPS.min(longest_steps.len())] {
            println!("{:>72.2} ms  member {}: {}", step.millis, step.node, step.event);
        }
    }
}

/// A project of typical services with an image, an environment, a health check and limits. Every tenth publishes a
/// port.
fn model(services: usize, version: u32) -> Value {
    let service = |number: usize| {
        let mut service = json!({
            "image": format!("registry.example.com/shop/service-{number}:1.{version}"),
            "command": null,
            "entrypoint": null,
            "environment": {"DATABASE_URL": "postgres://db.internal:5432/app", "LOG_LEVEL": "info"},
            "healthcheck": {"test": ["CMD", "wget", "-q", "http://127.0.0.1:8080/health"], "interval": "30s"},
            "networks": {"default": null},
            "deploy": {"resources": {"limits": {"memory": "16777216"}}},
        });
        if number.is_multiple_of(10) {
            let published = (20_000 + number).to_string();
            let port = json!({"mode": "ingress", "target": 8080, "published": published, "protocol": "tcp"});
            service["ports"] = json!([port]);
        }
        if number % 10 == 1 {
            let condition = json!({"condition": "service_healthy", "required": true});
            service["depends_on"] = json!({format!("service-{}", number - 1): condition});
        }
        (format!("service-{number}"), service)
    };
    let services: Map<String, Value> = (0..services).map(service).collect();
    json!({"name": "shop", "services": services, "networks": {"default": {"name": "shop_default"}}})
}
