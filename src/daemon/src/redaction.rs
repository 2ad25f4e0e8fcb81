//! Removes the values of secrets from text that containers have written, before it is stored or sent.

use fizz_cluster::state::{MountedSecret, SecretPath};
use fizz_model::ProjectName;
use fizz_node::NodeView;
use zeroize::Zeroizing;

use crate::shared_vault::SharedVault;

const REPLACEMENT: &str = "[secret]";
const WITHHELD: &str = "[withheld, as secrets could not be removed from it]";

/// Shorter values would match ordinary text.
const VALUE_BYTES_MIN: usize = 4;

/// The same for the lines of a value that has several.
const LINE_BYTES_MIN: usize = 8;

/// The texts to remove, longest first. `None` if they are unknown, so that all text is withheld.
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

    fn of_values<'a>(values: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut texts = Vec::new();
        for value in values {
            let value = Zeroizing::new(String::from_utf8_lossy(value).into_owned());
            let lines = || value.lines().map(str::trim).filter(|line| !line.is_empty());
            let bytes_min = if lines().count() == 1 { VALUE_BYTES_MIN } else { LINE_BYTES_MIN };
            texts.extend(
                lines()
                    .filter(|line| bytes_min <= line.len())
                    .map(|line| Zeroizing::new(line.to_owned())),
            );
        }
        texts.sort_by_key(|text| std::cmp::Reverse(text.len()));
        Self(Some(texts))
    }

    /// Whether it removes all text.
    pub(crate) fn withholds_all(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn redact(&self, text: &mut String) {
        let Some(secrets) = &self.0 else { return WITHHELD.clone_into(text) };
        for secret in secrets {
            if text.contains(secret.as_str()) {
                *text = text.replace(secret.as_str(), REPLACEMENT);
            }
        }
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
}
