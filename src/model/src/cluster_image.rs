//! Images that the nodes of the cluster store themselves, so that no registry is needed.

use std::fmt;

use super::{BlobDigest, ImageId};

/// The beginning of the text. No reference to a registry has two colons there.
const PREFIX: &str = "cluster:sha256:";

/// An image that the nodes store. A service's *pin*, the id of the exact image that it runs, names it as
/// `cluster:sha256:DIGEST:amd64+arm64`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterImage {
    /// The digest of its manifest, or of its index.
    pub digest: BlobDigest,
    /// The architectures that it runs on, as Docker names them. Empty if they are not known.
    pub architectures: Vec<String>,
}

impl ClusterImage {
    /// The image with this digest, for platforms like `linux/arm64/v8`.
    #[must_use]
    pub fn new(digest: BlobDigest, platforms: &[String]) -> Self {
        let architectures = platforms.iter().filter_map(|platform| platform.split('/').nth(1));
        // Attestations are listed with the architecture `unknown`.
        let architectures =
            architectures.filter(|text| is_architecture(text) && *text != "unknown");
        let mut architectures: Vec<String> = architectures.map(str::to_owned).collect();
        architectures.sort();
        architectures.dedup();
        Self { digest, architectures }
    }

    /// The image that a service is pinned to, if it is one of the cluster.
    #[must_use]
    pub fn from_image_id(pin: &ImageId) -> Option<Self> {
        let text = pin.0.strip_prefix(PREFIX)?;
        let (digest, list) = text.split_once(':').unwrap_or((text, ""));
        let architectures: Vec<String> =
            list.split('+').filter(|text| !text.is_empty()).map(str::to_owned).collect();
        if !architectures.iter().all(|text| is_architecture(text)) {
            return None;
        }
        Some(Self { digest: digest.parse().ok()?, architectures })
    }

    /// Whether a pin claims to be an image of the cluster, valid or not.
    #[must_use]
    pub fn has_id_prefix(pin: &ImageId) -> bool {
        pin.0.starts_with(PREFIX)
    }
}

fn is_architecture(text: &str) -> bool {
    (1..=16).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

impl fmt::Display for ClusterImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.digest)?;
        if self.architectures.is_empty() {
            return Ok(());
        }
        write!(f, ":{}", self.architectures.join("+"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Option<ClusterImage> {
        ClusterImage::from_image_id(&ImageId(text.into()))
    }

    #[test]
    fn a_pin_has_the_digest_and_each_known_architecture_once() {
        let platforms = ["linux/arm64/v8", "unknown/unknown", "linux/amd64", "linux/amd64/v3", ""];
        let image = ClusterImage::new(BlobDigest([0xab; 32]), &platforms.map(str::to_owned));
        assert_eq!(image.to_string(), format!("cluster:sha256:{}:amd64+arm64", "ab".repeat(32)));
        assert_eq!(parse(&image.to_string()), Some(image));
        assert_eq!(parse(&ClusterImage::default().to_string()), Some(ClusterImage::default()));
    }

    #[test]
    fn ids_and_references_to_registries_are_no_images_of_the_cluster() {
        let digits = "ab".repeat(32);
        for text in ["sha256:#", "cluster@sha256:#", "cluster:sha256:ab", "cluster:sha256:#:a b"] {
            assert_eq!(parse(&text.replace('#', &digits)), None, "{text}");
        }
    }
}
