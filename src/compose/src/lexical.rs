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

/// Like [`clean`], for a path on the machine that loads the files. On Windows the result has forward slashes, which that
/// system accepts too, and keeps its drive or its network share.
#[must_use]
pub fn clean_local(path: &str) -> String {
    if !is_on_windows(path) {
        return clean(path);
    }
    let path = path.replace('\\', "/");
    let root_bytes = if has_drive(&path) { 2 } else { usize::from(path.starts_with("//")) };
    let (root, rest) = path.split_at(root_bytes);
    format!("{root}{}", clean(rest))
}

/// The path on a Linux node for a bind mount of a path on Windows: `C:/app` is `/c/app`, as in Docker Toolbox.
#[must_use]
pub fn linux_path(path: &str) -> String {
    let path = clean_local(path);
    if has_drive(&path)
        && let Some((drive, rest)) = path.split_once(':')
    {
        return clean(&format!("/{}{rest}", drive.to_ascii_lowercase()));
    }
    clean(&path)
}

/// Whether the files are loaded on Windows. The path of a local directory shows that in tests, too.
#[must_use]
pub fn is_on_windows(directory: &str) -> bool {
    cfg!(windows) || has_drive(directory)
}

fn has_drive(path: &str) -> bool {
    path.starts_with(|first: char| first.is_ascii_alphabetic()) && is_absolute_windows(path)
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
        if is_on_windows(self.base) && is_absolute_windows(&path) {
            return clean_local(&path);
        }
        clean_local(&format!("{}/{path}", self.base))
    }

    /// The absolute path on the host, which can be a Windows machine.
    #[must_use]
    pub fn absolute_on_host(&self, path: &str) -> String {
        let path = self.expand(path);
        if path.starts_with('/') || is_absolute_windows(&path) {
            return path;
        }
        clean_local(&format!("{}/{path}", self.base))
    }

    /// The absolute path on a node, for a bind mount.
    #[must_use]
    pub fn absolute_on_node(&self, path: &str) -> String {
        let path = self.absolute_on_host(path);
        let is_converted = is_on_windows(self.base) && is_absolute_windows(&path);
        if is_converted { linux_path(&path) } else { path }
    }

    /// Replaces a leading `~` by the home directory.
    fn expand(&self, path: &str) -> String {
        match (path.strip_prefix('~'), self.home) {
            (Some(rest), Some(home)) => clean_local(&format!("{home}/{rest}")),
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
    fn on_windows_local_paths_keep_their_drive_and_bind_mounts_get_linux_paths() {
        let folders = Folders { base: "C:/work/app", home: Some(r"C:\Users\me") };
        for (path, local, on_node) in [
            (r".\conf\a", "C:/work/app/conf/a", "/c/work/app/conf/a"),
            (r"..\..\..\a", "C:/a", "/c/a"),
            (r"D:\data\..\a", "D:/a", "/d/a"),
            ("~/a", "C:/Users/me/a", "/c/Users/me/a"),
            ("/srv/a", "/srv/a", "/srv/a"),
        ] {
            assert_eq!(
                (&*folders.absolute(path), &*folders.absolute_on_node(path)),
                (local, on_node)
            );
        }
        let on_linux = Folders { base: "/app", home: None };
        assert_eq!(on_linux.absolute_on_node(r"a\b"), r"/app/a\b");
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
