//! `fizz stats --since`: the past resource usage, as small charts.

use fizz_client::Period;
use fizz_model::Millis;
use fizz_wire::{Usage, UsageHistory, UsageSeries};

use super::period::warn_once;
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        BOLD,
        format::{binary_bytes, decimal_bytes, rfc3339},
        rows::RowFormat,
        styled,
    },
};

/// The number of steps in a chart. With its label and its figures, a line fits into 100 columns.
const STEPS: u32 = 48;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// A line of a chart: its label, its value, and how to print that.
struct Metric(&'static str, fn(&Usage) -> u64, fn(u64) -> String);

/// The first two are always shown, and the others unless they are zero throughout.
const METRICS: [Metric; 9] = [
    Metric(
        "CPU",
        |it| it.cpu_hundredths_percent,
        |value| format!("{}.{:02}%", value / 100, value % 100),
    ),
    Metric("Memory", |it| it.memory_bytes, binary_bytes),
    Metric("Disk free", |it| it.disk_free_bytes, binary_bytes),
    Metric("Disk read", |it| it.read_bytes_per_second, per_second),
    Metric("Disk write", |it| it.write_bytes_per_second, per_second),
    Metric("Net in", |it| it.rx_bytes_per_second, per_second),
    Metric("Net out", |it| it.tx_bytes_per_second, per_second),
    Metric("Requests", |it| it.requests_per_hour, rate),
    Metric("5xx", |it| it.errors_per_hour, rate),
];

fn per_second(bytes: u64) -> String {
    format!("{}/s", decimal_bytes(bytes))
}

fn rate(per_hour: u64) -> String {
    match per_hour {
        ..600 => format!("{per_hour}/h"),
        600..36_000 => format!("{}/min", per_hour / 60),
        36_000.. => format!("{}/s", per_hour / 3600),
    }
}

/// Prints the usage of the nodes, or of the services of the current project.
pub(crate) async fn charts(
    invocation: &Invocation,
    nodes: bool,
    name: Option<&str>,
    period: Period,
    format: &RowFormat,
) -> Result<(), CliError> {
    let client = &invocation.client;
    let (response, subject) = if nodes {
        let subject = name.map_or_else(|| "any node".to_owned(), |name| format!("node {name}"));
        (client.node_usage(STEPS, period).await, subject)
    } else {
        let project = invocation.project_name()?;
        let subject = name.map_or_else(
            || format!("project {project}"),
            |name| format!("service {project}/{name}"),
        );
        (client.service_usage(&project, name, STEPS, period).await, subject)
    };
    let (mut history, warnings) = response?;
    warn_once(&invocation.output, warnings, &mut vec![]);
    history.series.retain(|series| !nodes || name.is_none_or(|name| name == series.name));
    match format {
        RowFormat::Json => invocation.output.json(&history),
        RowFormat::Template(_) => {
            Err(CliError::Usage("past usage has the formats `table` and `json` only".to_owned()))
        }
        RowFormat::Table if history.series.is_empty() => Err(CliError::Failed(format!(
            "no usage of {subject} was recorded in this period; nodes measure running containers every 10 seconds"
        ))),
        RowFormat::Table => {
            invocation.output.line(&charts_text(&history, invocation.output.colour))
        }
    }
}

fn charts_text(history: &UsageHistory, colour: bool) -> String {
    let [since, until] = [history.since_ms, history.until_ms].map(|ms| rfc3339(ms / 1000, ""));
    let heading =
        format!("{since} to {until}; each bar is the mean of {}", Millis(history.step_ms));
    let charts = history.series.iter().map(|series| {
        let shown = METRICS.iter().enumerate().filter(|(index, metric)| {
            *index < 2 || series.points.iter().any(|point| metric.1(&point.peak) > 0)
        });
        let lines: Vec<String> = shown.map(|(_, metric)| line(history, series, metric)).collect();
        format!("{}\n{}", styled(colour, BOLD, &series.name), lines.join("\n"))
    });
    [heading].into_iter().chain(charts).collect::<Vec<_>>().join("\n\n")
}

/// The bars begin at zero. A step without measurements is blank.
fn line(
    history: &UsageHistory,
    series: &UsageSeries,
    Metric(label, value, text): &Metric,
) -> String {
    let step_of = |at_ms: u64| at_ms.saturating_sub(history.since_ms) / history.step_ms.max(1);
    let highest = series.points.iter().map(|point| value(&point.mean)).max().unwrap_or(0);
    let bars = (0..=step_of(history.until_ms).min(2 * u64::from(STEPS))).map(|step| {
        let Some(point) = series.points.iter().find(|point| step_of(point.at_ms) == step) else {
            return ' ';
        };
        let level = (u128::from(value(&point.mean)) * 7).div_ceil(u128::from(highest.max(1)));
        usize::try_from(level).ok().and_then(|level| BARS.get(level).copied()).unwrap_or(' ')
    });
    let samples: u128 = series.points.iter().map(|point| u128::from(point.samples)).sum();
    let sum: u128 = series
        .points
        .iter()
        .map(|point| u128::from(value(&point.mean)) * u128::from(point.samples))
        .sum();
    let mean = u64::try_from(sum / samples.max(1)).unwrap_or(u64::MAX);
    let peak = series.points.iter().map(|point| value(&point.peak)).max().unwrap_or(0);
    format!("  {label:10} {}  mean {:9} peak {}", String::from_iter(bars), text(mean), text(peak))
}

#[cfg(test)]
mod tests {
    use fizz_wire::UsagePoint;

    use super::*;

    #[test]
    fn a_chart_has_gaps_where_nothing_was_measured() {
        let usage = |cpu| Usage { cpu_hundredths_percent: cpu, ..Usage::default() };
        let points = [(0, 0), (10_000, 100), (30_000, 700)]
            .map(|(at_ms, cpu)| UsagePoint {
                at_ms,
                samples: 1,
                mean: usage(cpu),
                peak: usage(2 * cpu),
            })
            .into();
        let series = vec![UsageSeries { node: None, name: "shop/web".into(), points }];
        let text = charts_text(
            &UsageHistory { since_ms: 0, until_ms: 35_000, step_ms: 10_000, series },
            false,
        );
        let chart = "shop/web\n  CPU        ▁▂ █  mean 2.66%     peak 14.00%\n  Memory     ▁▁ ▁  mean 0B        peak 0B";
        assert!(text.ends_with(chart), "{text}");
    }
}
