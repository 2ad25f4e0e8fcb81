//! The resource usage of containers, calculated as `docker stats` does, for both versions of control groups.

use std::{sync::Arc, time::Duration};

use containerd_client::services::v1::MetricsRequest;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use prost::Message;

use super::{
    cgroup_metrics::{CgroupV1Metrics, CgroupV2Metrics},
    connect::Connection,
    errors::{CallError, error_context},
    metadata,
};
use crate::{ContainerStats, RuntimeError, RuntimeId, memory_bytes};

/// The time between two readings.
const INTERVAL: Duration = Duration::from_secs(1);

/// One reading of a container's counters.
#[derive(Clone, Copy, Debug, Default)]
struct Reading {
    cpu_ns: u64,
    at_ns: u64,
    memory_bytes: u64,
    inactive_file_bytes: u64,
    memory_limit_bytes: u64,
    block_read_bytes: u64,
    block_write_bytes: u64,
    pids: u64,
    oom_kills: u64,
}

async fn read_counters(connection: &Connection, id: &str) -> Result<Option<Reading>, CallError> {
    let response = connection.call(MetricsRequest { filters: vec![format!("id=={id}")] }).await?;
    let Some(data) =
        response.metrics.into_iter().find(|metric| metric.id == id).and_then(|metric| metric.data)
    else {
        return Ok(None);
    };
    let invalid = |error| CallError::Other(format!("can't parse its metrics: {error}"));
    let mut reading = if data.type_url.contains("cgroups.v2") {
        reading_v2(&CgroupV2Metrics::decode(&*data.value).map_err(invalid)?)
    } else {
        reading_v1(&CgroupV1Metrics::decode(&*data.value).map_err(invalid)?)
    };
    reading.at_ns = u64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(0);
    Ok(Some(reading))
}

fn reading_v1(metrics: &CgroupV1Metrics) -> Reading {
    let memory = metrics.memory.unwrap_or_default();
    let usage = memory.usage.unwrap_or_default();
    let entries = metrics.blkio.iter().flat_map(|blkio| &blkio.bytes);
    let block_bytes = |direction: &str| {
        entries
            .clone()
            .filter(|entry| entry.op.eq_ignore_ascii_case(direction))
            .map(|entry| entry.value)
            .sum()
    };
    Reading {
        cpu_ns: metrics.cpu.unwrap_or_default().usage.unwrap_or_default().total,
        at_ns: 0,
        memory_bytes: usage.usage,
        inactive_file_bytes: memory.total_inactive_file,
        memory_limit_bytes: usage.limit,
        block_read_bytes: block_bytes("read"),
        block_write_bytes: block_bytes("write"),
        pids: metrics.pids.unwrap_or_default().current,
        oom_kills: metrics.memory_oom_control.unwrap_or_default().oom_kill,
    }
}

fn reading_v2(metrics: &CgroupV2Metrics) -> Reading {
    let memory = metrics.memory.unwrap_or_default();
    let devices = metrics.io.iter().flat_map(|io| &io.usage);
    Reading {
        cpu_ns: metrics.cpu.unwrap_or_default().usage_usec.saturating_mul(1000),
        at_ns: 0,
        memory_bytes: memory.usage,
        inactive_file_bytes: memory.inactive_file,
        memory_limit_bytes: memory.usage_limit,
        block_read_bytes: devices.clone().map(|entry| entry.rbytes).sum(),
        block_write_bytes: devices.map(|entry| entry.wbytes).sum(),
        pids: metrics.pids.unwrap_or_default().current,
        oom_kills: metrics.memory_events.unwrap_or_default().oom_kill,
    }
}

/// Whether the kernel has killed a process of a container because the container was out of memory. This is read from
/// its control group, which exists until the container's ended process is deleted in containerd.
pub(super) async fn was_oom_killed(connection: &Connection, id: &str) -> bool {
    let reading = read_counters(connection, id).await;
    reading.ok().flatten().is_some_and(|reading| reading.oom_kills > 0)
}

pub(super) fn stats(
    connection: Arc<Connection>,
    id: RuntimeId,
) -> BoxStream<'static, Result<ContainerStats, RuntimeError>> {
    let state = (connection, id, None::<Reading>, false);
    stream::unfold(state, async |(connection, id, previous, has_failed)| {
        if has_failed {
            return None;
        }
        match next(&connection, &id, previous).await {
            Ok(Some((stats, reading))) => Some((Ok(stats), (connection, id, Some(reading), false))),
            Ok(None) => None,
            Err(error) => Some((Err(error), (connection, id, previous, true))),
        }
    })
    .boxed()
}

/// Reads the counters again, and calculates the usage since the previous reading. `None` if the container no longer
/// runs.
async fn next(
    connection: &Connection,
    id: &RuntimeId,
    previous: Option<Reading>,
) -> Result<Option<(ContainerStats, Reading)>, RuntimeError> {
    let context = error_context("measure", "container", &*id.0);
    let previous = match previous {
        Some(previous) => previous,
        None => {
            metadata::must_find(connection, &id.0, "measure").await?;
            let first = read_counters(connection, &id.0).await;
            let first = first.map_err(|error| connection.error(error, &context))?;
            let Some(first) = first else { return Ok(None) };
            first
        }
    };
    tokio::time::sleep(INTERVAL).await;
    let current = read_counters(connection, &id.0)
        .await
        .map_err(|error| connection.error(error, &context))?;
    let Some(current) = current else { return Ok(None) };
    let Some(pid) = metadata::pid(connection, &id.0).await? else { return Ok(None) };
    let (rx, tx) = crate::traffic::of_process(pid);
    let cpu_ns = current.cpu_ns.saturating_sub(previous.cpu_ns);
    let elapsed_ns = current.at_ns.saturating_sub(previous.at_ns).max(1);
    let share = u128::from(cpu_ns) * 10_000 / u128::from(elapsed_ns);
    let stats = ContainerStats {
        cpu_hundredths_percent: u64::try_from(share).unwrap_or(0),
        memory_bytes: current.memory_bytes.saturating_sub(current.inactive_file_bytes),
        memory_limit_bytes: current.memory_limit_bytes.min(memory_bytes().unwrap_or(0)),
        network_rx_bytes: rx,
        network_tx_bytes: tx,
        block_read_bytes: current.block_read_bytes,
        block_write_bytes: current.block_write_bytes,
        pids: current.pids,
    };
    Ok(Some((stats, current)))
}
