//! Projects that run a version of a recipe with a known fault.

use fizz_model::spec::ProjectSpec;
use fizz_node::NodeView;
use fizz_wire::AddedAlertKind;
use ring::digest::{SHA256, digest};

use crate::{Condition, SubjectPrefix};

/// A fault of a released recipe. A deployment does not name its recipes, so it is recognized by a faulty file. That also
/// finds exported copies.
struct KnownFault {
    /// The key of the config with that file, and the SHA-256 of its content.
    config: &'static str,
    checksum: &'static str,
    recipe: &'static str,
    consequence: &'static str,
    successor: &'static str,
}

const KNOWN_FAULTS: [KnownFault; 1] = [KnownFault {
    config: "postgres-archiver.py",
    checksum: "ca755db839aa2c65889dee02792a9727a0e9da264fd9a79eb62de6677df26916",
    recipe: "fizz://postgres:1",
    consequence: "does not notice a damaged backup or a server that accepts no connections, its import can switch \
                  off row security, and its restore can overwrite a tablespace",
    successor: "fizz://postgres:2",
}];

impl KnownFault {
    fn affects(&self, project: &ProjectSpec) -> bool {
        let content = project.configs.get(self.config).and_then(|it| it.content.as_deref());
        content.is_some_and(|content| hex::encode(digest(&SHA256, content)) == self.checksum)
    }
}

pub(super) fn problems(view: &NodeView) -> Vec<Condition> {
    let mut problems = vec![];
    for (name, project) in &view.projects {
        for fault in KNOWN_FAULTS.iter().filter(|fault| fault.affects(project)) {
            let KnownFault { recipe, consequence, successor, .. } = fault;
            let subject = SubjectPrefix::Recipe.subject(name);
            let title = format!("{name} runs a recipe with a known fault");
            let hint = format!(
                "read the upgrade notes, change the version in `include` to `{successor}`, and deploy the project again"
            );
            let problem =
                Condition::new(AddedAlertKind::RecipeOutdated, subject, fault.config, title)
                    .in_project(name)
                    .because(format!("{recipe} {consequence}"), hint);
            problems.push(problem);
        }
    }
    problems
}
