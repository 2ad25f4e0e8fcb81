//! The resource usage of containers, in the formats of the two versions of control groups.
//!
//! `containerd-client` lacks these messages, because they are defined in another repository, `containerd/cgroups`. Only
//! the fields that Fizz reads are declared.

use prost::Message;

/// `io.containerd.cgroups.v1.Metrics`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct CgroupV1Metrics {
    #[prost(message, optional, tag = "2")]
    pub(super) pids: Option<PidsMetrics>,
    #[prost(message, optional, tag = "3")]
    pub(super) cpu: Option<CpuV1>,
    #[prost(message, optional, tag = "4")]
    pub(super) memory: Option<MemoryV1>,
    #[prost(message, optional, tag = "5")]
    pub(super) blkio: Option<BlkioV1>,
    #[prost(message, optional, tag = "9")]
    pub(super) memory_oom_control: Option<OomControl>,
}

/// The number of processes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct PidsMetrics {
    #[prost(uint64, tag = "1")]
    pub(super) current: u64,
}

/// The CPU time used.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct CpuV1 {
    #[prost(message, optional, tag = "1")]
    pub(super) usage: Option<CpuUsageV1>,
}

/// CPU time in nanoseconds.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct CpuUsageV1 {
    #[prost(uint64, tag = "1")]
    pub(super) total: u64,
}

/// Memory in bytes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct MemoryV1 {
    #[prost(uint64, tag = "30")]
    pub(super) total_inactive_file: u64,
    #[prost(message, optional, tag = "33")]
    pub(super) usage: Option<MemoryEntry>,
}

/// Memory in use and its limit, in bytes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct MemoryEntry {
    #[prost(uint64, tag = "1")]
    pub(super) limit: u64,
    #[prost(uint64, tag = "2")]
    pub(super) usage: u64,
}

/// Bytes read from and written to devices.
#[derive(Clone, PartialEq, Message)]
pub(super) struct BlkioV1 {
    #[prost(message, repeated, tag = "1")]
    pub(super) bytes: Vec<BlkioEntry>,
}

/// Bytes that one device read or wrote.
#[derive(Clone, PartialEq, Message)]
pub(super) struct BlkioEntry {
    #[prost(string, tag = "1")]
    pub(super) op: String,
    #[prost(uint64, tag = "5")]
    pub(super) value: u64,
}

/// How often the kernel has killed a process because the container was out of memory.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct OomControl {
    #[prost(uint64, tag = "3")]
    pub(super) oom_kill: u64,
}

/// `io.containerd.cgroups.v2.Metrics`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct CgroupV2Metrics {
    #[prost(message, optional, tag = "1")]
    pub(super) pids: Option<PidsMetrics>,
    #[prost(message, optional, tag = "2")]
    pub(super) cpu: Option<CpuV2>,
    #[prost(message, optional, tag = "4")]
    pub(super) memory: Option<MemoryV2>,
    #[prost(message, optional, tag = "6")]
    pub(super) io: Option<IoV2>,
    #[prost(message, optional, tag = "8")]
    pub(super) memory_events: Option<MemoryEvents>,
}

/// CPU time in microseconds.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct CpuV2 {
    #[prost(uint64, tag = "1")]
    pub(super) usage_usec: u64,
}

/// Memory in bytes.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct MemoryV2 {
    #[prost(uint64, tag = "13")]
    pub(super) inactive_file: u64,
    #[prost(uint64, tag = "32")]
    pub(super) usage: u64,
    #[prost(uint64, tag = "33")]
    pub(super) usage_limit: u64,
}

/// Bytes read from and written to devices.
#[derive(Clone, PartialEq, Message)]
pub(super) struct IoV2 {
    #[prost(message, repeated, tag = "1")]
    pub(super) usage: Vec<IoEntry>,
}

/// Bytes that one device read and wrote.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct IoEntry {
    #[prost(uint64, tag = "3")]
    pub(super) rbytes: u64,
    #[prost(uint64, tag = "4")]
    pub(super) wbytes: u64,
}

/// How often the kernel has killed a process because the container was out of memory.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct MemoryEvents {
    #[prost(uint64, tag = "5")]
    pub(super) oom_kill: u64,
}
