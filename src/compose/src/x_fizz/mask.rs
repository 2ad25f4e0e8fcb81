//! Decodes `x-fizz.mask`, the job that masks a copy of a service's data for previews.

use fizz_model::{
    Millis,
    spec::{Mask, MaskJob},
};

use super::{checks::positive_duration, keys::mapping_with_keys};
use crate::{decode::cursor::Cursor, tree::Node};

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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        decode::{DecodeMode, extended_project},
        json,
        problem::Problems,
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
