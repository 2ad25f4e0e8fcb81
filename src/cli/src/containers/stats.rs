//! `fizz stats`: the resource usage of containers.

use std::io::IsTerminal;

use clap::Args;
use fizz_wire::Stats;
use serde::Serialize;
use serde_json::Value;

use super::{self as containers, container_row::short_id};
use crate::{
    error::{CliError, end_by_signal},
    invocation::Invocation,
    monitoring::{charts::charts, period::parse_period},
    output::{
        CLEAR_SCREEN,
        format::{binary_bytes, decimal_bytes},
        rows::{self, Field, RowFormat, Rows},
    },
    signals::ShutdownSignals,
};

/// A container, and its resource usage if it was measured. As JSON, it is only the measurement.
#[derive(Serialize)]
struct StatsRow {
    #[serde(skip)]
    name: String,
    #[serde(flatten)]
    stats: Option<Stats>,
    #[serde(skip)]
    no_trunc: bool,
}

/// The fields of a container's resource usage that a Go template in `--format` can use.
const FIELDS: [Field<StatsRow>; 9] = [
    Field("ID", "CONTAINER ID", |row| row.measured(|stats| id(stats, row.no_trunc).to_owned())),
    Field("Name", "NAME", |row| row.name.clone().into()),
    Field("CPUPerc", "CPU %", |row| row.measured(|stats| percent(stats.cpu_hundredths_percent))),
    Field("MemUsage", "MEM USAGE / LIMIT", |row| match &row.stats {
        Some(stats) => pair(binary_bytes, stats.memory_bytes, stats.memory_limit_bytes).into(),
        None => "-- / --".into(),
    }),
    Field("MemPerc", "MEM %", |row| {
        row.measured(|stats| percent(memory_hundredths_percent(stats)))
    }),
    Field("NetIO", "NET I/O", |row| {
        row.measured(|stats| pair(decimal_bytes, stats.network_rx_bytes, stats.network_tx_bytes))
    }),
    Field("BlockIO", "BLOCK I/O", |row| {
        row.measured(|stats| pair(decimal_bytes, stats.block_read_bytes, stats.block_write_bytes))
    }),
    Field("PIDs", "PIDS", |row| row.measured(|stats| stats.pids.to_string())),
    Field("Container", "CONTAINER", |row| row.measured(|stats| id(stats, row.no_trunc).to_owned())),
];

impl StatsRow {
    /// A text made from the measurement, or `--` if there is none.
    fn measured(&self, text: impl Fn(&Stats) -> String) -> Value {
        self.stats.as_ref().map_or_else(|| "--".to_owned(), text).into()
    }
}

/// `fizz stats`.
#[derive(Args, Debug)]
pub(crate) struct StatsArgs {
    /// The service, or with --nodes the node; all by default
    pub(crate) service: Option<String>,
    /// Show all containers (default shows just running)
    #[arg(short, long)]
    pub(crate) all: bool,
    /// Disable streaming stats and only pull the first result
    #[arg(long)]
    pub(crate) no_stream: bool,
    /// Do not truncate output
    #[arg(long)]
    pub(crate) no_trunc: bool,
    /// Draw charts of the usage since a timestamp (2026-01-02T13:23:37Z) or a relative time (7d)
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Draw charts of the usage before a timestamp or a relative time
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// Draw charts of whole nodes [default period: the last hour]
    #[arg(long)]
    pub(crate) nodes: bool,
    #[command(flatten)]
    pub(crate) rows: Rows,
}

/// `fizz stats`: on a terminal the table stays in place; elsewhere each line is printed as it comes.
pub(crate) async fn stats(invocation: &Invocation, args: StatsArgs) -> Result<(), CliError> {
    if args.nodes || args.since.is_some() || args.until.is_some() {
        let period = parse_period(args.since.as_deref(), args.until.as_deref())?;
        return charts(invocation, args.nodes, args.service.as_deref(), period, &args.rows.format)
            .await;
    }
    let project = invocation.project_name()?;
    let services: Vec<String> = args.service.iter().cloned().collect();
    let containers = containers::find_or_empty(invocation, &project, &services, args.all).await?;
    let no_trunc = args.no_trunc;
    let mut rows: Vec<StatsRow> = Vec::new();
    if args.all {
        for container in containers {
            insert_or_replace(&mut rows, StatsRow { name: container.name, stats: None, no_trunc });
        }
    }
    let mut lines =
        invocation.client.stats(&project, args.service.as_deref(), !args.no_stream).await?;
    let mut signals = ShutdownSignals::new()?;
    let output = &invocation.output;
    let format = &args.rows.format;
    // A table is shown as a whole; anything else is a line for each measurement.
    let is_line_by_line = !args.no_stream && !format.is_table();
    let is_live = !args.no_stream && format.is_table() && std::io::stdout().is_terminal();
    loop {
        let message = tokio::select! {
            message = lines.next() => message?,
            status = signals.next() => return end_by_signal(status),
        };
        let Some(stats) = message else { break };
        if let Some(warning) = &stats.warning {
            output.warn(warning);
            continue;
        }
        let row = StatsRow { name: stats.name.clone(), stats: Some(stats), no_trunc };
        if is_line_by_line {
            format.print_line(output, &FIELDS, row)?;
            continue;
        }
        insert_or_replace(&mut rows, row);
        if is_live {
            output.bytes(CLEAR_SCREEN.as_bytes())?;
            format.print(output, &FIELDS, &rows, stats_table)?;
        }
    }
    if is_line_by_line || is_live {
        return Ok(());
    }
    if let RowFormat::Json = format {
        rows.retain(|row| row.stats.is_some());
    }
    format.print(output, &FIELDS, &rows, stats_table)
}

/// Replaces the row of the same name, or inserts the row. The rows are sorted by name.
fn insert_or_replace(rows: &mut Vec<StatsRow>, row: StatsRow) {
    match rows.binary_search_by(|other| other.name.cmp(&row.name)) {
        Ok(index) => rows[index] = row,
        Err(index) => rows.insert(index, row),
    }
}

fn stats_table(rows: &[StatsRow]) -> String {
    let names = ["ID", "Name", "CPUPerc", "MemUsage", "MemPerc", "NetIO", "BlockIO", "PIDs"];
    rows::columns(&FIELDS, &names, rows)
}

/// The container runtime's id for the container.
fn id(stats: &Stats, no_trunc: bool) -> &str {
    short_id(stats.runtime_id.as_ref().unwrap_or(&stats.container), no_trunc)
}

/// Two numbers of bytes, like `1MiB / 16MiB`.
fn pair(format_bytes: fn(u64) -> String, first: u64, second: u64) -> String {
    format!("{} / {}", format_bytes(first), format_bytes(second))
}

fn memory_hundredths_percent(stats: &Stats) -> u64 {
    let share = stats.memory_bytes.saturating_mul(10_000).checked_div(stats.memory_limit_bytes);
    share.unwrap_or_default()
}

fn percent(hundredths: u64) -> String {
    format!("{}.{:02}%", hundredths / 100, hundredths % 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_shown_with_its_limit() {
        let stats = Stats {
            container: "0123456789abcdef".into(),
            runtime_id: Some("abcdef0123456789".into()),
            name: "shop-web-1".into(),
            cpu_hundredths_percent: 1234,
            memory_bytes: 1 << 20,
            memory_limit_bytes: 1 << 24,
            network_rx_bytes: 1500,
            network_tx_bytes: 0,
            block_read_bytes: 0,
            block_write_bytes: 4_000_000,
            pids: 3,
            warning: None,
        };
        let mut rows = Vec::new();
        for (name, stats) in [("shop-x-1", None), ("shop-web-1", None), ("shop-web-1", Some(stats))]
        {
            insert_or_replace(&mut rows, StatsRow { name: name.into(), stats, no_trunc: false });
        }
        let expected = "\
CONTAINER ID   NAME         CPU %    MEM USAGE / LIMIT   MEM %   NET I/O       BLOCK I/O   PIDS
abcdef012345   shop-web-1   12.34%   1MiB / 16MiB        6.25%   1.50kB / 0B   0B / 4MB    3
--             shop-x-1     --       -- / --             --      --            --          --";
        assert_eq!(stats_table(&rows), expected);
    }
}
