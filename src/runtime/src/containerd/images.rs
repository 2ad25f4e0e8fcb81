//! Looks up, names and removes the images of the node.

use std::collections::BTreeSet;

use containerd_client::{
    services::v1::{
        CreateImageRequest, DeleteImageRequest, GetImageRequest, Image, ListImagesRequest,
        UpdateImageRequest,
    },
    types::Descriptor,
};
use fizz_model::{
    ImageId, Millis, WallTime,
    registry::{
        Reference,
        manifest::tolerant::{BlobDescriptor, ImageDocument},
        oci::Platform,
    },
    spec::{HealthSpec, HealthTest},
};
use prost_types::FieldMask;

use super::{
    connect::Connection,
    content,
    errors::{CallError, error_context},
    metadata,
    oci::{self, Healthcheck, ImageConfig},
};
use crate::{ImageInfo, RuntimeError};

/// The maximum depth of nested image indexes (multi-platform lists of manifests).
pub(super) const INDEX_DEPTH_MAX: usize = 4;

/// The label with the name that an image had before the name was given to a newer one.
const PREVIOUS_NAME_LABEL: &str = "fizz.former";

/// An image, with everything that is needed to create containers from it.
#[derive(Clone, Debug)]
pub(super) struct ResolvedImage {
    /// The digest of its configuration, which is Docker's id for it, too.
    pub(super) id: String,
    /// One of its names in containerd.
    pub(super) name: String,
    /// The blob that the name refers to: a manifest, or a list of them.
    pub(super) target: Descriptor,
    /// The digest of its manifest.
    pub(super) manifest: String,
    /// The image's configuration.
    pub(super) config: ImageConfig,
    /// The image's layers, the lowest first.
    pub(super) layers: Vec<BlobDescriptor>,
}

/// Looks up an image by any of its names or by its id. Without a platform, an image for this machine is preferred to
/// others.
pub(super) async fn resolve(
    connection: &Connection,
    text: &str,
    platform: Option<&str>,
) -> Result<Option<ResolvedImage>, RuntimeError> {
    let to_runtime_error =
        |error| connection.error(error, &error_context("look for", "image", text));
    let requested = platform.map(Platform::parse);
    let requested = requested.as_ref();
    if let Ok(reference) = Reference::parse(text) {
        match connection.call(GetImageRequest { name: reference.full() }).await {
            Ok(response) => {
                let image = response.image.unwrap_or_default();
                return read_image(connection, &image, requested)
                    .await
                    .map(Some)
                    .map_err(to_runtime_error);
            }
            Err(CallError::NotFound(_)) => {}
            Err(error) => return Err(to_runtime_error(error)),
        }
        if let Some(digest) = &reference.digest {
            let filter = format!("target.digest=={digest}");
            let images = list(connection, vec![filter]).await.map_err(to_runtime_error)?;
            if let Some(image) = images.first() {
                return read_image(connection, image, requested)
                    .await
                    .map(Some)
                    .map_err(to_runtime_error);
            }
        }
    }
    let hex = text.strip_prefix("sha256:").unwrap_or(text);
    let may_be_id = hex.len() >= 12 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !may_be_id {
        return Ok(None);
    }
    for image in list(connection, Vec::new()).await.map_err(to_runtime_error)? {
        let Ok(found) = read_image(connection, &image, requested).await else { continue };
        if found.id.strip_prefix("sha256:").is_some_and(|digest| digest.starts_with(hex)) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Gives an image another name.
pub(super) async fn tag(
    connection: &Connection,
    text: &str,
    name: &str,
) -> Result<(), RuntimeError> {
    let found = resolve(connection, text, None)
        .await?
        .ok_or_else(|| RuntimeError::NotFound { kind: "image", name: text.to_owned() })?;
    let named = set_name(connection, &Reference::parse(name)?.full(), found.target).await;
    named.map_err(|error| connection.error(error, &error_context("tag", "image", text)))
}

/// The names with tags of all images.
pub(super) async fn tagged_names(connection: &Connection) -> Result<Vec<String>, RuntimeError> {
    let images = list(connection, Vec::new()).await;
    let images = images.map_err(|error| {
        connection.error(error, &error_context("list", "images of", "the node"))
    })?;
    let references = images.iter().filter_map(|image| Reference::parse(&image.name).ok());
    Ok(references
        .filter(|reference| reference.digest.is_none())
        .map(|reference| reference.familiar())
        .collect())
}

/// Makes a name refer to an image, also if it refers to another one now.
pub(super) async fn set_name(
    connection: &Connection,
    name: &str,
    target: Descriptor,
) -> Result<(), CallError> {
    let digest = target.digest.clone();
    let image = Some(Image { name: name.to_owned(), target: Some(target), ..Image::default() });
    match connection
        .call(CreateImageRequest { image: image.clone(), source_date_epoch: None })
        .await
    {
        Err(CallError::AlreadyExists(_)) => {
            keep_previous(connection, name, &digest).await?;
            let update_mask = Some(FieldMask { paths: vec!["target".to_owned()] });
            connection
                .call(UpdateImageRequest { image, update_mask, source_date_epoch: None })
                .await
                .map(drop)
        }
        result => result.map(drop),
    }
}

/// Keeps a tag's current image under its digest before the tag moves, so that a rollback can use it. Older images of
/// the tag are removed, unless a container uses them.
async fn keep_previous(
    connection: &Connection,
    name: &str,
    new_digest: &str,
) -> Result<(), CallError> {
    let previous = connection.call(GetImageRequest { name: name.to_owned() }).await?.image;
    let previous =
        previous.and_then(|image| image.target).filter(|target| target.digest != new_digest);
    let (Some(target), Ok(reference)) = (previous, Reference::parse(name)) else { return Ok(()) };
    let by_digest = reference.with_digest(&target.digest).full();
    let labels = [(PREVIOUS_NAME_LABEL.to_owned(), name.to_owned())].into();
    let image = Image { name: by_digest.clone(), labels, target: Some(target), ..Image::default() };
    match connection.call(CreateImageRequest { image: Some(image), source_date_epoch: None }).await
    {
        Ok(_) | Err(CallError::AlreadyExists(_)) => {}
        Err(error) => return Err(error),
    }
    for old_image in
        list(connection, vec![format!("labels.\"{PREVIOUS_NAME_LABEL}\"==\"{name}\"")]).await?
    {
        let Ok(found) = read_image(connection, &old_image, None).await else { continue };
        if old_image.name != by_digest
            && matches!(metadata::user_of_image(connection, &found.id).await, Ok(None))
        {
            connection
                .call(DeleteImageRequest { name: old_image.name, sync: false, target: None })
                .await?;
        }
    }
    Ok(())
}

async fn list(connection: &Connection, filters: Vec<String>) -> Result<Vec<Image>, CallError> {
    Ok(connection.call(ListImagesRequest { filters }).await?.images)
}

/// Reads the manifest and the configuration of an image for a platform.
async fn read_image(
    connection: &Connection,
    image: &Image,
    requested: Option<&Platform>,
) -> Result<ResolvedImage, CallError> {
    let target = image.target.clone().unwrap_or_default();
    let mut digest = target.digest.clone();
    for _ in 0..INDEX_DEPTH_MAX {
        let document: ImageDocument = content::read_json(connection, &digest).await?;
        if let Some(manifests) = &document.manifests {
            digest = select_digest(connection, image, manifests, requested).await?;
            continue;
        }
        let config = document.config.ok_or_else(|| {
            CallError::Other(format!("{digest} is not an image: it has no configuration"))
        })?;
        let image_config: ImageConfig = content::read_json(connection, &config.digest).await?;
        if let Some(requested) =
            requested.filter(|platform| !image_config.platform.matches(platform))
        {
            let name = &image.name;
            let actual = &image_config.platform;
            return Err(CallError::Other(format!("{name} is for {actual}, not for {requested}")));
        }
        return Ok(ResolvedImage {
            config: image_config,
            id: config.digest,
            name: image.name.clone(),
            target,
            manifest: digest,
            layers: document.layers,
        });
    }
    Err(CallError::Other(format!("the image indexes of {} are nested too deeply", image.name)))
}

/// The digest of the manifest for a platform. Without a platform, only manifests in the store are considered.
async fn select_digest(
    connection: &Connection,
    image: &Image,
    manifests: &[BlobDescriptor],
    requested: Option<&Platform>,
) -> Result<String, CallError> {
    if let Some(requested) = requested {
        let found = oci::select_manifest(manifests, requested).map(|blob| blob.digest.clone());
        return found.ok_or_else(|| {
            CallError::Other(format!("{} has no image for {requested}", image.name))
        });
    }
    for blob in
        oci::select_manifest(manifests, &oci::current_platform()).into_iter().chain(manifests)
    {
        if content::exists(connection, &blob.digest).await? {
            return Ok(blob.digest.clone());
        }
    }
    Err(CallError::Other(format!("the content of {} is missing; pull it again", image.name)))
}

pub(super) async fn image(
    connection: &Connection,
    text: &str,
) -> Result<Option<ImageInfo>, RuntimeError> {
    let Some(found) = resolve(connection, text, None).await? else { return Ok(None) };
    let names = names(connection, &found.id).await?;
    let mut references = BTreeSet::new();
    let mut digests = BTreeSet::new();
    for (name, target) in names {
        let Ok(reference) = Reference::parse(&name) else { continue };
        if reference.digest.is_none() {
            references.insert(reference.familiar());
        }
        digests.insert(reference.with_digest(&target.digest).familiar());
    }
    let defaults = found.config.config.unwrap_or_default();
    let command = [defaults.entrypoint, defaults.cmd].into_iter().flatten().flatten();
    let created = found.config.created.and_then(|text| text.parse::<jiff::Timestamp>().ok());
    let created = created.and_then(|time| u64::try_from(time.as_millisecond()).ok());
    Ok(Some(ImageInfo {
        id: ImageId(found.id.into()),
        references: references.into_iter().collect(),
        digests: digests.into_iter().collect(),
        repositories: Vec::new(),
        tagged: None,
        // The size of the compressed layers, as they are stored.
        size_bytes: found.layers.iter().filter_map(|layer| u64::try_from(layer.size).ok()).sum(),
        created: WallTime(created.unwrap_or_default()),
        platform: found.config.platform.to_string(),
        health: defaults.healthcheck.and_then(health_spec),
        stop_signal: defaults.stop_signal.filter(|text| !text.is_empty()),
        command: command.collect(),
    }))
}

/// Every name of an image, and the blob that each refers to.
async fn names(
    connection: &Connection,
    id: &str,
) -> Result<Vec<(String, Descriptor)>, RuntimeError> {
    let mut names = Vec::new();
    let images = list(connection, Vec::new())
        .await
        .map_err(|error| connection.error(error, &error_context("list", "images of", id)))?;
    for image in images {
        // Images that cannot be read are skipped: blobs may be missing.
        let Ok(found) = read_image(connection, &image, None).await else { continue };
        if found.id == id {
            names.push((image.name, found.target));
        }
    }
    Ok(names)
}

/// The health check of an image, by Docker's rules: without a test there is none, and 0 means not set.
fn health_spec(check: Healthcheck) -> Option<HealthSpec> {
    let test = HealthTest::from_list(&check.test)?;
    let duration = |nanos: u64| (nanos > 0).then_some(Millis(nanos / 1_000_000));
    Some(HealthSpec {
        test: Some(test),
        interval: duration(check.interval),
        timeout: duration(check.timeout),
        retries: (check.retries > 0).then_some(check.retries),
        start_period: duration(check.start_period),
        start_interval: duration(check.start_interval),
    })
}

/// Removes an image. If `text` is a name, only that name is removed. The image itself is removed with its last name. If
/// `text` is an id, all names are removed.
pub(super) async fn remove(connection: &Connection, text: &str) -> Result<(), RuntimeError> {
    let error_context = error_context("remove", "image", text);
    let Some(found) = resolve(connection, text, None).await? else { return Ok(()) };
    let names: BTreeSet<String> =
        names(connection, &found.id).await?.into_iter().map(|(name, _)| name).collect();
    let given_name = Reference::parse(text)
        .ok()
        .map(|reference| reference.full())
        .filter(|text| names.contains(text));
    let has_digest = |name: &&String| name.contains("@sha256:");
    let (removed, remaining): (Vec<&String>, Vec<&String>) = match &given_name {
        // Names with a digest are removed together with the last name that has a tag.
        Some(name) if names.iter().filter(|name| !has_digest(name)).count() > 1 => {
            names.iter().partition(|known| *known == name)
        }
        Some(_) | None => (names.iter().collect(), Vec::new()),
    };
    if remaining.is_empty()
        && let Some(user) = metadata::user_of_image(connection, &found.id).await?
    {
        return Err(error_context.conflict(format!("in use by container {user}; remove it first")));
    }
    for name in removed {
        let call = DeleteImageRequest { name: name.clone(), sync: true, target: None };
        match connection.call_with_long_timeout(call).await {
            Ok(_) | Err(CallError::NotFound(_)) => {}
            Err(error) => return Err(connection.error(error, &error_context)),
        }
    }
    Ok(())
}
