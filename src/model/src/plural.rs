//! Numbers of things in messages.

use std::fmt::Display;

/// A number with a noun whose plural ends in `s`: `1 node`, `3 nodes`.
#[must_use]
pub fn counted<N: Copy + Display + From<u8> + PartialEq>(count: N, noun: &str) -> String {
    let ending = if count == N::from(1_u8) { "" } else { "s" };
    format!("{count} {noun}{ending}")
}
