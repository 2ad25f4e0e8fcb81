//! Parses the short syntax of mounts: `[SOURCE:]TARGET[:OPTION,...]`, with paths of Linux or Windows.

/// A mount of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Mount {
    pub(super) source: Option<String>,
    pub(super) target: String,
    pub(super) read_only: bool,
    pub(super) no_copy: bool,
    pub(super) propagation: Option<String>,
    pub(super) selinux: Option<String>,
    /// Unknown options.
    pub(super) unknown: Vec<String>,
}

impl Mount {
    /// Whether the source is a host path instead of the name of a volume.
    pub(super) fn is_bind(&self) -> bool {
        self.source.as_deref().is_some_and(is_path)
    }
}

/// Parses the short syntax of a mount.
pub(super) fn parse(text: &str) -> Result<Mount, String> {
    if text.is_empty() {
        return Err("a mount must not be empty".to_owned());
    }
    if text.chars().count() <= 2 {
        return Ok(Mount { target: text.to_owned(), ..Mount::default() });
    }
    let fields = split_fields(text);
    if fields.iter().any(String::is_empty) {
        return Err(format!(
            "{text:?} has nothing between two colons; write SOURCE:TARGET:OPTIONS"
        ));
    }
    let mut fields = fields.into_iter();
    let mut mount = Mount::default();
    let first = fields.next();
    let second = fields.next();
    let options = fields.next();
    if fields.next().is_some() {
        return Err(format!("{text:?} has too many colons; write SOURCE:TARGET:OPTIONS"));
    }
    match (first, second) {
        (Some(source), Some(target)) => {
            mount.source = Some(source);
            mount.target = target;
        }
        (Some(target), None) => mount.target = target,
        (None, _) => {}
    }
    for option in options.iter().flat_map(|option| option.split(',')) {
        match option {
            "ro" => mount.read_only = true,
            "rw" => mount.read_only = false,
            "nocopy" => mount.no_copy = true,
            "z" | "Z" => mount.selinux = Some(option.to_owned()),
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => {
                mount.propagation = Some(option.to_owned());
            }
            other => mount.unknown.push(other.to_owned()),
        }
    }
    Ok(mount)
}

/// Splits a text at colons, except those after a drive letter or inside `${...}`.
fn split_fields(text: &str) -> Vec<String> {
    let mut fields = vec![String::new()];
    let mut brace_depth = 0_u32;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let field = fields.last().map_or("", String::as_str);
        let is_drive_letter = field.len() == 1 && field.starts_with(char::is_alphabetic);
        match c {
            '$' if chars.peek() == Some(&'{') => brace_depth += 1,
            '}' => brace_depth = brace_depth.saturating_sub(1),
            ':' if brace_depth == 0 && !is_drive_letter => {
                fields.push(String::new());
                continue;
            }
            _ => {}
        }
        if let Some(field) = fields.last_mut() {
            field.push(c);
        }
    }
    fields
}

/// Whether the source of a mount is a path: relative, absolute, in the home directory, or on Windows.
fn is_path(source: &str) -> bool {
    let mut chars = source.chars();
    match (chars.next(), chars.next()) {
        (Some('.' | '/' | '~'), _) | (Some('\\'), Some('\\')) => true,
        (Some(letter), Some(':')) => letter.is_alphabetic(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format_mount(text: &str) -> String {
        let mount = parse(text).unwrap();
        let kind = if mount.is_bind() { "bind" } else { "volume" };
        let mut formatted =
            format!("{kind} {} {}", mount.source.as_deref().unwrap_or("-"), mount.target);
        for (is_set, name) in [(mount.read_only, " ro"), (mount.no_copy, " nocopy")] {
            formatted.push_str(if is_set { name } else { "" });
        }
        for option in mount.propagation.iter().chain(&mount.selinux).chain(&mount.unknown) {
            formatted.push_str(&format!(" {option}"));
        }
        formatted
    }

    #[test]
    fn short_syntax_is_parsed() {
        for (text, expected) in [
            ("/path", "volume - /path"),
            ("/", "volume - /"),
            ("d:", "volume - d:"),
            ("/path:/target", "bind /path /target"),
            ("./a:/b:ro", "bind ./a /b ro"),
            ("~/a:/b", "bind ~/a /b"),
            ("data:/data", "volume data /data"),
            ("data:/data:nocopy", "volume data /data nocopy"),
            ("data:/data:ro,nocopy", "volume data /data ro nocopy"),
            ("/a:/b:slave", "bind /a /b slave"),
            ("/a:/b:ro,z", "bind /a /b ro z"),
            ("/a:/b:rw,Z", "bind /a /b Z"),
            ("/a:/b:cached", "bind /a /b cached"),
            ("C:\\path:/foo", "bind C:\\path /foo"),
            ("C:\\path:D:\\foo:ro", "bind C:\\path D:\\foo ro"),
            ("C:\\path", "volume - C:\\path"),
            ("\\\\.\\pipe\\a:\\\\.\\pipe\\a", "bind \\\\.\\pipe\\a \\\\.\\pipe\\a"),
            ("${A:-/x}:/b", "volume ${A:-/x} /b"),
        ] {
            assert_eq!(format_mount(text), expected, "{text}");
        }
    }

    #[test]
    fn invalid_mounts_are_refused() {
        for text in ["", "/foo::/bar", "/foo:", ":/foo", "aa:bb:ro:x", "//a:/b::", "C:\\a:D:\\b::"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
