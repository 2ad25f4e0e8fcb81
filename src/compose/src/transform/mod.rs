//! Expands short syntax to long syntax, so that later steps only handle one form of each setting.
//!
//! The meaning of the syntax follows the Compose specification and compose-go. The tree must have passed
//! [`super::schema::check`]; a value of the wrong type stays as it is. The rules are a table of path patterns, which
//! limits the depth of the recursion.

mod pairs;
mod ports;
mod rules;
mod transformer;
mod unique;
mod volumes;
mod words;

use super::{problem::Problems, tree::Node, tree_query};
use transformer::Transformer;

pub(super) use pairs::{host_and_addresses, hosts_to_list, to_map};
pub(super) use rules::{build_to_map, dependencies_to_map, names_to_map};
pub use transformer::PORTS_MAX;
pub use unique::drop_duplicates;
pub(super) use unique::has_duplicates;

/// Expands the short syntax of a whole file, except command lines. The function is idempotent.
pub fn canonical(root: &mut Node, problems: &mut Problems) {
    apply_rules(root, &mut Transformer::new(problems, false));
}

/// Like [`canonical`], for a file whose variables are not interpolated yet. An invalid text with a `$` stays as it is.
pub fn canonical_uninterpolated(root: &mut Node, problems: &mut Problems) {
    apply_rules(root, &mut Transformer::new(problems, true));
}

/// Splits command lines into words. This must be called after all files are merged, because a command that a later file
/// replaces may be invalid. While variables are not interpolated yet, an invalid command with a `$` stays as it is.
pub fn split_commands(root: &mut Node, is_uninterpolated: bool, problems: &mut Problems) {
    let mut transformer = Transformer::new(problems, is_uninterpolated);
    for pattern in rules::COMMANDS {
        tree_query::visit_each(root, pattern, &mut |node, path| {
            rules::split_command(node, path, &mut transformer)
        });
    }
}

/// Adds the default values of the specification. This must be called after all files are merged, as a default must not
/// override the value of an earlier file.
pub fn fill_defaults(root: &mut Node) {
    for (pattern, fill) in rules::DEFAULTS {
        tree_query::visit_each(root, pattern, &mut |node, _| {
            let position = node.position;
            if let Some(map) = node.as_map_mut() {
                fill(map, position);
            }
        });
    }
}

/// Applies the rules to all values that match their patterns.
fn apply_rules(root: &mut Node, transformer: &mut Transformer<'_>) {
    for (pattern, rule) in rules::RULES {
        tree_query::visit_each(root, pattern, &mut |node, path| rule(node, path, transformer));
    }
    drop_duplicates(root);
}

#[cfg(test)]
mod tests;
