//! The entries of `volumes_from`, with which a container gets the mounts of another one.

/// An entry of `volumes_from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumesSource<'a> {
    /// The name of a service of the same project, or of a container.
    pub name: &'a str,
    /// Whether [`name`](Self::name) is that of a container, which may belong to any project or to none.
    pub is_container: bool,
    /// The access mode, `ro` or `rw`, if the entry has one.
    pub mode: Option<&'a str>,
}

impl<'a> VolumesSource<'a> {
    /// Reads `[service:]NAME[:MODE]` or `container:NAME[:MODE]`.
    #[must_use]
    pub fn parse(entry: &'a str) -> Self {
        let container = entry.strip_prefix("container:");
        let reference = container.or_else(|| entry.strip_prefix("service:")).unwrap_or(entry);
        let (name, mode) = match reference.split_once(':') {
            Some((name, mode)) => (name, Some(mode)),
            None => (reference, None),
        };
        Self { name, is_container: container.is_some(), mode }
    }

    /// The service that it names, unless it names a container.
    #[must_use]
    pub fn service(&self) -> Option<&'a str> {
        (!self.is_container).then_some(self.name)
    }

    /// Whether all mounts become read-only.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.mode == Some("ro")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_names_a_service_unless_it_begins_with_container() {
        for (entry, name, is_container, mode) in [
            ("db", "db", false, None),
            ("db:rw", "db", false, Some("rw")),
            ("service:db:ro", "db", false, Some("ro")),
            ("service:container", "container", false, None),
            ("container:files", "files", true, None),
            ("container:service:ro", "service", true, Some("ro")),
        ] {
            assert_eq!(VolumesSource::parse(entry), VolumesSource { name, is_container, mode });
        }
    }
}
