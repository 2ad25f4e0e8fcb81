//! Where a project may have the placeholders of Docker Swarm, such as `{{.Task.Slot}}`.
//!
//! A node expands those of a service only if its definition has `x-fizz.placeholders`. A deployment adds that key once
//! all nodes know it. So an upgrade changes no container, and all containers of one template get the same treatment.

use fizz_model::spec::{Placeholder, SecretReference, swarm_service_name};
use serde_json::{Value, json};

use crate::{
    problem::Problems,
    secret_variables,
    tree::{Node, PathRef},
    tree_query::section,
};

/// The beginnings of what Swarm expands, without spaces.
const PREFIXES: [&str; 3] = ["{{.Node.", "{{.Service.", "{{.Task."];

/// Turns on the placeholders of a canonical model: marks the services that have some, and makes a volume with the slot
/// in its name `per_replica`. Returns whether the model has changed.
pub fn enable(model: &mut Value) -> bool {
    let mut has_changed = false;
    let keys = model["volumes"].as_object().into_iter().flat_map(|volumes| volumes.keys());
    let names = keys.filter_map(|key| Some((key.clone(), volume_name(model, key)?)));
    for (key, name) in names.collect::<Vec<_>>() {
        let volume = &mut model["volumes"][key];
        if name.contains(Placeholder::SLOT) {
            has_changed |= set_default(volume, "sharing", json!("per_replica"));
        }
        has_changed |= volume["name"] != name;
        volume["name"] = name.into();
    }
    let services = model.get_mut("services").and_then(Value::as_object_mut);
    for service in services.into_iter().flat_map(|services| services.values_mut()) {
        if has_placeholders(service) {
            has_changed |= set_default(service, "placeholders", json!(true));
        }
    }
    has_changed
}

/// Sets a key of `x-fizz`, unless it has a value. Decoding reports values of a wrong type.
fn set_default(owner: &mut Value, key: &str, value: Value) -> bool {
    let settings = &mut owner["x-fizz"];
    let is_unset = (settings.is_null() || settings.is_object()) && settings[key].is_null();
    if is_unset {
        settings[key] = value;
    }
    is_unset
}

fn has_placeholders(service: &Value) -> bool {
    let items = |key: &str| service[key].as_array().into_iter().flatten();
    let environments = items("pre_start").chain([service]).map(|owner| &owner["environment"]);
    let variables: Vec<&Value> =
        environments.filter_map(Value::as_object).flat_map(|it| it.values()).collect();
    let is_about_secret = |text: &str| {
        !SecretReference::all_in(text).is_empty() || SecretReference::has_malformed(text)
    };
    if variables.iter().filter_map(|it| it.as_str()).any(is_about_secret) {
        return true;
    }
    let targets = items("volumes").map(|mount| &mount["target"]);
    let mut texts = variables
        .into_iter()
        .chain(targets)
        .chain([&service["hostname"]])
        .filter_map(Value::as_str);
    texts.any(|text| !Placeholder::all_in(text).is_empty())
}

/// The name of a volume with the name of its only service filled in. `None` if it has no placeholders.
fn volume_name(model: &Value, key: &str) -> Option<String> {
    let name = model["volumes"][key]["name"].as_str()?;
    Placeholder::all_in(name).first()?;
    let services = model["services"].as_object().into_iter().flatten();
    let users: Vec<&String> =
        services.filter(|(_, service)| mounts_volume(service, key)).map(|(name, _)| name).collect();
    Some(Placeholder::expand(name, |placeholder| match (placeholder, &users[..]) {
        (Placeholder::Slot, _) => Some(Placeholder::SLOT.to_owned()),
        (Placeholder::Service, [user]) => Some(swarm_service_name(model["name"].as_str()?, user)),
        _ => None,
    }))
}

fn mounts_volume(service: &Value, key: &str) -> bool {
    let mut mounts = service["volumes"].as_array().into_iter().flatten();
    mounts.any(|mount| mount["type"] == "volume" && mount["source"] == key)
}

/// Reports what Swarm would expand and Fizz does not.
pub fn check(root: &Node, problems: &mut Problems) {
    let root_path = PathRef::default();
    for (name, service) in section(root, "services") {
        let setting = service.get("x-fizz").and_then(|it| it.get("placeholders")?.as_text());
        if setting != Some("false") {
            check_service(service, &root_path.key("services").key(name), problems);
        }
    }
    for (key, volume) in section(root, "volumes") {
        let volumes_path = root_path.key("volumes");
        let path = volumes_path.key(key);
        if let Some(name) = volume.get("name")
            && let Some(error) = volume_name_error(root, key, volume)
        {
            problems.error(name.position, &path.key("name"), error);
        }
        for setting in ["driver_opts", "labels"] {
            for (name, value) in section(volume, setting) {
                warn_of_any(Some(value), &path.key(setting).key(name), "remove it", problems);
            }
        }
    }
}

fn check_service(service: &Node, path: &PathRef<'_>, problems: &mut Problems) {
    secret_variables::check_places(service, path, problems);
    warn_of_unknown(service.get("hostname"), &path.key("hostname"), problems);
    for (name, value) in section(service, "environment") {
        warn_of_unknown(Some(value), &path.key("environment").key(name), problems);
    }
    let mounts_path = path.key("volumes");
    let mounts = service.get("volumes").and_then(Node::as_list).unwrap_or_default();
    for (index, mount) in mounts.iter().enumerate() {
        let path = mounts_path.index(index);
        let advice = "mount a volume with `x-fizz.sharing: per_replica` instead";
        warn_of_any(mount.get("source"), &path.key("source"), advice, problems);
        if mount.get("source").is_none() && text_of(mount, "type") == Some("volume") {
            warn_of_any(mount.get("target"), &path.key("target"), "name the volume", problems);
        } else {
            warn_of_unknown(mount.get("target"), &path.key("target"), problems);
        }
    }
}

/// Why the placeholders in the name of a volume cannot work.
fn volume_name_error(root: &Node, key: &str, volume: &Node) -> Option<&'static str> {
    let name = text_of(volume, "name").filter(|name| name.contains("{{"))?;
    let found = Placeholder::all_in(name);
    let slots = found.iter().filter(|it| **it == Placeholder::Slot).count();
    let is_allowed = |it| matches!(it, Placeholder::Slot | Placeholder::Service);
    let users = section(root, "services").filter(|(_, service)| {
        let mounts = service.get("volumes").and_then(Node::as_list).unwrap_or_default();
        mounts.iter().any(|mount| text_of(mount, "source") == Some(key))
    });
    let is_local = text_of(volume, "driver").is_none_or(|driver| driver == "local")
        && section(volume, "driver_opts").next().is_none()
        && text_of(volume, "external") != Some("true");
    let sharing = volume.get("x-fizz").and_then(|settings| text_of(settings, "sharing"));
    let rest = Placeholder::expand(name, |it| is_allowed(it).then(String::new));
    if rest.contains("{{") || slots > 1 {
        Some(
            "may contain only `{{.Service.Name}}` and one `{{.Task.Slot}}`; remove the other placeholders",
        )
    } else if users.count() > 1 {
        Some(
            "has a placeholder, but several services mount the volume; declare a volume for each of them",
        )
    } else if slots == 1 && !is_local {
        Some(
            "may contain `{{.Task.Slot}}` only if the volume is local; remove `driver`, `driver_opts` and `external`",
        )
    } else if slots == 1 && sharing.is_some_and(|sharing| sharing != "per_replica") {
        Some(
            "contains `{{.Task.Slot}}`, which gives each replica a volume of its own; remove `x-fizz.sharing`",
        )
    } else {
        None
    }
}

fn text_of<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.get(key)?.as_text()
}

fn has_swarm_template(text: &str) -> bool {
    let text: String = text.replace("{{-", "{{").split(' ').collect();
    PREFIXES.iter().any(|prefix| text.contains(prefix))
}

/// Warns about a value whose placeholders are expanded, if it has some that Fizz does not know.
fn warn_of_unknown(node: Option<&Node>, path: &PathRef<'_>, problems: &mut Problems) {
    let Some((node, text)) = node.zip(node.and_then(Node::as_text)) else { return };
    if has_swarm_template(&Placeholder::expand(text, |_| Some(String::new()))) {
        let message = "contains a Swarm template that Fizz does not expand; use plain placeholders such as \
                       `{{.Task.Slot}}`, or set `x-fizz.placeholders: false` if the text is meant for the program";
        problems.warn(node.position, path, message);
    }
}

/// Warns about a value whose placeholders are not expanded.
fn warn_of_any(node: Option<&Node>, path: &PathRef<'_>, advice: &str, problems: &mut Problems) {
    let Some((node, text)) = node.zip(node.and_then(Node::as_text)) else { return };
    if has_swarm_template(text) || !Placeholder::all_in(text).is_empty() {
        let message =
            format!("contains a Swarm placeholder, which Fizz does not expand here; {advice}");
        problems.warn(node.position, path, message);
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::{Slot, spec::replica_volume_name};

    use super::*;
    use crate::{decode, diff::template_hash, json::to_tree};

    fn model(volume: Value) -> Value {
        let mounts = json!([{"type": "volume", "source": "data", "target": "/data"}]);
        json!({"name": "shop", "volumes": {"data": volume}, "services": {
            "db": {"image": "db", "volumes": mounts},
        }})
    }

    fn problem_paths(model: &Value) -> Vec<String> {
        let mut problems = Problems::default();
        check(&to_tree(model), &mut problems);
        problems.sorted().iter().map(|problem| problem.path.to_string()).collect()
    }

    #[test]
    fn only_a_service_with_placeholders_gets_a_new_template() {
        let hash = |service: &Value| template_hash(service, std::iter::empty());
        for (service, is_replaced) in [
            (json!({"hostname": "db{{ .Task.Slot }}"}), true),
            (json!({"environment": {"A": "{{.Node.ID}}", "B": null}, "x-fizz": {}}), true),
            (json!({"environment": {"FORMAT": "{{.Name}}"}}), false),
            (json!({"command": ["{{.Task.Slot}}"]}), false),
            (json!({"hostname": "{{.Task.Slot}}", "x-fizz": {"placeholders": false}}), false),
        ] {
            let mut model = json!({"services": {"db": service}});
            assert_eq!(enable(&mut model), is_replaced, "{service}");
            assert_eq!(hash(&model["services"]["db"]) != hash(&service), is_replaced, "{service}");
            assert!(!enable(&mut model), "{service}");
        }
    }

    #[test]
    fn a_volume_with_the_slot_in_its_name_has_the_names_of_swarm() {
        let mut model = model(json!({"name": "{{.Service.Name}}_{{ .Task.Slot }}_data"}));
        assert_eq!(problem_paths(&model), [""; 0]);
        assert!(enable(&mut model));
        let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
        let volume = &project.volumes["data"];
        assert_eq!(replica_volume_name(&volume.name, Slot(2)), "shop_db_2_data");
        assert_eq!(volume.replica_of("shop_db_12_data"), Some(Slot(12)));
        for name in ["shop_db_02_data", "shop_db__data", "shop_db_2", "shop_db_0_data"] {
            assert_eq!(volume.replica_of(name), None, "{name}");
        }
    }

    #[test]
    fn a_name_of_a_volume_that_cannot_work_is_an_error() {
        for volume in [
            json!({"name": "data-{{.Task.ID}}"}),
            json!({"name": "{{.Task.Slot}}-{{.Task.Slot}}"}),
            json!({"name": "data-{{.Task.Slot}}", "driver": "ebs"}),
            json!({"name": "data-{{.Task.Slot}}", "external": true}),
            json!({"name": "data-{{.Task.Slot}}", "x-fizz": {"sharing": "shared"}}),
        ] {
            assert_eq!(problem_paths(&model(volume)), ["volumes.data.name"]);
        }
        let mut shared = model(json!({"name": "{{.Service.Name}}"}));
        shared["services"]["web"] = shared["services"]["db"].clone();
        assert_eq!(problem_paths(&shared), ["volumes.data.name"]);
    }

    #[test]
    fn only_what_swarm_would_expand_and_fizz_does_not_is_reported() {
        let model = json!({"services": {"web": {
            "hostname": "web-{{ .Task.Slot }}",
            "environment": {"ZONE": "{{.Node.Labels.zone}}", "FORMAT": "{{.Name}}", "NONE": null},
            "volumes": [{"type": "bind", "source": "/db{{.Task.Slot}}", "target": "/{{.Task.Slot}}"}],
        }}});
        let expected = ["services.web.environment.ZONE", "services.web.volumes[0].source"];
        assert_eq!(problem_paths(&model), expected);
    }
}
