//! Parses references to images: registry, name, and tag or digest.

/// The registry of a reference, as `docker login` names it.
pub(super) fn registry(reference: &str) -> &str {
    match reference.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        _ => "docker.io",
    }
}

/// A reference's name, and its tag or digest. The default is `latest`, because the engine would pull all tags without
/// one.
pub(super) fn split(reference: &str) -> (&str, &str) {
    if let Some((name, digest)) = reference.split_once('@') {
        return (split_tag(name).0, digest);
    }
    let (name, tag) = split_tag(reference);
    (name, tag.unwrap_or("latest"))
}

fn split_tag(reference: &str) -> (&str, Option<&str>) {
    let name_start = reference.rfind('/').map_or(0, |slash| slash + 1);
    match reference[name_start..].split_once(':') {
        Some((name, tag)) => (&reference[..name_start + name.len()], Some(tag)),
        None => (reference, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_split_into_registry_name_and_tag() {
        for (reference, name, tag, host) in [
            ("redis", "redis", "latest", "docker.io"),
            ("redis:7", "redis", "7", "docker.io"),
            ("library/redis:7", "library/redis", "7", "docker.io"),
            ("localhost:5000/a/b", "localhost:5000/a/b", "latest", "localhost:5000"),
            ("localhost/b:1", "localhost/b", "1", "localhost"),
            ("r.io/b:1@sha256:00", "r.io/b", "sha256:00", "r.io"),
        ] {
            assert_eq!((split(reference), registry(reference)), ((name, tag), host), "{reference}");
        }
    }
}
