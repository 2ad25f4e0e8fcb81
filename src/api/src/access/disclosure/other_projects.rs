//! Replaces the names of other projects in messages. Nodes write a message once, for every reader, and many are stored.

use std::sync::Arc;

use fizz_model::{ProjectName, ProjectSelector};
use fizz_node::NodeView;

const REPLACEMENT: &str = "another project";

/// What precedes the owner of a port or of a name in the scheduler's messages.
const OWNER_PREFIXES: [&str; 2] = [" is taken by ", " is taken by a container of "];

/// The projects that a client may not see.
pub(super) struct OtherProjects<'a> {
    pub(super) view: Arc<NodeView>,
    pub(super) visible: &'a ProjectSelector,
}

impl OtherProjects<'_> {
    /// The text without the three forms in which messages name them: ``project `shop` ``, `shop/web` and `shop-web-1`.
    pub(super) fn hide_in(&self, text: &str) -> String {
        if self.visible.is_all() {
            return text.to_owned();
        }
        let is_separator = |char: char| !char.is_ascii_alphanumeric() && !"-_./".contains(char);
        let mut hidden = String::with_capacity(text.len());
        for part in text.split_inclusive(is_separator) {
            let word = part.trim_end_matches(is_separator).trim_end_matches('.');
            let rest = part.strip_prefix(word).unwrap_or_default();
            if let Some(before) = hidden.strip_suffix("project `")
                && let Some(after) = rest.strip_prefix('`')
                && word.parse().is_ok_and(|name| !self.visible.includes(&name))
            {
                hidden = [before, REPLACEMENT, after].concat();
            } else if self.is_foreign(word, &hidden) {
                hidden.extend([REPLACEMENT, rest]);
            } else {
                hidden.push_str(part);
            }
        }
        hidden
    }

    /// Whether a word names a service or a replica of another project, and none of the client's. A stored message may name
    /// one that is gone, which only the text `before` the word gives away.
    fn is_foreign(&self, word: &str, before: &str) -> bool {
        let numbered = word.rsplit_once('-').filter(|(_, slot)| slot.parse::<u32>().is_ok());
        let readings: Vec<(&str, &str)> = match (word.split_once('/'), numbered) {
            (Some(key), _) => vec![key],
            (None, Some((name, _))) => {
                let hyphens = name.match_indices('-').map(|(index, _)| index);
                hyphens.filter_map(|index| name.get(..index).zip(name.get(index + 1..))).collect()
            }
            (None, None) => return false,
        };
        if OWNER_PREFIXES.iter().any(|prefix| before.ends_with(prefix)) {
            let may_be_visible = readings
                .iter()
                .any(|(project, _)| project.parse().is_ok_and(|it| self.visible.includes(&it)));
            if !readings.is_empty() && !may_be_visible {
                return true;
            }
        }
        let owners = readings.into_iter().filter_map(|(project, service)| {
            let project: ProjectName = project.parse().ok()?;
            let mut services = self.view.projects.get(&project)?.route_targets();
            services.any(|spec| spec.name.as_str() == service).then_some(project)
        });
        owners.map(|project| !self.visible.includes(&project)).min().unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::nodes::tests::view;

    #[test]
    fn the_owner_of_a_port_or_name_stays_hidden_after_its_removal() {
        let visible = "blog".parse().unwrap();
        let others = OtherProjects { view: Arc::new(view(&[])), visible: &visible };
        for (owner, shown) in [
            ("vault-db-1", "another project"),
            ("a container of vault/db", "a container of another project"),
            ("blog-web-1", "blog-web-1"),
            ("container proxy", "container proxy"),
        ] {
            assert_eq!(
                others.hide_in(&format!("it is taken by {owner}")),
                format!("it is taken by {shown}")
            );
        }
    }
}
