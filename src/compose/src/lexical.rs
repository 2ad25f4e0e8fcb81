//! Operations on paths as text, without access to the disk. Windows paths are recognised on Linux, too.

/// Removes `.`, inner `..` and repeated slashes from a path, like Go's `path.Clean`.
#[must_use]
pub fn clean(path: &str) -> String {
    let is_absolute = path.starts_with('/');
    let mut components: Vec<&str> = Vec::new();
    for component in path.split('/') {
        match component {
            "" | "." => {}
            ".." if components.last().is_some_and(|last| *last != "..") => {
                components.pop();
            }
            ".." if is_absolute => {}
            component => components.push(component),
        }
    }
    match (is_absolute, components.is_empty()) {
        (true, _) => format!("/{}", components.join("/")),
        (false, true) => ".".to_owned(),
        (false, false) => components.join("/"),
    }
}

/// The directories that relative paths are resolved against.
#[derive(Clone, Copy, Debug)]
pub struct Folders<'a> {
    /// The project's directory, absolute.
    pub base: &'a str,
    /// The home directory for `~`, if it is known.
    pub home: Option<&'a str>,
}

impl Folders<'_> {
    /// The absolute path. An empty path stays empty.
    #[must_use]
    pub fn absolute(&self, path: &str) -> String {
        let path = self.expand(path);
        if path.is_empty() || path.starts_with('/') {
            return path;
        }
        clean(&format!("{}/{path}", self.base))
    }

    /// The absolute path on the host, which can be a Windows machine.
    #[must_use]
    pub fn absolute_on_host(&self, path: &str) -> String {
        let path = self.expand(path);
        if path.starts_with('/') || is_absolute_windows(&path) {
            return path;
        }
        clean(&format!("{}/{path}", self.base))
    }

    /// Replaces a leading `~` by the home directory.
    fn expand(&self, path: &str) -> String {
        match (path.strip_prefix('~'), self.home) {
            (Some(rest), Some(home)) => clean(&format!("{home}/{rest}")),
            _ => path.to_owned(),
        }
    }
}

/// The file that a `security_opt` names as a seccomp profile: `seccomp=FILE`, or with a colon.
#[must_use]
pub fn seccomp_file(option: &str) -> Option<&str> {
    let profile = option.strip_prefix("seccomp")?.strip_prefix(['=', ':'])?;
    let is_file = !matches!(profile, "" | "unconfined" | "builtin") && !profile.starts_with('{');
    is_file.then_some(profile)
}

/// Whether a path is absolute on Windows: `C:\x`, `\\host\share`, `\\.\pipe\x`.
#[must_use]
pub fn is_absolute_windows(path: &str) -> bool {
    let is_slash = |byte: Option<&u8>| matches!(byte, Some(b'/' | b'\\'));
    let bytes = path.as_bytes();
    match bytes.first() {
        Some(b'/' | b'\\') => is_slash(bytes.get(1)),
        Some(_) => bytes.get(1) == Some(&b':') && is_slash(bytes.get(2)),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clean_does_not_read_the_disk() {
        for (path, cleaned) in [
            ("", "."),
            ("/", "/"),
            ("/a/", "/a"),
            ("a//b/./c/../d", "a/b/d"),
            ("/../a", "/a"),
            ("../../a/..", "../.."),
            ("./", "."),
        ] {
            assert_eq!(clean(path), cleaned, "{path}");
        }
    }

    #[test]
    fn paths_become_absolute() {
        let folders = Folders { base: "/work/app", home: Some("/home/me") };
        for (path, absolute) in [
            ("", ""),
            (".", "/work/app"),
            ("./a", "/work/app/a"),
            ("../a", "/work/a"),
            ("/a/../b", "/a/../b"),
            ("~", "/home/me"),
            ("~/x", "/home/me/x"),
        ] {
            assert_eq!(folders.absolute(path), absolute, "{path}");
        }
        assert_eq!(Folders { base: "/b", home: None }.absolute("~/x"), "/b/~/x");
        assert_eq!(folders.absolute_on_host(""), "/work/app");
        assert_eq!(folders.absolute_on_host("C:\\x"), "C:\\x");
        assert_eq!(folders.absolute_on_host("x"), "/work/app/x");
    }

    #[test]
    fn seccomp_file_returns_only_paths() {
        assert_eq!(seccomp_file("seccomp:./a.json"), Some("./a.json"));
        assert_eq!(seccomp_file("seccomp=/a=b"), Some("/a=b"));
        for option in ["seccomp=unconfined", "seccomp:builtin", "seccomp={}", "seccomp", "label:a"]
        {
            assert_eq!(seccomp_file(option), None, "{option}");
        }
    }

    #[test]
    fn absolute_windows_paths_are_recognised() {
        for path in
            ["C:\\a", "c:/a", "\\\\host\\share", "//host/share", "\\\\.\\pipe\\x", "\\\\?\\c:\\"]
        {
            assert!(is_absolute_windows(path), "{path}");
        }
        for path in ["", "C:", "C:a", "\\a", "/a", "a\\b", "."] {
            assert!(!is_absolute_windows(path), "{path}");
        }
    }
}
