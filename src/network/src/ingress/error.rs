//! Errors of ingress, the eBPF load balancer for published ports.

use std::{fmt::Display, io, path::PathBuf};

use aya::maps::MapError;

/// Why the eBPF programs or their maps could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum IngressError {
    /// The directory for pinned objects, which outlive the daemon, can't be used.
    #[error("can't pin eBPF programs in {path}: {error}; run `mount -t bpf bpf /sys/fs/bpf`")]
    Pins {
        /// The file's path.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// The kernel refuses the compiled programs.
    #[error("the kernel rejected the ingress eBPF programs: {0}")]
    Load(#[from] aya::EbpfError),
    /// The kernel refuses a program.
    #[error("the kernel rejected the eBPF program `{program}`: {error}")]
    Program {
        /// The program's name.
        program: &'static str,
        /// The kernel's error.
        error: aya::programs::ProgramError,
    },
    /// The kernel has no BTF, which the program that traces listening sockets needs.
    #[error("can't read the kernel's BTF from /sys/kernel/btf/vmlinux: {0}")]
    NoBtf(aya::BtfError),
    /// The kernel refuses to attach a program.
    #[error("can't attach the eBPF program `{program}` to {attach_point}: {error}")]
    Attach {
        /// The program's name.
        program: &'static str,
        /// The network link, or the control group.
        attach_point: String,
        /// The kernel's error.
        error: String,
    },
    /// The kernel refuses to read or write a map.
    #[error("can't read or update the eBPF map `{map}`: {error}")]
    Map {
        /// The map's name.
        map: &'static str,
        /// The kernel's error.
        error: MapError,
    },
    /// A map is full.
    #[error("too many {items}: the limit is {max}, and {needed} are needed")]
    Full {
        /// The kind of item that there are too many of, in the plural.
        items: &'static str,
        /// How many there may be.
        max: usize,
        /// How many are needed.
        needed: usize,
    },
    /// The control groups of version 2 or the host's network namespace can't be used.
    #[error("can't redirect the host's own connections: {0}")]
    HostConnections(io::Error),
    /// Network namespaces have no cookies, by which the programs distinguish the host from its containers.
    #[error("this kernel has no network namespace cookies, which require Linux 5.14 or later")]
    NoCookies,
}

/// Adds the program and its attach point to an error.
pub(super) fn attach_error(
    program: &'static str,
    at: impl Display,
) -> impl Fn(String) -> IngressError {
    move |error| IngressError::Attach { program, attach_point: at.to_string(), error }
}

/// Adds the map's name to an error.
pub(super) fn map_error(map: &'static str) -> impl Fn(MapError) -> IngressError {
    move |error| IngressError::Map { map, error }
}

/// Treats the removal of a missing entry as a success.
pub(super) fn ignore_missing(
    map: &'static str,
    result: Result<(), MapError>,
) -> Result<(), IngressError> {
    match result {
        Err(MapError::KeyNotFound) => Ok(()),
        Err(MapError::SyscallError(error))
            if error.io_error.kind() == std::io::ErrorKind::NotFound =>
        {
            Ok(())
        }
        result => result.map_err(map_error(map)),
    }
}
