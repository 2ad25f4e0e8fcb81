//! Resource usage: recording samples, and the series that queries make of them and of their rollups.

use std::collections::BTreeMap;

use fizz_model::{Millis, NodeId, WallTime};
use fizz_wire::{Usage, UsagePoint, UsageSeries};
use rusqlite::{Connection, params};

use crate::{
    Error, History, Selection,
    database::integer,
    entries::{self, Entry, EntryKind},
    samples::{ROLLUP_MS, SAMPLES_KEPT_MS, Totals, encode, usage, values, zip},
};

/// The time between two samples.
pub const SAMPLE_INTERVAL: Millis = Millis::from_secs(10);

/// One measurement of a node and of its part of each service.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The node's name.
    pub node_name: String,
    /// The usage of the whole node.
    pub node: Usage,
    /// The usage of the services, by `PROJECT/SERVICE`.
    pub services: BTreeMap<String, Usage>,
}

/// Whose usage a query returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UsageSubject {
    /// That of nodes.
    Nodes,
    /// That of the selected services.
    Services,
}

/// The steps of a series. They begin at multiples of their length, so all nodes have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    /// The beginning of the first step.
    pub since: WallTime,
    /// The length of each.
    pub length: Millis,
}

impl Steps {
    /// About `count` steps for a period, none shorter than the measurements of that time.
    #[must_use]
    pub fn new(since: WallTime, until: WallTime, count: u64, now: WallTime) -> Self {
        let is_rolled_up = since.0.saturating_add(SAMPLES_KEPT_MS + ROLLUP_MS) < now.0;
        let unit = if is_rolled_up { ROLLUP_MS } else { SAMPLE_INTERVAL.0 };
        let length = (until.0.saturating_sub(since.0) / count.max(1))
            .div_ceil(unit)
            .max(1)
            .saturating_mul(unit);
        Self { since: WallTime(since.0 / length * length), length: Millis(length) }
    }
}

impl History {
    /// Records a sample.
    pub fn record_sample(&self, at: WallTime, sample: &Sample) {
        let services = sample.services.iter().map(|(name, usage)| (name.as_str(), values(*usage)));
        let series = [("", values(sample.node))].into_iter().chain(services);
        // Integers and text can always be serialized.
        let Ok(data) = encode(&sample.node_name, 1, series) else { return };
        self.enqueue(Entry { kind: EntryKind::Sample, at, project: None, service: None, data });
    }

    /// A series for each node, or for each service on each node, of which this node has measurements.
    pub async fn usage(
        &self,
        subject: UsageSubject,
        selection: Selection,
        step: Millis,
    ) -> Result<Vec<UsageSeries>, Error> {
        self.read(move |connection| read_series(connection, subject, &selection, step.0.max(1)))
            .await
    }
}

fn read_series(
    connection: &Connection,
    subject: UsageSubject,
    selection: &Selection,
    step_ms: u64,
) -> Result<Vec<UsageSeries>, Error> {
    let mut steps: BTreeMap<(NodeId, u64), Totals> = BTreeMap::new();
    let query = "SELECT origin, at_ms, data FROM entries WHERE kind IN (?1, ?2) AND at_ms BETWEEN ?3 AND ?4";
    let mut statement = connection.prepare(query)?;
    let since = integer(selection.since.0);
    let until = integer(selection.until.0);
    let mut rows =
        statement.query(params![EntryKind::Sample as u8, EntryKind::Rollup as u8, since, until])?;
    while let Some(row) = rows.next()? {
        let step = row.get::<_, i64>(1)?.unsigned_abs() / step_ms * step_ms;
        steps
            .entry((entries::origin(row, 0), step))
            .or_default()
            .add(entries::blob(row, 2), |name| is_selected(name, subject, selection));
    }
    let mut all: BTreeMap<(NodeId, String), UsageSeries> = BTreeMap::new();
    for ((node, at_ms), Totals { node_name, samples, series }) in steps {
        for (name, (sums, peaks)) in series {
            // A service that was on the node for a part of the step counts as idle for the rest.
            let mean = usage(sums.map(|sum| sum / u64::from(samples.max(1))));
            let label = if name.is_empty() { node_name.clone() } else { name.clone() };
            let series = all.entry((node, name)).or_insert_with(|| UsageSeries {
                node: Some(node.to_string()),
                ..UsageSeries::default()
            });
            series.name = label;
            series.points.push(UsagePoint { at_ms, samples, mean, peak: usage(peaks) });
        }
    }
    Ok(all.into_values().collect())
}

/// Whether a series is asked for. Only those of services have a `/` in their names.
fn is_selected(name: &str, subject: UsageSubject, selection: &Selection) -> bool {
    match (subject, name.split_once('/')) {
        (UsageSubject::Nodes, None) => true,
        (UsageSubject::Services, Some((project, service))) => {
            selection.includes(Some(project), Some(service))
        }
        (UsageSubject::Nodes, Some(_)) | (UsageSubject::Services, None) => false,
    }
}

/// Merges the results of [`History::usage`] from several nodes. Of several copies of a step, the most complete one counts.
/// The parts of a service are added up.
#[must_use]
pub fn merge_usage(subject: UsageSubject, series: Vec<UsageSeries>) -> Vec<UsageSeries> {
    let mut distinct: BTreeMap<(String, Option<String>), BTreeMap<u64, UsagePoint>> =
        BTreeMap::new();
    for UsageSeries { node, name, points } in series {
        let steps = distinct.entry((name, node)).or_default();
        for point in points {
            let best = steps.entry(point.at_ms).or_insert(point);
            if best.samples < point.samples {
                *best = point;
            }
        }
    }
    let mut merged: BTreeMap<(String, Option<String>), BTreeMap<u64, UsagePoint>> = BTreeMap::new();
    for ((name, node), points) in distinct {
        let node = if subject == UsageSubject::Nodes { node } else { None };
        let steps = merged.entry((name, node)).or_default();
        for (at_ms, point) in points {
            let total = steps.entry(at_ms).or_insert(UsagePoint { at_ms, ..UsagePoint::default() });
            let add = |a, b| usage(zip(values(a), values(b), u64::saturating_add));
            total.mean = add(total.mean, point.mean);
            total.peak = add(total.peak, point.peak);
            total.samples = total.samples.max(point.samples);
        }
    }
    let series = merged.into_iter().map(|((name, node), points)| UsageSeries {
        node,
        name,
        points: points.into_values().collect(),
    });
    series.collect()
}
