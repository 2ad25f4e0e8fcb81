//! `/v1/images/availability`: whether the other nodes can get an image of this node's engine, or need it to be shared.

use std::time::Duration;

use axum::{Extension, Json, extract::State, http::HeaderMap};
use fizz_model::{
    AccessRole, NodeId,
    registry::{self, familiar_name},
    url::percent_encode,
};
use fizz_runtime::{Credentials, DigestCache, Flavour, ImageInfo, Repository};
use fizz_wire as wire;
use tokio::time::timeout;

use super::images::{ImageQuery, credentials_of, header_credentials};
use crate::{
    access::{
        confinement::Trust,
        guard::Authenticated,
        image_rights::{may_inspect, require_own_name},
    },
    app::App,
    extract::QueryParams,
    members::fan_out,
    problem::ApiResult,
    render,
};

/// How long a registry may take to say whether it has an image.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn get(
    State(app): State<App>,
    trust: Trust,
    caller: Option<Extension<Authenticated>>,
    headers: HeaderMap,
    QueryParams(ImageQuery { reference }): QueryParams<ImageQuery>,
) -> ApiResult<Json<wire::ImageAvailability>> {
    let view = app.backend.view();
    let role = caller.map_or(AccessRole::Admin, |caller| caller.grant.role);
    let credentials = credentials_of(&reference, header_credentials(&headers)?);
    let mut members = view.alive_peers();
    members.retain(|node| view.state.nodes().get(node).is_some_and(|it| it.runtime.is_some()));
    let mut needs_sharing = false;
    if !members.is_empty()
        && let Some(image) = shareable_image(&app, trust, role, &reference).await?
    {
        needs_sharing = !was_pulled(&app, &reference, &image).await?
            && !is_on_all(&app, members, &reference, &image).await
            && !is_in_registry(&app, &reference, &image, credentials).await;
    }
    Ok(Json(wire::ImageAvailability { node: view.name_of(view.me), needs_sharing }))
}

/// The engine's image with this name, if the client may share it. No other client learns anything about the image.
async fn shareable_image(
    app: &App,
    trust: Trust,
    role: AccessRole,
    name: &str,
) -> ApiResult<Option<ImageInfo>> {
    if trust != Trust::Trusted
        || role < AccessRole::Deploy
        || name.contains('@')
        || require_own_name(app, trust, name).is_err()
    {
        return Ok(None);
    }
    let Some(image) = app.backend.runtime.image(name).await? else { return Ok(None) };
    // Otherwise the engine has taken the name for an id.
    let has_name =
        image.references.iter().any(|it| registry::local_name(it) == registry::local_name(name));
    let is_visible = may_inspect(app, role, name, &render::image(image.clone(), vec![]));
    Ok((has_name && is_visible).then_some(image))
}

/// Whether this node knows that the image is from a registry. Only Docker's classic image store gives a digest to no
/// other image; in its containerd image store, the digest is the id.
async fn was_pulled(app: &App, name: &str, image: &ImageInfo) -> ApiResult<bool> {
    if image.digests.is_empty() {
        return Ok(false);
    }
    let last_pull = app.backend.pull_times.last_pull(name).await;
    let last_change = image.tagged.unwrap_or_default().max(image.created);
    if last_pull.is_some_and(|time| time >= last_change) {
        return Ok(true);
    }
    let Some(docker) = app.backend.runtime.docker_api() else { return Ok(false) };
    Ok(docker.flavour().await? == Flavour::Docker
        && digests_in_repository(name, image).any(|digest| digest != &*image.id.0))
}

/// Whether all these members have the same image under this name, and would find it by its pin.
async fn is_on_all(app: &App, members: Vec<NodeId>, name: &str, image: &ImageInfo) -> bool {
    let path = format!("/v1/images/inspect?reference={}", percent_encode(name));
    let (copies, missing) =
        fan_out::fetch_documents::<wire::Image>(app, members, &path, &HeaderMap::new()).await;
    let is_same = |copy: &wire::Image| {
        let has_digest = |digest| copy.digests.iter().any(|it| it.ends_with(digest));
        copy.id == *image.id.0 && digests_in_repository(name, image).all(has_digest)
    };
    missing.is_empty() && copies.iter().all(|(_, copy)| is_same(copy))
}

/// Whether the registry in the image's name has the image, and lets the nodes pull it.
async fn is_in_registry(
    app: &App,
    name: &str,
    image: &ImageInfo,
    mut credentials: Option<Credentials>,
) -> bool {
    if credentials.is_none()
        && let Some(delivery) = &app.delivery
    {
        credentials = delivery.registry_login(name).await;
    }
    let cache = DigestCache::default();
    let Ok(repository) = Repository::of(name, credentials, &cache) else { return false };
    let question = async {
        for digest in digests_in_repository(name, image) {
            if repository.has(digest).await {
                return true;
            }
        }
        false
    };
    timeout(REGISTRY_TIMEOUT, question).await.unwrap_or(false)
}

/// The digests that the engine lists for an image in the repository of this name.
fn digests_in_repository<'a>(name: &'a str, image: &'a ImageInfo) -> impl Iterator<Item = &'a str> {
    let names = image.digests.iter().filter_map(|it| it.split_once('@'));
    names
        .filter(move |(repository, _)| familiar_name(repository) == familiar_name(name))
        .map(|(_, digest)| digest)
}
