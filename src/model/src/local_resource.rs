//! The names of a node's *local resources*: its volumes, its bind-mounted paths and its built images.

/// Whether a local resource is a path.
#[must_use]
pub fn is_path(resource: &str) -> bool {
    resource.starts_with('/')
}

/// The suffix of the volume or path in which a node keeps the copies that it receives.
const COPIES_SUFFIX: &str = ".fizz-copy";

/// The name or path under which a node keeps the copies that it receives: `shop_data.fizz-copy`.
#[must_use]
pub fn copies_name(volume: &str) -> String {
    format!("{volume}{COPIES_SUFFIX}")
}

/// The data whose copies have this name, if it is a [`copies_name`].
#[must_use]
pub fn copied_data_name(copies: &str) -> Option<&str> {
    copies.strip_suffix(COPIES_SUFFIX)
}
