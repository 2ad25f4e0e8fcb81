//! The resource usage of containers, calculated as `docker stats` does.

use std::sync::Arc;

use bollard::{
    models::{ContainerCpuStats, ContainerMemoryStats, ContainerStatsResponse},
    query_parameters::StatsOptions,
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use super::{
    connect::{Connection, Engine},
    containers::inspect,
    errors::{CallError, error_context},
};
use crate::{ContainerStats, RuntimeError, RuntimeId, labels, traffic};

pub(super) fn stats(
    connection: Arc<Connection>,
    id: RuntimeId,
) -> BoxStream<'static, Result<ContainerStats, RuntimeError>> {
    let opened =
        async move {
            let engine = connection.engine().await?;
            let options = StatsOptions { stream: true, one_shot: false };
            let guest = process_in_other_network(&engine, &id.0).await;
            let readings = engine.client.stats(&id.0, Some(options));
            Ok(readings.map(move |reading| match reading {
                Ok(reading) => {
                    let mut stats = container_stats(&reading);
                    if let Some(pid) = guest {
                        (stats.network_rx_bytes, stats.network_tx_bytes) = traffic::of_process(pid);
                    }
                    Ok(stats)
                }
                Err(error) => Err(engine
                    .error(CallError::from(error), error_context("measure", "container", &*id.0))),
            }))
        };
    stream::once(opened)
        .flat_map(|opened: Result<_, RuntimeError>| match opened {
            Ok(readings) => readings.boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        })
        .boxed()
}

/// The main process of a container that may have links which the engine has not created, as in the mesh. The engine counts
/// no traffic there.
async fn process_in_other_network(engine: &Engine, id: &str) -> Option<i64> {
    let container = inspect(engine, id).await.ok()?;
    let mode = container.host_config?.network_mode?;
    let joins_namespace = mode.starts_with("container:") || mode.starts_with("ns:");
    // With the OCI hook, the mesh's link is either the only one, or one beside those of the engine's networks.
    let all_labels = container.config?.labels.unwrap_or_default();
    let may_have_oci_hook = mode == "none" || all_labels.contains_key(labels::MESH_LINK);
    if !joins_namespace && !may_have_oci_hook {
        return None;
    }
    container.state?.pid
}

fn container_stats(reading: &ContainerStatsResponse) -> ContainerStats {
    let memory = reading.memory_stats.clone().unwrap_or_default();
    let networks = reading.networks.iter().flatten();
    let (rx, tx) = networks.fold((0, 0), |(rx, tx), (_, network)| {
        (rx + network.rx_bytes.unwrap_or(0), tx + network.tx_bytes.unwrap_or(0))
    });
    let blocks =
        reading.blkio_stats.as_ref().and_then(|blkio| blkio.io_service_bytes_recursive.as_ref());
    let block_bytes = |direction: &str| {
        let entries = blocks.into_iter().flatten();
        let entries = entries.filter(|entry| {
            entry.op.as_deref().is_some_and(|op| op.eq_ignore_ascii_case(direction))
        });
        entries.filter_map(|entry| entry.value).sum()
    };
    ContainerStats {
        cpu_hundredths_percent: cpu_usage(
            reading.cpu_stats.as_ref(),
            reading.precpu_stats.as_ref(),
        ),
        memory_bytes: memory_usage(&memory),
        memory_limit_bytes: memory.limit.unwrap_or(0),
        network_rx_bytes: rx,
        network_tx_bytes: tx,
        block_read_bytes: block_bytes("read"),
        block_write_bytes: block_bytes("write"),
        pids: reading.pids_stats.as_ref().and_then(|pids| pids.current).unwrap_or(0),
    }
}

/// The container's CPU time since the previous reading, in hundredths of a percent of one core. 0 without a previous
/// reading.
fn cpu_usage(current: Option<&ContainerCpuStats>, previous: Option<&ContainerCpuStats>) -> u64 {
    let (Some(current), Some(previous)) = (current, previous) else { return 0 };
    let total =
        |cpu: &ContainerCpuStats| cpu.cpu_usage.as_ref().and_then(|usage| usage.total_usage);
    let (Some(system_time), Some(previous_system_time)) =
        (current.system_cpu_usage, previous.system_cpu_usage)
    else {
        return 0;
    };
    let container_time = total(current).unwrap_or(0).saturating_sub(total(previous).unwrap_or(0));
    let system_time = system_time.saturating_sub(previous_system_time);
    let listed_cores = current
        .cpu_usage
        .as_ref()
        .and_then(|usage| usage.percpu_usage.as_ref())
        .map_or(1, Vec::len);
    let cores =
        current.online_cpus.filter(|count| *count > 0).map_or(listed_cores as u64, u64::from);
    let share = u128::from(container_time) * u128::from(cores) * 10_000;
    share.checked_div(u128::from(system_time)).and_then(|n| u64::try_from(n).ok()).unwrap_or(0)
}

/// Memory without the inactive page cache: `total_inactive_file` under cgroup v1, `inactive_file` under v2.
fn memory_usage(memory: &ContainerMemoryStats) -> u64 {
    let usage = memory.usage.unwrap_or(0);
    let detail = |name: &str| memory.stats.as_ref().and_then(|stats| stats.get(name)).copied();
    let cache = detail("total_inactive_file").or_else(|| detail("inactive_file")).unwrap_or(0);
    if cache < usage { usage - cache } else { usage }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(text: &str) -> ContainerStatsResponse {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_container_that_fills_one_of_two_cores_has_a_hundred_percent() {
        let stats = container_stats(&reading(
            r#"{"cpu_stats":{"cpu_usage":{"total_usage":1500},"system_cpu_usage":5000,"online_cpus":2},
                "precpu_stats":{"cpu_usage":{"total_usage":500},"system_cpu_usage":3000},
                "networks":{"eth0":{"rx_bytes":1,"tx_bytes":2},"eth1":{"rx_bytes":3,"tx_bytes":4}},
                "blkio_stats":{"io_service_bytes_recursive":[{"op":"Read","value":7},{"op":"write","value":8},{"op":"read","value":1}]},
                "pids_stats":{"current":3}}"#,
        ));
        assert_eq!(stats.cpu_hundredths_percent, 10_000);
        assert_eq!((stats.network_rx_bytes, stats.network_tx_bytes), (4, 6));
        assert_eq!((stats.block_read_bytes, stats.block_write_bytes, stats.pids), (8, 8, 3));
    }

    #[test]
    fn the_first_reading_has_no_cpu() {
        let stats = container_stats(&reading(
            r#"{"cpu_stats":{"cpu_usage":{"total_usage":1500},"system_cpu_usage":5000,"online_cpus":2},
                "precpu_stats":{"cpu_usage":{"total_usage":0}}}"#,
        ));
        assert_eq!(stats.cpu_hundredths_percent, 0);
    }

    #[test]
    fn memory_is_without_cache_under_both_kinds_of_cgroups() {
        for (stats, expected) in [
            (r#"{"total_inactive_file":40,"inactive_file":1}"#, 60),
            (r#"{"inactive_file":30}"#, 70),
            (r#"{"inactive_file":300}"#, 100),
        ] {
            let text =
                format!(r#"{{"memory_stats":{{"usage":100,"limit":1000,"stats":{stats}}}}}"#);
            assert_eq!(container_stats(&reading(&text)).memory_bytes, expected, "{stats}");
        }
    }
}
