//! Decodes `x-fizz.mask`, the job that masks a copy of a service's data for previews.

use std::collections::BTreeSet;

use fizz_model::{
    Millis,
    spec::{Mask, MaskJob},
};

use super::{checks::positive_duration, keys::mapping_with_keys};
use crate::{
    decode::cursor::Cursor,
    problem::Problems,
    tree::{Node, Path},
    tree_query,
};

const TIMEOUT: Millis = Millis::from_secs(30 * 60);

const HINT: &str = "set `command`, or write `mask: none` for data that previews may get as it is";

/// Decodes the mask in a service's `x-fizz`. A key without a value is refused, as it would say nothing about the data.
pub(crate) fn decode(x_fizz: &Cursor<'_>) -> Option<Mask> {
    if !x_fizz.has_key("mask") {
        return None;
    }
    let mask = x_fizz.key("mask");
    if mask.node().and_then(Node::as_text) == Some("none") {
        return Some(Mask::NotNeeded);
    }
    if mask.node().and_then(Node::as_map).is_none() {
        mask.error(format!("must be a mapping; {HINT}"));
        return None;
    }
    let cursor = mapping_with_keys(&mask, &["command", "timeout", "user"]);
    let command = words(&cursor.key("command"));
    if command.is_empty() {
        cursor.error(format!("has no command; {HINT}"));
        return None;
    }
    let timeout = positive_duration(&cursor.key("timeout")).unwrap_or(TIMEOUT);
    Some(Mask::Job(MaskJob { command, user: cursor.key("user").string(), timeout }))
}

/// A string is a script for the container's shell. It ends at its first error, or a mask that has failed could succeed.
fn words(command: &Cursor<'_>) -> Vec<String> {
    match command.node().and_then(Node::as_text) {
        Some(script) if script.trim().is_empty() => vec![],
        Some(script) => ["/bin/sh", "-ec", script].map(str::to_owned).into(),
        None => command.strings(),
    }
}

/// Refuses the mask of a service without an active profile, if an active service mounts the same data. That mask would not be
/// deployed, so previews could get the data without it. The model must be normalised.
pub(crate) fn check_inactive(root: &Node, active: &BTreeSet<String>, problems: &mut Problems) {
    let (deployed, inactive): (Vec<_>, Vec<_>) =
        tree_query::section(root, "services").partition(|(name, _)| active.contains(*name));
    let mounted: BTreeSet<&str> =
        deployed.into_iter().flat_map(|(_, service)| mount_sources(service)).collect();
    for (name, service) in inactive {
        if let Some(mask) = service.get("x-fizz").and_then(|x_fizz| x_fizz.get("mask"))
            && mask.as_map().is_some()
            && let Some(source) = mount_sources(service).find(|source| mounted.contains(source))
        {
            let path = Path::default().key("services").key(name).key("x-fizz").key("mask");
            let message = format!(
                "would not mask `{source}`, as the service has no active profile; replace its `profiles` with `scale: 0`"
            );
            problems.error(mask.position, path, message);
        }
    }
}

fn mount_sources(service: &Node) -> impl Iterator<Item = &str> {
    let mounts = service.get("volumes").and_then(Node::as_list).unwrap_or_default();
    mounts.iter().filter_map(|mount| mount.get("source")?.as_text())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        decode::{DecodeMode, extended_project},
        json,
        test_util::{canonical, problem_lines},
    };

    fn mask_of(mask: &Value) -> Result<Option<Mask>, String> {
        let service = json!({"image": "db", "x-fizz": {"mask": mask}});
        let model = json::to_tree(&json!({"name": "shop", "services": {"db": service}}));
        let mut problems = Problems::default();
        let project = extended_project(&model, &mut problems, DecodeMode::Complete);
        let project = project.ok_or_else(|| problems.to_string())?;
        Ok(project.extension.of(&"db".parse().unwrap()).mask.clone())
    }

    #[test]
    fn a_script_ends_at_its_first_error() {
        let command = ["/bin/sh", "-ec", "a\nb"].map(str::to_owned).into();
        let job = MaskJob { command, user: None, timeout: TIMEOUT };
        assert_eq!(mask_of(&json!({"command": "a\nb"})), Ok(Some(Mask::Job(job))));
        assert_eq!(mask_of(&json!("none")), Ok(Some(Mask::NotNeeded)));
    }

    #[test]
    fn a_mask_for_the_data_of_other_services_must_be_deployed() {
        let root = canonical(
            "
services:
  db: {image: i, volumes: ['data:/data']}
  masker: {image: i, volumes: ['data:/data'], x-fizz: {mask: {command: a}}}
  other: {image: i, volumes: ['own:/data'], x-fizz: {mask: {command: a}}}
  shell: {image: i, volumes: ['data:/data'], x-fizz: {mask: none}}
",
        );
        let problems_with = |active: &[&str]| {
            let mut problems = Problems::default();
            check_inactive(&root, &active.iter().map(ToString::to_string).collect(), &mut problems);
            problem_lines(&problems)
        };
        assert_eq!(problems_with(&["db", "masker"]).len(), 0);
        let problems = problems_with(&["db"]);
        assert_eq!(problems.len(), 1);
        assert!(problems[0].contains("masker.x-fizz.mask: would not mask `data`"), "{problems:?}");
    }

    #[test]
    fn a_mask_that_would_do_nothing_is_refused() {
        for (mask, error) in [
            (json!(null), "must be a mapping"),
            (json!(true), "must be a mapping"),
            (json!("./mask.sh"), "must be a mapping"),
            (json!({}), "has no command"),
            (json!({"command": " \n"}), "has no command"),
            (json!({"command": []}), "has no command"),
            (json!({"command": "a", "service": "db"}), "unknown key"),
        ] {
            let problems = mask_of(&mask).unwrap_err();
            assert!(problems.contains(error), "{problems}");
        }
    }
}
