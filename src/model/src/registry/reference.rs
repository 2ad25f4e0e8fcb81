//! References to images, in the short form of Docker and in the full form of containerd.
//!
//! The rules are Docker's (the `distribution/reference` grammar): the default registry is Docker Hub, and the default
//! tag is `latest`.

use super::{DOCKER_HUB, Digest, ReferenceParts, name::has_tag_characters, split_domain};

/// The host of Docker Hub's API.
const DOCKER_HUB_HOST: &str = "registry-1.docker.io";

/// A reference to an image, with all defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The registry: `docker.io`, `127.0.0.1:5000`.
    pub registry: String,
    /// The repository in it: `library/redis`.
    pub repository: String,
    /// The tag: `7`; `latest` where neither a tag nor a digest is named.
    pub tag: Option<String>,
    /// The digest: `sha256:...`.
    pub digest: Option<String>,
}

/// Text that is not a reference to an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}; write it as `registry/name:tag` or `name@sha256:...`")]
pub struct InvalidReference {
    /// The invalid text.
    pub text: String,
    why: &'static str,
}

impl Reference {
    /// Parses a reference in any form.
    pub fn parse(text: &str) -> Result<Self, InvalidReference> {
        let invalid = |why| InvalidReference { text: text.to_owned(), why };
        let ReferenceParts { name, tag, digest } = ReferenceParts::of(text);
        if digest.is_some_and(|digest| digest.parse::<Digest>().is_err()) {
            return Err(invalid("the digest must be `sha256:` and 64 hexadecimal digits"));
        }
        if tag.is_some_and(|tag| !has_tag_characters(tag)) {
            return Err(invalid("the tag may contain only letters, digits and `_.-`"));
        }
        let (registry, repository) = split_domain(name);
        if !is_host(registry) {
            return Err(invalid("the registry is not a valid host"));
        }
        let registry = if registry == "index.docker.io" { DOCKER_HUB } else { registry };
        let is_official = registry == DOCKER_HUB && !repository.contains('/');
        let repository =
            if is_official { format!("library/{repository}") } else { repository.to_owned() };
        let is_name_character =
            |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_.-/".contains(c);
        if repository.split('/').any(|component| matches!(component, "" | "." | ".."))
            || !repository.chars().all(is_name_character)
        {
            return Err(invalid("the name may contain only lowercase letters, digits and `_.-/`"));
        }
        let tag = match (tag, digest) {
            (Some(tag), _) => Some(tag.to_owned()),
            (None, None) => Some("latest".to_owned()),
            (None, Some(_)) => None,
        };
        let digest = digest.map(str::to_owned);
        Ok(Self { registry: registry.to_owned(), repository, tag, digest })
    }

    /// The full form, which is the name in containerd. It has the digest or else the tag.
    pub fn full(&self) -> String {
        let name = format!("{}/{}", self.registry, self.repository);
        match (&self.digest, &self.tag) {
            (Some(digest), _) => format!("{name}@{digest}"),
            (None, tag) => format!("{name}:{}", tag.as_deref().unwrap_or("latest")),
        }
    }

    /// The short form, without the registry and folder that Docker adds by default.
    pub fn familiar(&self) -> String {
        let full = self.full();
        let short = full.strip_prefix("docker.io/").unwrap_or(&full);
        short.strip_prefix("library/").unwrap_or(short).to_owned()
    }

    /// The same image by its digest.
    pub fn with_digest(&self, digest: &str) -> Self {
        Self { tag: None, digest: Some(digest.to_owned()), ..self.clone() }
    }

    /// The host of its registry's API.
    pub fn host(&self) -> &str {
        if self.registry == DOCKER_HUB { DOCKER_HUB_HOST } else { &self.registry }
    }

    /// The digest or else the tag, by which a registry identifies a manifest.
    pub fn version(&self) -> &str {
        self.digest.as_deref().or(self.tag.as_deref()).unwrap_or("latest")
    }

    /// Whether its registry is on this machine, so that no TLS is used, as by Docker.
    pub fn is_on_loopback(&self) -> bool {
        let host = self.registry.rsplit_once(':').map_or(&*self.registry, |(host, _)| host);
        is_loopback(host)
    }
}

/// Whether a text may be a host with an optional port.
fn is_host(text: &str) -> bool {
    text.split('.').all(|label| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_:[]".contains(c))
    })
}

/// Whether a host is on the loopback interface.
pub fn is_loopback(host: &str) -> bool {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_parsed_as_by_docker() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for (text, full, familiar) in [
            ("redis", "docker.io/library/redis:latest", "redis:latest"),
            ("redis:7", "docker.io/library/redis:7", "redis:7"),
            ("docker.io/redis:7", "docker.io/library/redis:7", "redis:7"),
            ("index.docker.io/redis:7", "docker.io/library/redis:7", "redis:7"),
            ("acme/app", "docker.io/acme/app:latest", "acme/app:latest"),
            ("localhost/app:1", "localhost/app:1", "localhost/app:1"),
            ("127.0.0.1:5000/a/b:1", "127.0.0.1:5000/a/b:1", "127.0.0.1:5000/a/b:1"),
            ("index.docker.io/library/x", "docker.io/library/x:latest", "x:latest"),
        ] {
            let reference = Reference::parse(text).unwrap();
            assert_eq!(
                (reference.full().as_str(), reference.familiar().as_str()),
                (full, familiar)
            );
        }
        let reference = Reference::parse(&format!("redis:7@{digest}")).unwrap();
        assert_eq!(reference.full(), format!("docker.io/library/redis@{digest}"));
        assert_eq!(reference.version(), digest);
    }

    #[test]
    fn invalid_names_are_refused() {
        for text in ["", "UPPER", "a//b", "a:", "a:b c", "a@sha256:12", "../x", "a/../b", "h:5000/"]
        {
            assert!(Reference::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_local_registries_are_used_without_tls() {
        for (text, on_loopback) in [
            ("127.8.0.1:5000/x", true),
            ("localhost:1/x", true),
            ("10.0.0.1:5000/x", false),
            ("x", false),
        ] {
            assert_eq!(Reference::parse(text).unwrap().is_on_loopback(), on_loopback, "{text}");
        }
    }
}
