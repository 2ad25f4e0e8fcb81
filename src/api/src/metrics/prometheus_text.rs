//! Converts OpenMetrics to Prometheus' text format, for clients that do not accept OpenMetrics. One of them is the node
//! exporter's textfile collector, which refuses a whole file that has a single unknown type.

use std::collections::BTreeMap;

/// Converts a text from OpenMetrics. The samples are the same in both formats, and the metadata lines differ.
pub(super) fn from_openmetrics(text: &str) -> String {
    let types: BTreeMap<&str, &str> =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect();
    let mut output = String::with_capacity(text.len());
    for line in text.lines() {
        let metadata = line.strip_prefix("# ").and_then(|rest| {
            let (keyword, rest) = rest.split_once(' ')?;
            let (name, value) = rest.split_once(' ')?;
            Some((keyword, name, value))
        });
        match metadata {
            Some((keyword @ ("HELP" | "TYPE"), name, value)) => {
                let (suffix, prometheus_type) =
                    prometheus_type(types.get(name).copied().unwrap_or("unknown"));
                let value = if keyword == "TYPE" { prometheus_type } else { value };
                output.push_str(&format!("# {keyword} {name}{suffix} {value}\n"));
            }
            // Only OpenMetrics has units and a line for the end of the text.
            Some(_) => {}
            None if line.starts_with('#') => {}
            None => {
                output.push_str(line);
                output.push('\n');
            }
        }
    }
    output
}

/// The suffix that Prometheus' format adds to the name of a metric of this OpenMetrics type, as on its samples; and the
/// corresponding type.
fn prometheus_type(openmetrics_type: &str) -> (&'static str, &'static str) {
    match openmetrics_type {
        "counter" => ("_total", "counter"),
        "info" => ("_info", "gauge"),
        "gauge" | "stateset" => ("", "gauge"),
        "histogram" => ("", "histogram"),
        "summary" => ("", "summary"),
        _ => ("", "untyped"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_types_that_prometheus_knows_are_left() {
        let openmetrics = "# HELP fizz_build What runs.\n# TYPE fizz_build info\nfizz_build_info{version=\"1\"} 1\n\
                    # HELP fizz_commits Groups.\n# TYPE fizz_commits counter\nfizz_commits_total 3\n\
                    # HELP fizz_commit_seconds How long.\n# TYPE fizz_commit_seconds histogram\n\
                    # UNIT fizz_commit_seconds seconds\nfizz_commit_seconds_count 3\n# EOF\n";
        let prometheus = "# HELP fizz_build_info What runs.\n# TYPE fizz_build_info gauge\n\
                       fizz_build_info{version=\"1\"} 1\n\
                       # HELP fizz_commits_total Groups.\n# TYPE fizz_commits_total counter\nfizz_commits_total 3\n\
                       # HELP fizz_commit_seconds How long.\n# TYPE fizz_commit_seconds histogram\n\
                       fizz_commit_seconds_count 3\n";
        assert_eq!(from_openmetrics(openmetrics), prometheus);
    }
}
