//! The services of a preview: one replica each, and nothing that runs by itself or that others could depend on.

use fizz_model::Millis;

use super::edit::Editor;
use crate::{
    decode::text,
    tree::{Node, Value},
};

/// The kernel ends processes with a higher score first when memory runs out.
pub const OOM_SCORE: i64 = 1000;

/// The most processes and threads of a container.
const PROCESSES_MAX: i64 = 4096;

const STOP_TIME_MAX: Millis = Millis::from_secs(30);

const NO_RESERVATIONS: &str = "a preview reserves nothing that real projects may need";

/// The keys that a preview lacks, with the reasons.
const LEFT_OUT: [(&[&str], &str); 8] = [
    (&["deploy", "resources", "reservations"], NO_RESERVATIONS),
    (&["mem_reservation"], NO_RESERVATIONS),
    (&["x-fizz", "auto_update"], "only commits update a preview"),
    (&["x-fizz", "engine_networks"], "a preview has only its own networks"),
    (&["x-fizz", "export"], "other clusters can't connect to a preview"),
    (&["x-fizz", "update", "canary"], "a preview has one replica"),
    (&["x-fizz", "update", "canary_weight"], "a preview has one replica"),
    (&["x-fizz", "update", "snapshot"], "the data of a preview is not protected"),
];

pub(super) fn adapt(service: &mut Editor<'_>) {
    for (keys, why) in LEFT_OUT {
        service.remove(keys, why);
    }
    service.each("volumes", |mount| {
        mount.remove(&["x-fizz", "backup"], "a preview has no backups");
    });
    limit_replicas(service);
    if service.remove(&["x-fizz", "cron"], "a preview has no schedules; use `fizz run`").is_some() {
        set_replicas(service, 0);
    }
    unpublish_ports(service);
    replace_container_name(service);
    service.set("oom_score_adj", Node::int(OOM_SCORE, service.node.position));
    limit_processes(service);
    limit_stop_time(service, "stop_grace_period");
    if let Some(mut ingress) = service.at(&["x-fizz", "ingress"]) {
        limit_stop_time(&mut ingress, "drain");
    }
}

fn limit_processes(service: &mut Editor<'_>) {
    let in_deploy =
        service.at(&["deploy", "resources", "limits"]).and_then(|mut it| it.take("pids"));
    let written = service.take("pids_limit").or(in_deploy);
    let number = written.as_ref().and_then(|node| node.as_text()?.parse().ok());
    let limit = number.filter(|number| (1..=PROCESSES_MAX).contains(number));
    if written.is_some() && limit.is_none() {
        service.warn(format!("can have {PROCESSES_MAX} processes in a preview"));
    }
    service.set("pids_limit", Node::int(limit.unwrap_or(PROCESSES_MAX), service.node.position));
}

/// The reboot of a node waits until its containers have stopped.
fn limit_stop_time(parent: &mut Editor<'_>, key: &str) {
    if parent.text(key).and_then(text::duration).is_some_and(|time| time > STOP_TIME_MAX) {
        parent.warn(format!("`{key}` is at most {STOP_TIME_MAX} in a preview"));
        parent.set_text(key, &format!("{}ms", STOP_TIME_MAX.0));
    }
}

fn limit_replicas(service: &mut Editor<'_>) {
    let mut has_several = false;
    if let Some(mut deploy) = service.at(&["deploy"]) {
        let mode = deploy.text("mode").filter(|mode| mode.starts_with("global"));
        if let Some(mode) = mode.map(|mode| mode.replace("global", "replicated")) {
            deploy.set_text("mode", &mode);
            has_several = true;
        }
        has_several |= is_several(deploy.text("replicas"));
    }
    if has_several || is_several(service.text("scale")) {
        service.warn("has one replica in a preview");
        set_replicas(service, 1);
    }
}

/// Any other text than 0 and 1 counts, as the number may be written in several ways.
fn is_several(replicas: Option<&str>) -> bool {
    replicas.is_some_and(|text| !["0", "1"].contains(&text))
}

fn set_replicas(service: &mut Editor<'_>, replicas: i64) {
    let position = service.node.position;
    service.take("scale");
    if service.node.get("deploy").is_none() {
        service.set("deploy", Node::new(Value::Null, position));
    }
    if let Some(mut deploy) = service.at(&["deploy"]) {
        deploy.set("replicas", Node::int(replicas, position));
    }
}

/// A published port would let visitors past the login. Routes still find the container's port under `expose`.
fn unpublish_ports(service: &mut Editor<'_>) {
    let why = "a preview publishes no ports; use a route or `fizz forward`";
    let Some(ports) = service.remove(&["ports"], why) else { return };
    for port in ports.as_list().unwrap_or_default() {
        let Some(target) = port.get("target").and_then(Node::as_text) else { continue };
        match port.get("protocol").and_then(Node::as_text) {
            None | Some("tcp") => service.add_to_list("expose", target),
            Some(protocol) => service.add_to_list("expose", &format!("{target}/{protocol}")),
        }
    }
}

/// The real project has a container of that name. Other services may use the name to connect.
fn replace_container_name(service: &mut Editor<'_>) {
    let why = "containers need unique names; it remains an alias on the service's networks";
    let removed = service.remove(&["container_name"], why);
    if let Some(name) = removed.as_ref().and_then(Node::as_text) {
        service.each("networks", |network| network.add_to_list("aliases", name));
    }
}
