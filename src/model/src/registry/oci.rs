//! The media types and platforms of images: OCI image specification 1.1, and Docker's image manifest version 2.

use std::fmt;

use serde::Deserialize;

/// The media type of an OCI manifest.
pub const OCI_MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// The media type of an OCI index, which is a list of manifests.
pub const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// The media type of Docker's manifests.
pub const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";

/// The media type of Docker's lists of manifests.
pub const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";

/// The media types of manifests.
pub const MANIFEST_TYPES: [&str; 2] = [OCI_MANIFEST, DOCKER_MANIFEST];

/// The media types of indexes.
pub const INDEX_TYPES: [&str; 2] = [OCI_INDEX, DOCKER_INDEX];

/// What an image runs on, as its configuration or an index says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Platform {
    os: String,
    architecture: String,
    variant: Option<String>,
}

impl Platform {
    /// Parses a platform such as `linux/arm64/v8`. Alternative names of architectures are replaced by the usual ones.
    pub fn parse(text: &str) -> Self {
        let mut parts = text.split('/');
        let os = parts.next().unwrap_or_default().to_lowercase();
        let mut architecture = parts.next().unwrap_or_default();
        let mut variant = parts.next();
        architecture = match architecture {
            "x86_64" | "x86-64" => "amd64",
            "aarch64" => "arm64",
            "armhf" => {
                variant = variant.or(Some("v7"));
                "arm"
            }
            other => other,
        };
        Self { os, architecture: architecture.to_owned(), variant: variant.map(str::to_owned) }
    }

    /// Whether an image for this platform can be used for the requested one.
    pub fn matches(&self, requested: &Self) -> bool {
        let variant = |p: &Self| match (p.variant.as_deref(), p.architecture.as_str()) {
            (None, "arm64") => Some("v8".to_owned()),
            (None, "arm") => Some("v7".to_owned()),
            (variant, _) => variant.map(str::to_owned),
        };
        self.os == requested.os
            && self.architecture == requested.architecture
            && (requested.variant.is_none() || variant(self) == variant(requested))
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        self.variant
            .iter()
            .filter(|text| !text.is_empty())
            .try_for_each(|text| write!(f, "/{text}"))
    }
}
