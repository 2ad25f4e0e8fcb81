//! Stores the images of an archive: an OCI image layout, or the older format of `docker save`.
//!
//! Uncompressed layers are gzipped, which changes their manifests. A manifest that needs no change keeps its digest.

use std::collections::BTreeMap;

use fizz_model::registry::{
    manifest::strict::{Descriptor, Index, Manifest},
    oci::{DOCKER_MANIFEST, OCI_MANIFEST},
};
use flate2::read::GzEncoder;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::archive::{Archive, GZIP_MAGIC, ZSTD_MAGIC, invalid, other_compression, read_up_to};
use crate::{
    Digest, ImageName,
    error::RegistryError,
    manifest::{MANIFEST_BYTES_MAX, parse_manifest},
    store::{CHUNK_BYTES, Pin, Staged, Store},
};

const OCI_CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const OCI_LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const DOCKER_CONFIG: &str = "application/vnd.docker.container.image.v1+json";
const DOCKER_LAYER: &str = "application/vnd.docker.image.rootfs.diff.tar";

/// The maximum number of names and unnamed images in an archive.
const IMAGES_MAX: usize = 256;

/// How deep indexes may be nested.
const DEPTH_MAX: usize = 4;

pub(super) type Loaded = Vec<(Option<ImageName>, Digest)>;

/// An entry of `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedImage {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Config {
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<Digest>>,
}

/// A blob in the store.
#[derive(Clone)]
struct Stored {
    digest: Digest,
    size: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Compression {
    Gzip,
    Zstd,
}

impl Stored {
    fn descriptor(&self, media_type: &str) -> Value {
        json!({ "mediaType": media_type, "size": self.size, "digest": self.digest })
    }

    /// Makes a descriptor name this blob, and leaves its other keys.
    fn replace_in(&self, descriptor: &mut Value) {
        if let Some(descriptor) = descriptor.as_object_mut() {
            descriptor.insert("digest".to_owned(), json!(self.digest));
            descriptor.insert("size".to_owned(), json!(self.size));
            descriptor.shift_remove("data");
        }
    }
}

pub(super) struct Import<'a> {
    store: &'a Store,
    archive: &'a Archive,
    cancelled: &'a CancellationToken,
    /// The staged (temporary) files to store as they are. They are moved into the store last, as a file may be read
    /// more than once.
    files: BTreeMap<&'a Digest, &'a Staged>,
    /// The stored form of each manifest of an OCI layout, by its original digest. `None` if the archive lacks a part.
    manifests: BTreeMap<Digest, Option<Stored>>,
    pins: Vec<Pin>,
}

impl<'a> Import<'a> {
    pub(super) fn run(
        store: &'a Store,
        archive: &'a Archive,
        cancelled: &'a CancellationToken,
    ) -> Result<Loaded, RegistryError> {
        let (files, manifests, pins) = Default::default();
        let mut import = Self { store, archive, cancelled, files, manifests, pins };
        let mut images = import.oci_layout()?;
        if images.is_empty() {
            images = import.docker_layout()?;
        }
        if images.is_empty() {
            return Err(invalid(
                "it has no image in an `index.json` or a `manifest.json`; create it with `docker save`, not `docker export`",
            ));
        }
        for file in import.files.values() {
            import.check_cancelled()?;
            import.pins.push(store.blobs.commit(file)?);
        }
        for (_, digest) in &images {
            store.add(digest)?;
        }
        Ok(images)
    }

    fn oci_layout(&mut self) -> Result<Loaded, RegistryError> {
        let Some(file) = self.archive.file("index.json") else { return Ok(Vec::new()) };
        let descriptors = parse::<Index>(file, "index.json")?.manifests.unwrap_or_default();
        check_count(descriptors.len())?;
        let mut images = Vec::new();
        for descriptor in &descriptors {
            // containerd lists signatures and attestations beside the images that they are about.
            if descriptor.is_attestation()
                || descriptor.annotation("io.containerd.manifest.subject").is_some()
            {
                continue;
            }
            let stored = self.oci_manifest(descriptor, 0)?.ok_or_else(|| {
                invalid(format!(
                    "the image {} or one of its blobs is missing; Docker saves such an archive if it lacks the \
                     compressed form of a layer, so remove the image and those that share layers with it, and pull it \
                     again",
                    descriptor.digest
                ))
            })?;
            let image = (oci_name(descriptor)?, stored.digest);
            if !images.contains(&image) {
                images.push(image);
            }
        }
        Ok(images)
    }

    /// Stores a manifest with all that it names. `None` if the archive lacks a part of it, as it does for the platforms
    /// that a container engine has not pulled.
    fn oci_manifest(
        &mut self,
        descriptor: &Descriptor,
        depth: usize,
    ) -> Result<Option<Stored>, RegistryError> {
        if let Some(stored) = self.manifests.get(&descriptor.digest) {
            return Ok(stored.clone());
        }
        if depth > DEPTH_MAX {
            return Err(invalid(format!("its indexes are nested more than {DEPTH_MAX} deep")));
        }
        self.check_cancelled()?;
        let Some(file) = self.oci_blob(descriptor)? else { return Ok(None) };
        let bytes = read(file, &descriptor.digest.to_string())?;
        let manifest = parse_manifest(&bytes)?;
        let original: Value = serde_json::from_slice(&bytes).map_err(invalid)?;
        if !original.is_object() {
            return Err(invalid(format!("{} is not a JSON object", descriptor.digest)));
        }
        let document = match manifest.config {
            Some(_) => self.oci_image(&manifest, original.clone())?,
            None => self.oci_index(&manifest, original.clone(), depth)?,
        };
        let stored = match document {
            Some(document) if document == original => Some(self.keep(file)),
            Some(document) => Some(self.put(&document)?),
            None => None,
        };
        self.manifests.insert(descriptor.digest.clone(), stored.clone());
        Ok(stored)
    }

    fn oci_image(
        &mut self,
        manifest: &Manifest,
        mut document: Value,
    ) -> Result<Option<Value>, RegistryError> {
        let files = manifest.blobs().map(|blob| self.oci_blob(blob));
        let files = files.collect::<Result<Option<Vec<_>>, _>>()?;
        let Some([config, files @ ..]) = files.as_deref() else { return Ok(None) };
        self.keep(config);
        for (position, (layer, file)) in manifest.layers.iter().zip(files).enumerate() {
            if ![OCI_LAYER, DOCKER_LAYER].contains(&layer.media_type.as_str()) {
                self.keep(file);
                continue;
            }
            let (stored, compression) = self.layer(file)?;
            let descriptor = &mut document["layers"][position];
            stored.replace_in(descriptor);
            if let Some(media_type) = descriptor.get_mut("mediaType") {
                *media_type = layer_media_type(manifest.media_type, compression).into();
            }
        }
        Ok(Some(document))
    }

    fn oci_index(
        &mut self,
        index: &Manifest,
        mut document: Value,
        depth: usize,
    ) -> Result<Option<Value>, RegistryError> {
        let mut children = Vec::new();
        for (position, child) in index.manifests.iter().enumerate() {
            if let Some(stored) = self.oci_manifest(child, depth + 1)? {
                let mut descriptor = document["manifests"][position].take();
                if stored.digest != child.digest {
                    stored.replace_in(&mut descriptor);
                }
                children.push((child, stored.digest, descriptor));
            }
        }
        // An attestation names its manifest by digest, so it is dropped if that manifest has changed or is missing.
        let digests: Vec<String> =
            children.iter().map(|(_, digest, _)| digest.to_string()).collect();
        children.retain(|(child, ..)| {
            let subject = child.annotation("vnd.docker.reference.digest");
            subject.is_none_or(|subject| digests.iter().any(|digest| digest == subject))
        });
        if children.is_empty() {
            return Ok(None);
        }
        document["manifests"] = children.into_iter().map(|(.., descriptor)| descriptor).collect();
        Ok(Some(document))
    }

    fn oci_blob(&self, descriptor: &Descriptor) -> Result<Option<&'a Staged>, RegistryError> {
        let path = format!("blobs/sha256/{}", descriptor.digest.hex());
        match self.archive.file(&path) {
            Some(file) if file.digest != descriptor.digest || file.size != descriptor.size => {
                Err(invalid(format!("{path} does not match its digest and size")))
            }
            file => Ok(file),
        }
    }

    fn docker_layout(&mut self) -> Result<Loaded, RegistryError> {
        let Some(file) = self.archive.file("manifest.json") else { return Ok(Vec::new()) };
        let mut images = Vec::new();
        for image in parse::<Vec<SavedImage>>(file, "manifest.json")? {
            let tags = image.repo_tags.as_deref().unwrap_or_default();
            check_count(images.len() + tags.len().max(1))?;
            let names = tags.iter().map(|tag| tag.parse().map(Some).map_err(invalid));
            let names: Vec<_> =
                if tags.is_empty() { vec![None] } else { names.collect::<Result<_, _>>()? };
            let digest = self.docker_image(&image)?.digest;
            images.extend(names.into_iter().map(|name| (name, digest.clone())));
        }
        Ok(images)
    }

    fn docker_image(&mut self, image: &SavedImage) -> Result<Stored, RegistryError> {
        let archive = self.archive;
        let file = |path| archive.file(path).ok_or_else(|| invalid(format!("{path:?} is missing")));
        let config = file(&image.config)?;
        let name = image.config.trim_end_matches(".json").rsplit(['/', ':']).next();
        if name.and_then(Digest::from_hex).is_some_and(|named| named != config.digest) {
            return Err(invalid(format!(
                "{:?} does not match the digest in its name",
                image.config
            )));
        }
        let diff_ids = parse::<Config>(config, &image.config)?.rootfs.diff_ids.unwrap_or_default();
        let paths = image.layers.as_deref().unwrap_or_default();
        if paths.len() != diff_ids.len() {
            return Err(invalid(format!("{:?} lists a different number of layers", image.config)));
        }
        let mut layers = Vec::new();
        for (path, diff_id) in paths.iter().zip(&diff_ids) {
            let file = file(path)?;
            // The engine that pulls a compressed layer checks its content.
            if file.digest != *diff_id && compression(file)?.is_none() {
                return Err(invalid(format!(
                    "the layer {path:?} does not match the digest {diff_id}"
                )));
            }
            layers.push(self.layer(file)?);
        }
        // Podman reads Docker's health checks only from Docker's manifests, but these have no type for zstd.
        let has_zstd = layers.iter().any(|(_, compression)| *compression == Compression::Zstd);
        let (media_type, config_type) =
            if has_zstd { (OCI_MANIFEST, OCI_CONFIG) } else { (DOCKER_MANIFEST, DOCKER_CONFIG) };
        let layers = layers.iter().map(|(layer, compression)| {
            layer.descriptor(layer_media_type(media_type, *compression))
        });
        let document = json!({
            "schemaVersion": 2,
            "mediaType": media_type,
            "config": self.keep(config).descriptor(config_type),
            "layers": layers.collect::<Value>(),
        });
        self.put(&document)
    }

    /// Stores a layer, and gzips it unless it is compressed or known.
    fn layer(&mut self, file: &'a Staged) -> Result<(Stored, Compression), RegistryError> {
        if let Some(compression) = compression(file)? {
            return Ok((self.keep(file), compression));
        }
        let (pin, size) = match self.store.blobs.compressed(&file.digest) {
            Some(known) => known,
            None => self.compress(file)?,
        };
        Ok((self.hold(pin, size), Compression::Gzip))
    }

    fn compress(&self, file: &Staged) -> Result<(Pin, u64), RegistryError> {
        let blobs = &self.store.blobs;
        // The fastest level, as a user waits. The header has no time, so that all nodes write the same bytes.
        let mut input = GzEncoder::new(file.open()?, flate2::Compression::fast());
        let mut writer = blobs.create()?;
        loop {
            self.check_cancelled()?;
            let chunk = read_up_to(&mut input, CHUNK_BYTES)
                .map_err(|error| RegistryError::io("compress a layer", error))?;
            if chunk.is_empty() {
                break;
            }
            writer.append(&chunk)?;
        }
        let compressed = writer.finish();
        let pin = blobs.commit(&compressed)?;
        blobs.set_compressed(&file.digest, &compressed.digest)?;
        Ok((pin, compressed.size))
    }

    fn keep(&mut self, file: &'a Staged) -> Stored {
        self.files.insert(&file.digest, file);
        Stored { digest: file.digest.clone(), size: file.size }
    }

    fn put(&mut self, document: &Value) -> Result<Stored, RegistryError> {
        let text = document.to_string();
        let pin = self.store.blobs.put(text.as_bytes())?;
        Ok(self.hold(pin, text.len() as u64))
    }

    fn hold(&mut self, pin: Pin, size: u64) -> Stored {
        let digest = pin.digest().clone();
        self.pins.push(pin);
        Stored { digest, size }
    }

    fn check_cancelled(&self) -> Result<(), RegistryError> {
        if self.cancelled.is_cancelled() { Err(invalid("loading was cancelled")) } else { Ok(()) }
    }
}

/// The compression of a layer, by its first bytes.
fn compression(file: &Staged) -> Result<Option<Compression>, RegistryError> {
    let magic = read_up_to(&mut file.open()?, 6);
    let magic = magic.map_err(|error| RegistryError::io("read a layer", error))?;
    if magic.starts_with(&GZIP_MAGIC) {
        Ok(Some(Compression::Gzip))
    } else if magic.starts_with(&ZSTD_MAGIC) {
        Ok(Some(Compression::Zstd))
    } else if let Some(program) = other_compression(&magic) {
        Err(invalid(format!("a layer is compressed with {program}; use gzip or zstd")))
    } else {
        Ok(None)
    }
}

fn layer_media_type(manifest_type: &str, compression: Compression) -> &'static str {
    match (manifest_type, compression) {
        (DOCKER_MANIFEST, Compression::Gzip) => "application/vnd.docker.image.rootfs.diff.tar.gzip",
        (_, Compression::Gzip) => "application/vnd.oci.image.layer.v1.tar+gzip",
        (_, Compression::Zstd) => "application/vnd.oci.image.layer.v1.tar+zstd",
    }
}

/// The name of an image in an OCI layout. The standard annotation often has only a tag, which names no image.
fn oci_name(descriptor: &Descriptor) -> Result<Option<ImageName>, RegistryError> {
    let standard = descriptor.annotation("org.opencontainers.image.ref.name");
    let name = descriptor
        .annotation("io.containerd.image.name")
        .or(standard.filter(|name| name.contains([':', '/'])));
    name.filter(|name| !name.contains('@')).map(|name| name.parse().map_err(invalid)).transpose()
}

fn check_count(images: usize) -> Result<(), RegistryError> {
    if images > IMAGES_MAX {
        return Err(invalid(format!("it has more than {IMAGES_MAX} images or names")));
    }
    Ok(())
}

fn read(file: &Staged, name: &str) -> Result<Vec<u8>, RegistryError> {
    file.read_document()?
        .ok_or_else(|| invalid(format!("{name:?} is larger than {} MiB", MANIFEST_BYTES_MAX >> 20)))
}

fn parse<T: DeserializeOwned>(file: &Staged, name: &str) -> Result<T, RegistryError> {
    serde_json::from_slice(&read(file, name)?)
        .map_err(|why| invalid(format!("{name:?}: {:.400}", why.to_string())))
}
