//! The check whether Fizz can run a project. `fizz up`, its dry run and `fizz config --quiet` all use it.

use std::collections::BTreeMap;

use fizz_model::spec::ProjectSpec;

use super::{addresses, decode, problem::Problems, support, tree::Node};

/// Decodes a canonical model whose configs have their contents, and reports the keys that Fizz ignores or refuses;
/// `None` if it refuses any. Keys that only matter when the project's networks span nodes are checked elsewhere.
pub fn check(model: &Node, problems: &mut Problems) -> Option<ProjectSpec> {
    check_scaled(model, &BTreeMap::new(), problems)
}

/// Like [`check`], with numbers of replicas that override those of the model.
pub fn check_scaled(
    model: &Node,
    scale: &BTreeMap<String, u32>,
    problems: &mut Problems,
) -> Option<ProjectSpec> {
    support::check(model, problems);
    support::check_swarm_templates(model, problems);
    addresses::check(model, scale, problems);
    let project = decode::project(model, problems);
    if problems.has_errors() { None } else { project }
}

/// Like [`check_scaled`], for a model that already has errors. References to names that may be missing because of those
/// are not reported.
pub(super) fn check_partly_loaded(
    model: &Node,
    scale: &BTreeMap<String, u32>,
    problems: &mut Problems,
) {
    support::check(model, problems);
    support::check_swarm_templates(model, problems);
    addresses::check(model, scale, problems);
    decode::check_partial(model, problems);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{LoadRequest, files::MemoryFiles, json::to_tree, load_to_check};

    #[test]
    fn a_project_that_cannot_run_is_refused() {
        for (service, expected) in [
            (
                json!({"image": "Shop/Web:1"}),
                "services.web.image: `Shop/Web:1` is not a valid image",
            ),
            (
                json!({"image": "a", "x-fizz": {"cron": {"schedule": "0 25 * * *"}}}),
                "services.web.x-fizz.cron.schedule: `25` is not a valid hour",
            ),
            (
                json!({"image": "a", "x-fizz": {"cron": {
                    "schedule": "@daily", "time_zone": "Europe/Berlinn",
                }}}),
                "services.web.x-fizz.cron.time_zone: `Europe/Berlinn` is not an IANA time zone",
            ),
        ] {
            let root = json!({"name": "p", "services": {"web": service}});
            let mut problems = Problems::default();
            assert_eq!(check(&to_tree(&root), &mut problems), None);
            assert!(problems.to_string().starts_with(expected), "{problems}");
        }
        let root = json!({"name": "p", "services": {"web": {"image": "shop/web:1"}}});
        let mut problems = Problems::default();
        assert!(check(&to_tree(&root), &mut problems).is_some(), "{problems}");
    }

    #[test]
    fn an_unsupported_key_of_a_step_is_reported_once() {
        let steps = json!([{"command": ["a"], "per_replica": true}]);
        let root = json!({"name": "p", "services": {"web": {"image": "a", "pre_start": steps}}});
        let mut problems = Problems::default();
        assert_eq!(check(&to_tree(&root), &mut problems), None);
        assert_eq!(problems.sorted().len(), 1, "{problems}");
    }

    /// The line and the path of each error in a file.
    fn error_paths(text: &str) -> Vec<(u32, String)> {
        let files = MemoryFiles([("/p/compose.yaml".into(), text.into())].into());
        let request = LoadRequest { working_dir: "/p".into(), ..LoadRequest::default() };
        let problems = load_to_check(&request, &files).unwrap_err();
        problems
            .sorted()
            .iter()
            .map(|problem| (problem.position.line, problem.path.to_string()))
            .collect()
    }

    #[test]
    fn all_errors_of_a_file_are_reported_at_once() {
        let text = "\
services:
  web:
    image: Web
    dependson: [db]
    depends_on: [cache]
    restart: allways
    volumes: ['data:/a']
    x-fizz: {cron: {schedule: '0 25 * * *'}}
";
        let expected = [
            (3, "services.web.image"),
            (4, "services.web.dependson"),
            (5, "services.web.depends_on.cache"),
            (6, "services.web.restart"),
            (7, "services.web.volumes"),
            (8, "services.web.x-fizz.cron.schedule"),
        ];
        assert_eq!(error_paths(text), expected.map(|(line, path)| (line, path.to_owned())));
    }

    #[test]
    fn consequences_of_an_error_are_not_reported() {
        let text = "\
include: [gone.yaml]
services:
  web: {image: web, depends_on: [db]}
  api: {command: run, volumes: ['data:/a'], restart: allways}
";
        let expected = [(1, "include[0]"), (4, "services.api.restart")];
        assert_eq!(error_paths(text), expected.map(|(line, path)| (line, path.to_owned())));
        let text = "\
services:
  web: {extends: gone, depends_on: [cache], restart: allways}
  api: {extends: web, command: run}
";
        let expected =
            ["services.web.extends", "services.web.depends_on.cache", "services.web.restart"];
        assert_eq!(error_paths(text), expected.map(|text| (2, text.to_owned())));
        let text =
            "services: {web: {image: web, ports: ['80:http'], healthcheck: {interval: x}}}\n";
        let paths = ["services.web.ports[0]", "services.web.healthcheck.interval"];
        assert_eq!(error_paths(text), paths.map(|path| (1, path.to_owned())));
    }
}
