//! Interpolates the variables in all values of a tree. Keys stay as they are.

pub mod template;

use std::collections::{BTreeMap, BTreeSet};

use super::{
    problem::Problems,
    tree::{Node, PathRef, Position, Scalar, ScalarKind, Value},
};
use template::{TemplateError, VariableReference, Variables};

/// The variables that a file can refer to, with their values.
pub type Environment = BTreeMap<String, String>;

/// The maximum number of bytes by which interpolation lengthens the values of one tree in total.
const GROWTH_BYTES_MAX: usize = 16 << 20;

/// Interpolates the variables in a tree. An unset variable is warned about once, and not at all if it is in
/// `warned_variables`. Without `warned_variables`, each reference to it gets a warning.
pub fn interpolate(
    root: &mut Node,
    environment: &Environment,
    warned_variables: Option<&mut BTreeSet<String>>,
    problems: &mut Problems,
) {
    let mut interpolator =
        Interpolator { environment, warned_variables, problems, growth_budget: GROWTH_BYTES_MAX };
    interpolator.interpolate_node(root, &PathRef::default());
}

struct Interpolator<'a> {
    environment: &'a Environment,
    warned_variables: Option<&'a mut BTreeSet<String>>,
    problems: &'a mut Problems,
    /// The number of bytes by which the remaining values may still grow.
    growth_budget: usize,
}

impl Interpolator<'_> {
    fn interpolate_node(&mut self, node: &mut Node, path: &PathRef<'_>) {
        match &mut node.value {
            Value::Scalar(scalar) => self.interpolate_scalar(scalar, node.position, path),
            Value::List(list) => {
                for (index, item) in list.iter_mut().enumerate() {
                    self.interpolate_node(item, &path.index(index));
                }
            }
            Value::Map(map) => {
                for (key, entry) in map {
                    self.interpolate_node(&mut entry.node, &path.key(key));
                }
            }
            Value::Null => {}
        }
    }

    fn interpolate_scalar(&mut self, scalar: &mut Scalar, position: Position, path: &PathRef<'_>) {
        if scalar.kind != ScalarKind::String || !scalar.text.contains('$') {
            return;
        }
        let unset_variables = Vec::new();
        let warned_variables = self.warned_variables.as_deref_mut();
        let mut lookup =
            Lookup { environment: self.environment, warned_variables, unset_variables };
        let result = template::substitute(&scalar.text, &mut lookup).and_then(|text| {
            let growth = text.len().saturating_sub(scalar.text.len());
            self.growth_budget =
                self.growth_budget.checked_sub(growth).ok_or(TemplateError::TooLong)?;
            Ok(text)
        });
        for name in lookup.unset_variables {
            let message = format!(
                "the \"{name}\" variable is not set, defaulting to a blank string; set it or write ${{{name}:-default}}"
            );
            self.problems.warn(position, path, message);
        }
        match result {
            Ok(text) => scalar.text = text,
            Err(error) => self.problems.error(position, path, error.to_string()),
        }
    }
}

struct Lookup<'a> {
    environment: &'a Environment,
    warned_variables: Option<&'a mut BTreeSet<String>>,
    /// The unset variables that have no warning yet.
    unset_variables: Vec<String>,
}

impl Variables for Lookup<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.environment.get(name).cloned()
    }

    fn report_unset(&mut self, name: &str) {
        let is_first_use = match &mut self.warned_variables {
            Some(warned_variables) => warned_variables.insert(name.into()),
            None => true,
        };
        if is_first_use {
            self.unset_variables.push(name.into());
        }
    }
}

/// The variables that a tree refers to, by name. Of several references to a variable, the last one is returned.
#[must_use]
pub fn variable_references(root: &Node) -> BTreeMap<String, VariableReference> {
    let mut references = BTreeMap::new();
    collect(root, &mut references);
    references
}

fn collect(node: &Node, references: &mut BTreeMap<String, VariableReference>) {
    match &node.value {
        Value::Scalar(Scalar { text, kind: ScalarKind::String }) => {
            references.extend(
                template::variable_references(text)
                    .into_iter()
                    .map(|reference| (reference.name.clone(), reference)),
            );
        }
        Value::List(list) => list.iter().for_each(|item| collect(item, references)),
        Value::Map(map) => map.values().for_each(|entry| collect(&entry.node, references)),
        Value::Null | Value::Scalar(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interpolate_text(text: &str, environment: &Environment) -> (Node, Problems) {
        let mut problems = Problems::default();
        let source = problems.add_source("compose.yaml");
        let mut root =
            super::super::yaml::parse(text.as_bytes(), source, &mut problems).unwrap().remove(0);
        interpolate(&mut root, environment, Some(&mut BTreeSet::new()), &mut problems);
        (root, problems)
    }

    #[test]
    fn values_are_interpolated_and_keys_are_not() {
        let environment = Environment::from([("TAG".into(), "3".into())]);
        let (root, problems) =
            interpolate_text("image: 'nginx:$TAG'\nlist: ['$TAG']\n$TAG: x\nn: 5\n", &environment);
        assert_eq!(root.get("image").unwrap().as_text(), Some("nginx:3"));
        assert_eq!(root.get("list").unwrap().as_list().unwrap()[0].as_text(), Some("3"));
        assert!(root.get("$TAG").is_some());
        assert_eq!(problems, interpolate_text("{}", &environment).1);
    }

    #[test]
    fn errors_have_positions_and_an_unset_variable_is_reported_once() {
        let (_, problems) = interpolate_text(
            "services:\n  web:\n    image: ${TAG\n    command: $GONE $GONE\n    user: $GONE\n",
            &Environment::new(),
        );
        let text = problems.to_string();
        assert!(text.starts_with(
            "compose.yaml:3:12: services.web.image: invalid interpolation format: \"${TAG\""
        ));
        assert_eq!(text.matches("\"GONE\" variable is not set").count(), 1, "{text}");
    }
}
