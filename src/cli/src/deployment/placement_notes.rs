//! Notes about services that can run on only one node, because of their data or their image, or that must not run twice.
//!
//! The notes are printed with a plan, which lists these services as `tied` to their node. A tied service has the
//! `paths` of its data there, or no paths if its image is the reason.

use std::{collections::BTreeMap, path::Path};

use fizz_wire::{Plan, TiedService};

/// The most names in one note.
const NAMES_MAX: usize = 4;

/// The notes about a plan: one line for each node and reason.
#[must_use]
pub(crate) fn lines(plan: &Plan) -> Vec<String> {
    let mut lines = lines_with_paths(plan, |path| Path::new(path).exists());
    lines.extend(runs_once_note(plan));
    lines
}

/// The note about the services that wait rather than run on two nodes.
fn runs_once_note(plan: &Plan) -> Option<String> {
    let run = match plan.runs_once.len() {
        0 => return None,
        1 => "runs",
        _ => "run",
    };
    let names = name_list(plan.runs_once.iter().map(String::as_str));
    Some(format!(
        "  {names} never {run} twice, even if a node fails; `x-fizz.partition: available` allows that"
    ))
}

/// The notes about a plan, where `exists_here` tells whether a path exists on this machine.
fn lines_with_paths(plan: &Plan, exists_here: impl Fn(&str) -> bool) -> Vec<String> {
    let conflicts = plan.tied.iter().filter(|service| !service.paths.is_empty()).filter_map(|bound_by_data| {
        let mut same_service = plan.tied.iter().filter(|service| service.service == bound_by_data.service);
        let bound_by_image = same_service.find(|service| service.paths.is_empty() && service.node != bound_by_data.node)?;
        let service = &bound_by_data.service;
        let data_node = &bound_by_data.node;
        let image_node = &bound_by_image.node;
        Some(format!(
            "  {service} can't be recreated: its data is on {data_node}, but its image is built on {image_node}; build \
             and deploy it on {data_node}"
        ))
    });
    let mut groups: BTreeMap<Tie<'_>, Vec<&TiedService>> = BTreeMap::new();
    for service in &plan.tied {
        let has_no_data_yet =
            service.new && !(service.here && service.paths.iter().any(|path| exists_here(path)));
        let tie = Tie { node: &service.node, by_image: service.paths.is_empty(), has_no_data_yet };
        groups.entry(tie).or_default().push(service);
    }
    let notes = groups.into_iter().map(|(tie, services)| {
        let Tie { node, by_image, has_no_data_yet } = tie;
        let names = name_list(services.iter().map(|service| service.service.as_str()));
        let (run, their) = if services.len() == 1 { ("runs", "its") } else { ("run", "their") };
        if by_image {
            return format!(
                "  {names} {run} only on {node} and other nodes that have the image: `fizz image push` copies it to all \
                 nodes"
            );
        }
        let mut paths: Vec<&str> =
            services.iter().flat_map(|service| &service.paths).map(String::as_str).collect();
        paths.sort_unstable();
        paths.dedup();
        let verb = if has_no_data_yet { "will be" } else { "is" };
        let has_unused_data = services.iter().any(|service| !service.here) && paths.iter().any(|path| exists_here(path));
        let unused = if has_unused_data { "; the files on this machine are not used" } else { "" };
        let paths = name_list(paths.into_iter());
        format!("  {names} {run} only on {node}, where {their} data {verb}: {paths}{unused}")
    });
    conflicts.chain(notes).collect()
}

/// How a service is tied to a node. Services with the same tie share a note.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Tie<'a> {
    node: &'a str,
    by_image: bool,
    has_no_data_yet: bool,
}

/// Names as text, like `a, b and c`, or `a, b, c, d and 5 more`.
fn name_list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.collect();
    match &names[..] {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] if names.len() <= NAMES_MAX => {
            format!("{} and {last}", first.join(", "))
        }
        _ => format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tied(service: &str, node: &str, paths: &[&str], new: bool) -> TiedService {
        let paths = paths.iter().map(|path| (*path).to_owned()).collect();
        TiedService { service: service.into(), node: node.into(), here: node == "a", paths, new }
    }

    /// The notes about services, where `local_paths` has the paths that exist on this machine.
    fn notes(tied: Vec<TiedService>, local_paths: &[&str]) -> Vec<String> {
        lines_with_paths(&Plan { tied, ..Plan::default() }, |path| local_paths.contains(&path))
    }

    #[test]
    fn data_of_several_services_on_one_node_has_one_line() {
        let services = ["db", "mail", "web"].map(|text| tied(text, "a", &["/srv/data"], true));
        assert_eq!(
            notes(services.into(), &["/srv/data"]),
            ["  db, mail and web run only on a, where their data is: /srv/data"]
        );
        let new_data = notes(vec![tied("db", "a", &["/srv/data"], true)], &[]);
        assert_eq!(new_data, ["  db runs only on a, where its data will be: /srv/data"]);
        let paths = ["/1", "/2", "/3", "/4", "/5", "/6"];
        let unused_data = notes(vec![tied("db", "b", &paths, false)], &["/1"]);
        assert_eq!(
            unused_data,
            [
                "  db runs only on b, where its data is: /1, /2, /3, /4 and 2 more; the files on this machine are not \
              used"
            ]
        );
    }

    #[test]
    fn services_that_run_once_share_a_line() {
        let plan = Plan { runs_once: vec!["migrate".into(), "worker".into()], ..Plan::default() };
        let expected = "  migrate and worker never run twice, even if a node fails; `x-fizz.partition: available` allows that";
        assert_eq!(lines(&plan), [expected]);
    }

    #[test]
    fn a_service_whose_image_and_data_are_on_different_nodes_comes_first() {
        let lines =
            notes(vec![tied("app", "b", &["/srv"], false), tied("app", "a", &[], false)], &[]);
        assert_eq!(
            lines[0],
            "  app can't be recreated: its data is on b, but its image is built on a; build and deploy it on b"
        );
        assert_eq!(lines.len(), 3);
    }
}
