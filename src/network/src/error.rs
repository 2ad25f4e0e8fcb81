//! Errors when the kernel's network is configured.

use std::io;

/// Why a link could not be configured.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// The kernel refused an operation.
    #[error("can't {operation}: {error}")]
    Refused {
        /// The operation that failed, as it follows "can't".
        operation: String,
        /// The kernel's error.
        error: io::Error,
    },
    /// The kernel's response was missing or not understood.
    #[error("can't {operation}: {error}")]
    Unclear {
        /// The operation that failed, as it follows "can't".
        operation: String,
        /// What was not understood.
        error: String,
    },
    /// Another program has made a link with a name that Fizz uses.
    #[error("can't {operation}: {name} exists and is not a {expected}; rename or remove it")]
    NameTaken {
        /// The operation that failed, as it follows "can't".
        operation: String,
        /// The link.
        name: String,
        /// The kind that it should be.
        expected: &'static str,
    },
    /// The kernel does not support a kind of link.
    #[error("can't {operation}: this kernel does not support {feature}")]
    Unsupported {
        /// The operation that failed, as it follows "can't".
        operation: String,
        /// What the kernel does not support.
        feature: &'static str,
    },
    /// No implementation of WireGuard works on this machine.
    #[error(
        "WireGuard does not work on this machine (kernel: {kernel}; userspace: {process}). Install a kernel with \
         WireGuard (Linux 5.6 or later; in a cloud image the package may be linux-modules-extra-$(uname -r)) and run \
         `modprobe wireguard`, or run `modprobe tun` for userspace WireGuard"
    )]
    NoWireguard {
        /// Why the kernel's implementation does not work.
        kernel: String,
        /// Why the implementation in a process does not work.
        process: String,
    },
}

/// A [`NetworkError`] without the operation that failed.
pub(super) enum LinkError {
    /// The kernel refused the operation, or its response was not understood.
    Kernel(rtnetlink::Error),
    /// Another program has made a link with a name that Fizz uses.
    NameTaken { name: String, expected: &'static str },
}

impl From<rtnetlink::Error> for LinkError {
    fn from(error: rtnetlink::Error) -> Self {
        Self::Kernel(error)
    }
}

impl LinkError {
    pub(super) fn during(self, operation: &str) -> NetworkError {
        let operation = operation.to_owned();
        match self {
            Self::NameTaken { name, expected } => {
                NetworkError::NameTaken { operation, name, expected }
            }
            Self::Kernel(error) => {
                if let rtnetlink::Error::NetlinkError(error) = &error {
                    return NetworkError::Refused { operation, error: error.to_io() };
                }
                NetworkError::Unclear { operation, error: error.to_string() }
            }
        }
    }
}
