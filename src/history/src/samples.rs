//! The stored form of samples, and their rollups.

use std::collections::BTreeMap;

use fizz_model::NodeId;
use fizz_wire::Usage;
use rusqlite::{Connection, OptionalExtension, params};
use serde::{Deserialize, Serialize};

use crate::{
    database::{Error, integer},
    entries::{self, EntryKind, EntryWriter, StoredEntry},
};

/// How long samples are kept before they are rolled up.
pub(crate) const SAMPLES_KEPT_MS: u64 = 24 * 3_600_000;

/// The time that a rollup covers.
pub(crate) const ROLLUP_MS: u64 = 5 * 60_000;

/// The fields of [`Usage`], in their order.
pub(crate) type Values = [u64; 9];

/// The stored form of a sample or a rollup. The node's own series has an empty name.
#[derive(Serialize, Deserialize)]
struct Stored<'a> {
    node_name: &'a str,
    samples: u32,
    /// The name of each series, and its bytes: the sums, and in a rollup then the peaks. A query skips the bytes of
    /// other series without decoding them.
    #[serde(borrow)]
    series: Vec<(&'a str, &'a [u8])>,
}

/// The measurements of one node during one step.
#[derive(Default)]
pub(crate) struct Totals {
    pub(crate) node_name: String,
    pub(crate) samples: u32,
    /// The sums and the peaks of each series.
    pub(crate) series: BTreeMap<String, (Values, Values)>,
}

impl Totals {
    /// Adds the selected series of a stored entry. An entry with damaged bytes is left out.
    pub(crate) fn add(&mut self, data: &[u8], is_selected: impl Fn(&str) -> bool) {
        let Ok(stored) = postcard::from_bytes::<Stored<'_>>(data) else { return };
        stored.node_name.clone_into(&mut self.node_name);
        self.samples = self.samples.saturating_add(stored.samples);
        for (name, bytes) in stored.series.into_iter().filter(|(name, _)| is_selected(name)) {
            let Ok((sums, rest)) = postcard::take_from_bytes::<Values>(bytes) else { continue };
            let peaks = postcard::from_bytes::<Values>(rest).unwrap_or(sums);
            match self.series.get_mut(name) {
                Some(total) => {
                    *total =
                        (zip(total.0, sums, u64::saturating_add), zip(total.1, peaks, u64::max))
                }
                None => drop(self.series.insert(name.to_owned(), (sums, peaks))),
            }
        }
    }
}

pub(crate) fn encode<'a>(
    node_name: &str,
    samples: u32,
    series: impl Iterator<Item = (&'a str, impl Serialize)>,
) -> postcard::Result<Vec<u8>> {
    let encoded = series.map(|(name, values)| Ok((name, postcard::to_stdvec(&values)?)));
    let encoded: Vec<_> = encoded.collect::<postcard::Result<_>>()?;
    let series = encoded.iter().map(|(name, bytes)| (*name, bytes.as_slice())).collect();
    postcard::to_stdvec(&Stored { node_name, samples, series })
}

/// Replaces the samples of the oldest five minutes by their rollups, if those ended before a time. Returns whether
/// there were any.
pub(crate) fn roll_up(connection: &Connection, before_ms: u64) -> Result<bool, Error> {
    let oldest = "SELECT min(at_ms) FROM entries WHERE kind = ?1";
    let oldest: Option<i64> =
        connection.query_row(oldest, [EntryKind::Sample as u8], |row| row.get(0))?;
    let start = oldest.map(|at_ms| at_ms.max(0).unsigned_abs() / ROLLUP_MS * ROLLUP_MS);
    let Some(start) = start.filter(|start| start + ROLLUP_MS <= before_ms) else {
        return Ok(false);
    };
    let mut totals: BTreeMap<NodeId, Totals> = BTreeMap::new();
    let mut statement = connection
        .prepare("DELETE FROM entries WHERE kind = ?1 AND at_ms < ?2 RETURNING origin, data")?;
    let mut rows = statement.query(params![EntryKind::Sample as u8, integer(start + ROLLUP_MS)])?;
    while let Some(row) = rows.next()? {
        totals.entry(entries::origin(row, 0)).or_default().add(entries::blob(row, 1), |_| true);
    }
    let at_ms = integer(start);
    let has_rolled_up = !totals.is_empty();
    let mut writer = EntryWriter::new(connection)?;
    for (origin, mut total) in totals {
        // Copies of samples can arrive after others of the same time were rolled up.
        let earlier = "SELECT data FROM entries WHERE kind = ?1 AND origin = ?2 AND sequence = ?3";
        let key = params![EntryKind::Rollup as u8, origin.0.to_be_bytes(), at_ms];
        connection
            .query_row(earlier, key, |row| {
                total.add(entries::blob(row, 0), |_| true);
                Ok(())
            })
            .optional()?;
        let series = total.series.iter().map(|(name, values)| (name.as_str(), values));
        let data = encode(&total.node_name, total.samples, series)?;
        let rollup = StoredEntry { sequence: at_ms, at_ms, project: None, service: None, data };
        writer.insert(EntryKind::Rollup, origin, &rollup)?;
    }
    Ok(has_rolled_up)
}

pub(crate) fn zip(a: Values, b: Values, combine: impl Fn(u64, u64) -> u64) -> Values {
    std::array::from_fn(|index| combine(a[index], b[index]))
}

pub(crate) fn values(usage: Usage) -> Values {
    [
        usage.cpu_hundredths_percent,
        usage.memory_bytes,
        usage.disk_free_bytes,
        usage.read_bytes_per_second,
        usage.write_bytes_per_second,
        usage.rx_bytes_per_second,
        usage.tx_bytes_per_second,
        usage.requests_per_hour,
        usage.errors_per_hour,
    ]
}

pub(crate) fn usage([cpu, memory, disk, read, write, rx, tx, requests, errors]: Values) -> Usage {
    Usage {
        cpu_hundredths_percent: cpu,
        memory_bytes: memory,
        disk_free_bytes: disk,
        read_bytes_per_second: read,
        write_bytes_per_second: write,
        rx_bytes_per_second: rx,
        tx_bytes_per_second: tx,
        requests_per_hour: requests,
        errors_per_hour: errors,
    }
}
