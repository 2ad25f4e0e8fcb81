//! The resource usage of containers, in the formats of the two versions of control groups.

use prost::Message;

use super::{Any, calls};

/// Queries the resource usage of the tasks that match any of the filters.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct GetMetrics {
    #[prost(string, repeated, tag = "1")]
    pub(in super::super) filters: Vec<String>,
}

/// The response to [`GetMetrics`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct Metrics {
    #[prost(message, repeated, tag = "1")]
    pub(in super::super) metrics: Vec<Metric>,
}

/// The resource usage of one task: a [`CgroupV1Metrics`] or a [`CgroupV2Metrics`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct Metric {
    #[prost(string, tag = "2")]
    pub(in super::super) id: String,
    #[prost(message, optional, tag = "3")]
    pub(in super::super) data: Option<Any>,
}

/// `io.containerd.cgroups.v1.Metrics`.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct CgroupV1Metrics {
    #[prost(message, optional, tag = "2")]
    pub(in super::super) pids: Option<PidsMetrics>,
    #[prost(message, optional, tag = "3")]
    pub(in super::super) cpu: Option<CpuV1>,
    #[prost(message, optional, tag = "4")]
    pub(in super::super) memory: Option<MemoryV1>,
    #[prost(message, optional, tag = "5")]
    pub(in super::super) blkio: Option<BlkioV1>,
    #[prost(message, optional, tag = "9")]
    pub(in super::super) memory_oom_control: Option<OomControl>,
}

/// The number of processes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct PidsMetrics {
    #[prost(uint64, tag = "1")]
    pub(in super::super) current: u64,
}

/// The CPU time used.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct CpuV1 {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) usage: Option<CpuUsageV1>,
}

/// CPU time in nanoseconds.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct CpuUsageV1 {
    #[prost(uint64, tag = "1")]
    pub(in super::super) total: u64,
}

/// Memory in bytes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct MemoryV1 {
    #[prost(uint64, tag = "30")]
    pub(in super::super) total_inactive_file: u64,
    #[prost(message, optional, tag = "33")]
    pub(in super::super) usage: Option<MemoryEntry>,
}

/// Memory in use and its limit, in bytes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct MemoryEntry {
    #[prost(uint64, tag = "1")]
    pub(in super::super) limit: u64,
    #[prost(uint64, tag = "2")]
    pub(in super::super) usage: u64,
}

/// Bytes read from and written to devices.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct BlkioV1 {
    #[prost(message, repeated, tag = "1")]
    pub(in super::super) bytes: Vec<BlkioEntry>,
}

/// Bytes that one device read or wrote.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct BlkioEntry {
    #[prost(string, tag = "1")]
    pub(in super::super) op: String,
    #[prost(uint64, tag = "5")]
    pub(in super::super) value: u64,
}

/// How often the kernel has killed a process because the container was out of memory.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct OomControl {
    #[prost(uint64, tag = "3")]
    pub(in super::super) oom_kill: u64,
}

/// `io.containerd.cgroups.v2.Metrics`.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct CgroupV2Metrics {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) pids: Option<PidsMetrics>,
    #[prost(message, optional, tag = "2")]
    pub(in super::super) cpu: Option<CpuV2>,
    #[prost(message, optional, tag = "4")]
    pub(in super::super) memory: Option<MemoryV2>,
    #[prost(message, optional, tag = "6")]
    pub(in super::super) io: Option<IoV2>,
    #[prost(message, optional, tag = "8")]
    pub(in super::super) memory_events: Option<MemoryEvents>,
}

/// CPU time in microseconds.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct CpuV2 {
    #[prost(uint64, tag = "1")]
    pub(in super::super) usage_usec: u64,
}

/// Memory in bytes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct MemoryV2 {
    #[prost(uint64, tag = "13")]
    pub(in super::super) inactive_file: u64,
    #[prost(uint64, tag = "32")]
    pub(in super::super) usage: u64,
    #[prost(uint64, tag = "33")]
    pub(in super::super) usage_limit: u64,
}

/// Bytes read from and written to devices.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct IoV2 {
    #[prost(message, repeated, tag = "1")]
    pub(in super::super) usage: Vec<IoEntry>,
}

/// Bytes that one device read and wrote.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct IoEntry {
    #[prost(uint64, tag = "3")]
    pub(in super::super) rbytes: u64,
    #[prost(uint64, tag = "4")]
    pub(in super::super) wbytes: u64,
}

/// How often the kernel has killed a process because the container was out of memory.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in super::super) struct MemoryEvents {
    #[prost(uint64, tag = "5")]
    pub(in super::super) oom_kill: u64,
}

calls! { "tasks.v1.Tasks": GetMetrics => "Metrics" Metrics; }
