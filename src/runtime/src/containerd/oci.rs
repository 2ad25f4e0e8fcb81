//! What containerd needs of an image (OCI image specification 1.1): its configuration, the manifest for a platform, and the
//! ids of its layers.

use std::collections::BTreeMap;

use containerd_client::types::Descriptor;
use fizz_model::registry::{Digest, manifest::tolerant::BlobDescriptor, oci::Platform};
use serde::Deserialize;

/// An image's configuration.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ImageConfig {
    pub(super) created: Option<String>,
    #[serde(flatten)]
    pub(super) platform: Platform,
    pub(super) config: Option<ContainerDefaults>,
    pub(super) rootfs: RootFs,
}

/// The digests of the uncompressed layers.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RootFs {
    pub(super) diff_ids: Vec<String>,
}

/// The image's defaults for settings that a service does not have.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct ContainerDefaults {
    pub(super) user: Option<String>,
    pub(super) env: Option<Vec<String>>,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) cmd: Option<Vec<String>>,
    pub(super) volumes: Option<BTreeMap<String, serde_json::Value>>,
    pub(super) working_dir: Option<String>,
    pub(super) labels: Option<BTreeMap<String, String>>,
    pub(super) stop_signal: Option<String>,
    pub(super) healthcheck: Option<Healthcheck>,
}

/// Docker's `HEALTHCHECK`; times in nanoseconds.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Healthcheck {
    pub(super) test: Vec<String>,
    pub(super) interval: u64,
    pub(super) timeout: u64,
    pub(super) start_period: u64,
    pub(super) start_interval: u64,
    pub(super) retries: u32,
}

/// The platform of this machine.
pub(super) fn current_platform() -> Platform {
    Platform::parse(&format!("linux/{}", std::env::consts::ARCH))
}

/// Converts a descriptor into containerd's format.
pub(super) fn containerd_descriptor(blob: &BlobDescriptor) -> Descriptor {
    Descriptor {
        media_type: blob.media_type.clone(),
        digest: blob.digest.clone(),
        size: blob.size,
        ..Descriptor::default()
    }
}

/// Selects the manifest for a platform: the first that matches.
pub(super) fn select_manifest<'a>(
    manifests: &'a [BlobDescriptor],
    requested: &Platform,
) -> Option<&'a BlobDescriptor> {
    let matches = |blob: &&BlobDescriptor| {
        blob.platform.as_ref().is_none_or(|platform| platform.matches(requested))
    };
    // A manifest that names its platform is preferred to one that does not.
    manifests
        .iter()
        .filter(|blob| blob.platform.is_some())
        .find(matches)
        .or_else(|| manifests.iter().find(matches))
}

/// The chain ids of an image's layers, the lowest first. Each one identifies a layer together with those below it
/// (image specification, "Layer ChainID").
pub(super) fn chain_ids(diff_ids: &[String]) -> Vec<String> {
    let mut chain_ids: Vec<String> = Vec::new();
    for id in diff_ids {
        chain_ids.push(match chain_ids.last() {
            None => id.clone(),
            Some(parent) => Digest::of(format!("{parent} {id}").as_bytes()).to_string(),
        });
    }
    chain_ids
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifest_for_this_machine_is_found() {
        let manifest = |platform: &str| BlobDescriptor {
            platform: Some(Platform::parse(platform)),
            digest: platform.to_owned(),
            ..BlobDescriptor::default()
        };
        let list = [manifest("linux/amd64"), manifest("linux/arm/v7"), manifest("linux/arm64")];
        for (requested, expected) in [
            ("linux/x86_64", Some("linux/amd64")),
            ("linux/arm64/v8", Some("linux/arm64")),
            ("linux/arm", Some("linux/arm/v7")),
            ("linux/arm/v6", None),
            ("linux/riscv64", None),
        ] {
            let selected = select_manifest(&list, &Platform::parse(requested))
                .map(|blob| blob.digest.as_str());
            assert_eq!(selected, expected, "{requested}");
        }
    }

    #[test]
    fn a_chain_id_depends_on_all_lower_layers() {
        let ids = ["sha256:a".to_owned(), "sha256:b".to_owned()];
        let chain_ids = chain_ids(&ids);
        assert_eq!(chain_ids[0], "sha256:a");
        assert_eq!(chain_ids[1], Digest::of(b"sha256:a sha256:b").to_string());
        assert_eq!(
            Digest::of(b"").to_string(),
            "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        );
    }
}
