//! Removes the values of secrets from text that containers have written, before it is stored or sent.

use std::{ops::Range, sync::Arc};

use fizz_cluster::state::{MountedSecret, SecretPath};
use fizz_model::{ContainerId, ProjectName, spec::SecretReference};
use fizz_node::NodeView;
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::shared_vault::SharedVault;

const REPLACEMENT: &str = "[secret]";
const WITHHELD: &str = "[withheld, as secrets could not be removed from it]";

/// Shorter values would match ordinary text.
const VALUE_BYTES_MIN: usize = 4;

/// The same for the lines of a value that has several.
const LINE_BYTES_MIN: usize = 8;

/// Makes the redactor of any container.
#[derive(Clone)]
pub(crate) struct Redactors {
    views: watch::Receiver<Arc<NodeView>>,
    vault: Arc<SharedVault>,
}

impl Redactors {
    pub(crate) fn new(views: &watch::Receiver<Arc<NodeView>>, vault: &Arc<SharedVault>) -> Self {
        Self { views: views.clone(), vault: Arc::clone(vault) }
    }

    pub(crate) fn for_container(&self, container: ContainerId) -> Redactor {
        let view = Arc::clone(&self.views.borrow());
        view.state.container(container).map_or(Redactor(None), |record| {
            Redactor::for_project(&view, &self.vault, &record.service.project)
        })
    }
}

/// The texts to remove. `None` if they are unknown, so that all text is withheld.
pub(crate) struct Redactor(Option<Vec<Zeroizing<String>>>);

impl Redactor {
    /// The redactor for the current and earlier values of a project's secrets.
    pub(crate) fn for_project(view: &NodeView, vault: &SharedVault, project: &ProjectName) -> Self {
        // A node that was offline removes its containers after their project, whose secrets are gone by then.
        let Some(deployment) = view.state.deployments().get(project) else { return Self(None) };
        // Containers of earlier versions may still run, with secrets that the current one does not declare.
        let models =
            || view.state.revisions_of(project).map(|(_, it)| &it.model).chain([&deployment.model]);
        let is_of_project = |path: &&SecretPath| match path.mounted_secret() {
            Some(MountedSecret::Project(owner, _)) => owner == *project,
            Some(MountedSecret::External(scope, name)) => match scope.project() {
                Some(owner) => owner == project,
                None => models().any(|model| model.contains(&format!("\"{name}\""))),
            },
            None => false,
        };
        let paths = view.state.secrets().iter().map(|(path, _)| path).filter(is_of_project);
        let values: Result<Vec<_>, _> = paths.map(|path| vault.open_stored(view, path)).collect();
        values.map_or(Self(None), |values| {
            Self::of_values(values.iter().flatten().map(|value| value.as_slice()))
        })
    }

    pub(crate) fn of_values<'a>(values: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut texts = Vec::new();
        for value in values {
            let value = Zeroizing::new(String::from_utf8_lossy(value).into_owned());
            let lines = || value.lines().map(str::trim).filter(|line| !line.is_empty());
            let bytes_min = if lines().count() == 1 { VALUE_BYTES_MIN } else { LINE_BYTES_MIN };
            texts.extend(
                lines()
                    .filter(|line| line.len() >= bytes_min)
                    .map(|line| Zeroizing::new(line.to_owned())),
            );
            let in_url = Zeroizing::new(SecretReference::url_value(&value));
            texts.extend(
                (value.trim().len() >= VALUE_BYTES_MIN && in_url.contains('%')).then_some(in_url),
            );
        }
        Self(Some(texts))
    }

    /// Whether it removes all text.
    pub(crate) fn withholds_all(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn redact(&self, text: &mut String) {
        self.replace(text, vec![]);
    }

    /// Redacts the beginning of a longer text, which may end in the middle of a secret.
    pub(crate) fn redact_beginning(&self, text: &mut String) {
        text.truncate(text.trim_end_matches(char::REPLACEMENT_CHARACTER).len());
        let cut_secrets = self.0.iter().flatten().filter_map(|secret| {
            let mut parts =
                (1..secret.len().min(text.len() + 1)).rev().filter_map(|end| secret.get(..end));
            parts.find(|part| text.ends_with(part)).map(|part| text.len() - part.len()..text.len())
        });
        let ranges = cut_secrets.collect();
        self.replace(text, ranges);
    }

    /// Replaces these ranges and all secrets. They are all found first, as they may overlap.
    fn replace(&self, text: &mut String, mut ranges: Vec<Range<usize>>) {
        let Some(secrets) = &self.0 else { return WITHHELD.clone_into(text) };
        for secret in secrets {
            let found = text.match_indices(secret.as_str());
            ranges.extend(found.map(|(start, _)| start..start + secret.len()));
        }
        if ranges.is_empty() {
            return;
        }
        ranges.sort_by_key(|range| range.start);
        let mut redacted = String::new();
        let mut end = 0;
        for range in ranges {
            if let Some(kept) = text.get(end..range.start) {
                redacted.extend([kept, REPLACEMENT]);
            }
            end = end.max(range.end);
        }
        redacted.push_str(text.get(end..).unwrap_or_default());
        *text = redacted;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_and_their_lines_are_removed() {
        let values: [&[u8]; 4] =
            [b"hunter2\n", b"hunter2-and-more", b"{\r\n  \"key\": \"abcdef\"\r\n}", b"1"];
        let mut text = "1: {hunter2-and-more} hunter2 \"key\": \"abcdef\"".to_owned();
        Redactor::of_values(values.into_iter()).redact(&mut text);
        assert_eq!(text, "1: {[secret]} [secret] [secret]");
        Redactor(None).redact(&mut text);
        assert_eq!(text, WITHHELD);
    }

    #[test]
    fn no_part_of_a_secret_remains_wherever_a_text_is_cut() {
        let values = ["1234é5678", "78900", "34é5"];
        let redactor = Redactor::of_values(values.into_iter().map(str::as_bytes));
        let output = "a 1234é5678900 b 1234é5678".as_bytes();
        for end in 0..=output.len() {
            let mut text = String::from_utf8_lossy(&output[..end]).into_owned();
            redactor.redact_beginning(&mut text);
            assert!("a [secret] b [secret]".starts_with(&text), "{end}: {text}");
        }
    }
}
