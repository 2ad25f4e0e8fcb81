//! The part of `fizz explain` about the past: why containers ended.

use fizz_model::WallTime;
use fizz_wire::ContainerExit;

use crate::output::format::{ago, one_line, rfc3339};

/// How many of a container's last health checks and log lines are shown.
const CHECKS_SHOWN: usize = 3;
const LINES_SHOWN: usize = 10;

/// The last `count` exits, newest first.
pub(crate) fn exits_text(exits: &[ContainerExit], count: usize, now: WallTime) -> String {
    let mut sections: Vec<String> =
        exits.iter().take(count).map(|exit| exit_text(exit, now)).collect();
    if count < exits.len() {
        sections.push(
            "Earlier containers ended, too; show them with `--last`, `--since` or `--until`."
                .to_owned(),
        );
    }
    sections.join("\n\n")
}

fn exit_text(exit: &ContainerExit, now: WallTime) -> String {
    let time =
        format!("{} ({})", ago(now, exit.at_ms).to_lowercase(), rfc3339(exit.at_ms / 1000, ""));
    let mut lines = vec![format!("{} on {} ended {time}", exit.name, exit.node)];
    let mut add = |label: &str, texts: Vec<String>| {
        for (index, text) in texts.iter().enumerate() {
            lines.push(format!("  {:9} {text}", if index == 0 { label } else { "" }));
        }
    };
    let code = exit.exit_code.map(|code| format!("status {code}"));
    let end = match (&exit.reason, code) {
        (Some(reason), Some(code)) if !reason.ends_with(&code) => {
            Some(format!("{reason} ({code})"))
        }
        (reason, code) => reason.clone().or(code),
    };
    add("exit:", Vec::from_iter(end));
    // Runtimes do not notice every kill by the kernel.
    if exit.exit_code == Some(137) && !exit.out_of_memory && exit.replaced_because.is_none() {
        add(
            "",
            vec![
                "137 stands for SIGKILL; if no user sent it, the kernel did for lack of memory"
                    .to_owned(),
            ],
        );
    }
    add("removed:", Vec::from_iter(exit.replaced_because.clone()));
    let checks =
        exit.health.iter().skip(exit.health.len().saturating_sub(CHECKS_SHOWN)).map(|check| {
            let result = if check.passed { "passed" } else { "failed" };
            format!("{} {result} {}", rfc3339(check.at_ms / 1000, ""), check.output)
        });
    add("health:", checks.collect());
    add("log:", exit.logs[exit.logs.len().saturating_sub(LINES_SHOWN)..].to_vec());
    lines.iter().map(|line| one_line(line)).collect::<Vec<_>>().join("\n")
}
