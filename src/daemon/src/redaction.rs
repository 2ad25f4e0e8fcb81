//! Removes the values of secrets from text that containers have written, before it is stored or sent.

use std::sync::Arc;

use fizz_cluster::state::{MountedSecret, SecretPath};
use fizz_model::{ContainerId, ProjectName, SecretTexts};
use fizz_node::NodeView;
use tokio::sync::watch;

use crate::shared_vault::SharedVault;

const WITHHELD: &str = "[withheld, as secrets could not be removed from it]";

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
pub(crate) struct Redactor(Option<SecretTexts>);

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
        Self(Some(SecretTexts::of_values(values)))
    }

    /// The redactor that removes all text.
    pub(crate) fn withholding() -> Self {
        Self(None)
    }

    /// The same redactor, which also removes these values.
    pub(crate) fn and<'a>(mut self, values: impl Iterator<Item = &'a [u8]>) -> Self {
        if let Some(texts) = &mut self.0 {
            texts.add_values(values);
        }
        self
    }

    /// Whether it removes all text.
    pub(crate) fn withholds_all(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn redact(&self, text: &mut String) {
        match &self.0 {
            Some(secrets) => secrets.redact(text),
            None => WITHHELD.clone_into(text),
        }
    }

    /// Redacts the beginning of a longer text, which may end in the middle of a secret.
    pub(crate) fn redact_beginning(&self, text: &mut String) {
        match &self.0 {
            Some(secrets) => secrets.redact_beginning(text),
            None => WITHHELD.clone_into(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_text_is_withheld_if_the_secrets_are_unknown() {
        for redact in [Redactor::redact, Redactor::redact_beginning] {
            let mut text = "hunter2".to_owned();
            redact(&Redactor(None), &mut text);
            assert_eq!(text, WITHHELD);
        }
    }
}
