//! Distinguishes bind-mounted host paths that may hold a service's data from system paths, which every machine has.

/// System directories. No service keeps data in or below them.
const SYSTEM_TREES: [&str; 16] = [
    "/bin",
    "/boot",
    "/dev",
    "/lib",
    "/lib64",
    "/proc",
    "/run/dbus",
    "/run/systemd",
    "/run/udev",
    "/sbin",
    "/sys",
    "/tmp/.X11-unix",
    "/usr/bin",
    "/usr/lib",
    "/usr/share",
    "/usr/src",
];

/// System files and directories that are no service data themselves. There may be service data below them.
const SYSTEM_PATHS: [&str; 11] = [
    "/",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/timezone",
    "/run",
    "/tmp",
];

/// Whether a normalized path may have the data of a service: it is absolute, and neither a socket nor a system path.
#[must_use]
pub fn may_have_data(path: &str) -> bool {
    let path = if is_below(path, "/var/run") { &path["/var".len()..] } else { path };
    let is_socket = [".sock", ".socket"].iter().any(|suffix| path.ends_with(suffix));
    let is_system_path = SYSTEM_TREES.iter().any(|tree| is_below(path, tree));
    (path.starts_with('/') && !is_socket && !is_system_path) && !SYSTEM_PATHS.contains(&path)
}

/// Whether one of two paths is the other, or below it.
#[must_use]
pub fn paths_overlap(a: &str, b: &str) -> bool {
    is_below(a, b) || is_below(b, a)
}

/// Whether a path is `ancestor` or below it.
#[must_use]
pub fn is_below(path: &str, ancestor: &str) -> bool {
    path.strip_prefix(ancestor)
        .is_some_and(|remainder| remainder.is_empty() || remainder.starts_with('/'))
}
