//! Documents of the API for tests.

use fizz_wire::{Container, Service};
use serde_json::{Value, json};

/// A service with the given fields in addition to the required ones.
pub(crate) fn service(name: &str, fields: Value) -> Service {
    let mut service = json!({
        "project": "shop", "name": name, "intent": "run", "image": "x", "mode": "replicated",
        "replicas": 1, "running": 0, "healthy": 0, "ready": false, "revision": "r1",
        "definition": {},
    });
    service.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    serde_json::from_value(service).unwrap()
}

/// A container with these fields. `overrides` is a JSON object, whose fields replace the default values.
pub(crate) fn container(service: &str, slot: u32, state: &str, overrides: Value) -> Container {
    let mut fields = json!({
        "id": format!("{service}{slot}"), "name": format!("shop-{service}-{slot}"),
        "node": "n", "node_name": "one", "project": "shop", "service": service, "slot": slot,
        "one_off": false, "image": "busybox", "state": state, "restarts": 0, "revision": "r1",
        "created_ms": 0, "since_ms": 60_000, "command": "sleep 1000000000000000", "ports": [],
        "addresses": {},
    });
    fields.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
    serde_json::from_value(fields).unwrap()
}
