//! The binary that a bench measures.

use std::path::PathBuf;

/// The binary that the variable `FIZZ` names, or else the one that cargo has built for the bench. That one has the features
/// of the tests' dependencies, so it is slower than the one that users get.
pub(crate) fn path() -> PathBuf {
    std::env::var_os("FIZZ").unwrap_or_else(|| env!("CARGO_BIN_EXE_fizz").into()).into()
}
