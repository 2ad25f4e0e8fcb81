//! Limits the metrics to some projects.

/// Removes the samples of projects that are not visible. The label `project` names a sample's project, or `service`
/// names one or more services as `PROJECT/SERVICE`, separated by commas.
pub(crate) fn filter_by_project(text: &str, is_visible: impl Fn(&str) -> bool) -> String {
    text.split_inclusive('\n').filter(|line| is_kept(line, &is_visible)).collect()
}

fn is_kept(line: &str, is_visible: &impl Fn(&str) -> bool) -> bool {
    if line.starts_with('#') {
        return true;
    }
    match (label(line, "project"), label(line, "service")) {
        (Some(project), _) => is_visible(project),
        (None, Some(services)) => services
            .split(',')
            .all(|service| service.split_once('/').is_some_and(|(project, _)| is_visible(project))),
        (None, None) => true,
    }
}

/// The value of a label. Names of projects and services need no escapes.
fn label<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let labels = line.split_once('{')?.1;
    let mut values = labels.match_indices(name).filter_map(|(start, _)| {
        let is_whole_name = start == 0 || labels.get(..start)?.ends_with(',');
        let value = labels.get(start + name.len()..)?.strip_prefix("=\"")?;
        is_whole_name.then(|| value.split('"').next()).flatten()
    });
    values.next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_of_other_projects_are_removed() {
        let text = "\
# HELP fizz_service_ready Whether all replicas are ready
fizz_service_ready{project=\"shop\",service=\"web\"} 1
fizz_service_ready{project=\"blog\",service=\"web\"} 1
fizz_ingress_backends{port=\"80\",protocol=\"tcp\",service=\"shop/web\"} 2
fizz_ingress_backends{port=\"81\",protocol=\"tcp\",service=\"shop/web,blog/web\"} 2
fizz_nodes 3
# EOF
";
        let filtered = filter_by_project(text, |project| project == "shop");
        let removed: Vec<&str> = text.lines().filter(|line| !filtered.contains(line)).collect();
        assert!(
            removed.len() == 2 && removed.iter().all(|line| line.contains("blog")),
            "{filtered}"
        );
        assert!(filtered.ends_with("# EOF\n"));
    }
}
