//! Secrets in the values of variables, and secrets that Fizz generates. Both build on what mounted secrets have: a service
//! gets each secret that it refers to, and a generated secret is an external one.

use std::cell::RefCell;

use fizz_model::{SecretName, spec::SecretReference};

use crate::{
    decode::cursor::Cursor,
    json,
    problem::Problems,
    tree::{Entry, Map, Node, PathRef, Value},
    tree_query::{self, section},
    x_fizz::secret::generated_length,
};

/// What to do about a text that only resembles a reference.
pub const MALFORMED_REFERENCE: &str =
    "write a reference to a secret as `{{secret \"NAME\"}}` or `{{secret \"NAME\" | urlquery}}`";

/// The way out of every error about a reference.
pub const MEANT_AS_TEXT: &str =
    "if the text is meant for the program, set `x-fizz.placeholders: false`";

/// The variables of a service's definition that refer to secrets.
pub fn referring_variables(definition: &serde_json::Value) -> impl Iterator<Item = &String> {
    let variables = definition["environment"].as_object().into_iter().flatten();
    let refers = |text: &str| !SecretReference::all_in(text).is_empty();
    variables.filter(move |(_, value)| value.as_str().is_some_and(refers)).map(|(name, _)| name)
}

/// A secret whose value Fizz generates.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GeneratedSecret {
    /// Its key in the model.
    pub key: String,
    /// Its name in the cluster.
    pub name: SecretName,
    /// The number of its characters.
    pub length: usize,
}

/// The generated secrets of a model, without those that decoding it reports as invalid.
#[must_use]
pub fn generated_in(model: &serde_json::Value) -> Vec<GeneratedSecret> {
    let tree = json::to_tree(&model["secrets"]);
    let problems = RefCell::default();
    let secrets = Cursor::root(&tree, &problems);
    let generated = secrets.entries().into_iter().filter_map(|(key, secret)| {
        let length = generated_length(&secret)?;
        let name = secret.key("name").string().as_deref().unwrap_or(key).parse().ok()?;
        Some(GeneratedSecret { key: key.to_owned(), name, length })
    });
    generated.collect()
}

/// Whether a secret has `x-fizz.generate`.
pub(crate) fn is_generated(secret: &Node) -> bool {
    secret.get("x-fizz").and_then(|it| it.get("generate")?.as_text()) == Some("true")
}

/// Makes the generated secrets external. Those with a source are reported when they are decoded.
pub(crate) fn mark_generated(root: &mut Node) {
    tree_query::visit_each(root, "secrets.*", &mut |secret, _| {
        let position = secret.position;
        if is_generated(secret)
            && let Some(map) = secret.as_map_mut()
        {
            let entry = Entry { key_position: position, node: Node::bool(true, position) };
            map.entry("external".to_owned()).or_insert(entry);
        }
    });
}

/// Adds to each service the secrets of the project that its variables refer to.
pub(crate) fn grant_referenced(root: &mut Node) {
    let declared: Vec<String> = section(root, "secrets").map(|(key, _)| key.to_owned()).collect();
    tree_query::visit_each(root, "services.*", &mut |service, _| {
        let texts = variables(service).into_iter().filter_map(Node::as_text);
        let keys = texts.flat_map(SecretReference::all_in).map(|it| it.key.to_owned());
        let keys: Vec<String> = keys.filter(|key| declared.contains(key)).collect();
        if keys.is_empty() {
            return;
        }
        let position = service.position;
        let Some(map) = service.as_map_mut() else { return };
        let entry = |node| Entry { key_position: position, node };
        let mounts = map
            .entry("secrets".to_owned())
            .or_insert(entry(Node::new(Value::List(vec![]), position)));
        let Value::List(mounts) = &mut mounts.node.value else { return };
        for key in keys {
            if mounts.iter().all(|mount| mount.get("source").and_then(Node::as_text) != Some(&key))
            {
                let mut mount = Map::new();
                mount.insert("source".to_owned(), entry(Node::string(&key, position)));
                mount.insert(
                    "target".to_owned(),
                    entry(Node::string(format!("/run/secrets/{key}"), position)),
                );
                mounts.push(Node::new(Value::Map(mount), position));
            }
        }
    });
}

/// The values in which a service's references are expanded.
fn variables(service: &Node) -> Vec<&Node> {
    let setting = service.get("x-fizz").and_then(|it| it.get("placeholders")?.as_text());
    if setting == Some("false") {
        return Vec::new();
    }
    let steps = service.get("pre_start").and_then(Node::as_list).unwrap_or_default();
    let owners = steps.iter().chain([service]);
    owners.flat_map(|owner| section(owner, "environment")).map(|(_, value)| value).collect()
}

/// Reports the references of a service that are malformed, or not in its variables.
pub(crate) fn check_places(service: &Node, path: &PathRef<'_>, problems: &mut Problems) {
    let expanded = variables(service);
    warn_below(service, &expanded, path, problems);
}

fn warn_below(node: &Node, expanded: &[&Node], path: &PathRef<'_>, problems: &mut Problems) {
    match &node.value {
        Value::Map(map) => map
            .iter()
            .for_each(|(key, it)| warn_below(&it.node, expanded, &path.key(key), problems)),
        Value::List(items) => {
            items
                .iter()
                .enumerate()
                .for_each(|(index, it)| warn_below(it, expanded, &path.index(index), problems));
        }
        Value::Scalar(scalar)
            if SecretReference::has_malformed(&scalar.text)
                && expanded.iter().any(|it| std::ptr::eq(*it, node)) =>
        {
            let message = format!("{MALFORMED_REFERENCE}; {MEANT_AS_TEXT}");
            problems.error(node.position, path, message);
        }
        Value::Scalar(scalar)
            if scalar.text.contains("{{") && !SecretReference::all_in(&scalar.text).is_empty() =>
        {
            if !expanded.iter().any(|it| std::ptr::eq(*it, node)) {
                let message = "refers to a secret, which Fizz fills in only in the service's `environment`; set a variable \
                               there, and use that";
                problems.warn(node.position, path, message);
            }
        }
        Value::Scalar(_) | Value::Null => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{LoadRequest, check, files::MemoryFiles, json::from_tree, load, problem::Problems};

    /// The model of a file, and what the check says about it.
    fn loaded(text: &str) -> (serde_json::Value, String) {
        let files = [
            ("/p/compose.yaml".into(), text.into()),
            ("/p/db.env".into(), "C={{secret \"c\"}}".into()),
        ];
        let request = LoadRequest { working_dir: "/p".into(), ..LoadRequest::default() };
        let model = load(&request, &MemoryFiles(files.into())).unwrap().model;
        let mut problems = Problems::default();
        check(&model, &mut problems);
        (from_tree(&model), problems.to_string())
    }

    #[test]
    fn a_service_gets_the_secrets_that_its_variables_refer_to() {
        let (model, problems) = loaded(
            r#"
services:
  db:
    image: db
    env_file: db.env
    environment: {A: '{{secret "a"}}', B: 'x://{{secret "b" | urlquery}}@{{secret "b"}}'}
    secrets: [{source: a, target: /a}]
  text: {image: db, environment: {A: '{{secret "a"}}'}, x-fizz: {placeholders: false}}
secrets: {a: {file: a}, b: {external: true}, c: {x-fizz: {generate: true}}}
"#,
        );
        let mounts = model["services"]["db"]["secrets"].as_array().unwrap();
        let mut targets: Vec<&str> =
            mounts.iter().map(|it| it["target"].as_str().unwrap()).collect();
        targets.sort_unstable();
        assert_eq!((targets, &*problems), (vec!["/a", "/run/secrets/b", "/run/secrets/c"], ""));
        assert!(model["services"]["text"]["secrets"].is_null());
        assert_eq!(
            (&model["secrets"]["c"]["name"], &model["secrets"]["c"]["external"]),
            (&json!("c"), &json!(true))
        );
    }

    #[test]
    fn misplaced_references_and_wrong_settings_are_reported() {
        for (command, secret, expected) in [
            (r#"['{{secret "a"}}']"#, "{file: a}", "command[0]: refers to a secret"),
            ("[a]", "{file: a, x-fizz: {generate: true}}", "generate: conflicts with"),
            ("[a]", "{x-fizz: {generate: true, length: 8}}", "length: "),
            ("[a]", "{file: a, x-fizz: {length: 64}}", "length: is only for"),
            ("[a]", "{file: a, x-fizz: {generated: true}}", "generate"),
        ] {
            let (_, problems) = loaded(&format!(
                "services: {{db: {{image: db, command: {command}, secrets: [a]}}}}\nsecrets: {{a: {secret}}}"
            ));
            assert!(problems.contains(expected), "{secret}: {problems}");
        }
    }
}
