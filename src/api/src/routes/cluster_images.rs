//! `/v1/cluster/images`: the images that the nodes store themselves, so that no registry is needed.

use std::time::Duration;

use axum::{Json, extract::State, http::HeaderMap, response::Response};
use fizz_model::{ClusterImage, ImageId};
use fizz_node::retained_images;
use fizz_registry::ImageName;
use fizz_wire as wire;
use futures_util::future::join_all;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio_util::io::StreamReader;
use utoipa::IntoParams;

use super::{
    image_availability,
    images::{self, QUEUED_STEPS_MAX, progress_stream},
    nodes::require_this_node,
};
use crate::{
    access::{
        confinement::Trust,
        image_rights::{require_own_name, retain_visible},
        rights::{
            RouteScope::{Cluster, Common, Engine},
            deploy, read,
        },
    },
    app::App,
    extract::{self, NDJSON, PathParams, QueryParams, Tar},
    lookup,
    members::{
        fan_out::{self, Scope},
        stored_images::{collect, require_support, store_error},
    },
    problem::{ApiError, ApiResult},
    render,
    table::Route,
};

/// The path at which other nodes prune their images.
const PRUNE_PATH: &str = "/v1/cluster/images/prune";

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/cluster/images", read(Common), list)
            .summary("Lists the images in the nodes' own image stores")
            .list_response::<wire::ClusterImage>("Images"),
        Route::post("/v1/cluster/images", deploy(Common), load)
            .summary("Adds the images in a Docker or OCI archive to the cluster")
            .query::<LoadQuery>()
            .tar_body()
            .list_response::<wire::ClusterImage>("The archive's images"),
        Route::post(PRUNE_PATH, deploy(Cluster), prune)
            .summary("Removes images that no deployment or past version uses")
            .list_response::<wire::PrunedImages>("The images removed from each node"),
        Route::get("/v1/images/availability", read(Common), image_availability::get)
            .summary("Shows whether an image of the node must be added to the cluster")
            .query::<images::ImageQuery>()
            .header(wire::header::CREDENTIALS, "A base64-encoded JSON list of RegistryCredentials")
            .response::<wire::ImageAvailability>("200", "The image's availability"),
        Route::post("/v1/nodes/{id}/images/build", deploy(Engine), images::build_on_node)
            .on_named_node()
            .summary("Builds an image on a node")
            .query::<images::BuildQuery>()
            .header(wire::header::CREDENTIALS, "A base64-encoded JSON list of RegistryCredentials")
            .tar_body()
            .stream_response::<wire::Progress>(NDJSON, "Progress, ending in `image` or `error`"),
        Route::post("/v1/nodes/{id}/images/share", deploy(Engine), share)
            .on_named_node()
            .summary("Adds an image from a node's container runtime to the cluster")
            .json_body::<wire::ShareImage>()
            .stream_response::<wire::Progress>(NDJSON, "Progress, ending in `image` or `error`"),
    ]
}

async fn list(
    State(app): State<App>,
    trust: Trust,
    scope: Scope,
) -> ApiResult<(HeaderMap, Json<Vec<wire::ClusterImage>>)> {
    let (mut images, warnings) = collect(&app, scope).await?;
    // A member's list is filtered by the node that merges the lists.
    if scope == Scope::Cluster {
        retain_visible(&app, trust, &mut images);
    }
    Ok((fan_out::warning_headers(&warnings), Json(images)))
}

/// The name for a loaded image.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct LoadQuery {
    /// The name for the archive's only image, instead of the names in the archive.
    name: Option<String>,
}

async fn load(
    State(app): State<App>,
    trust: Trust,
    QueryParams(query): QueryParams<LoadQuery>,
    Tar(archive): Tar,
) -> ApiResult<Json<Vec<wire::ClusterImage>>> {
    require_support(&app)?;
    let name = query.name.as_deref().map(parse_name).transpose()?;
    if let Some(name) = &name {
        require_own_name(&app, trust, &name.to_string())?;
    }
    let _permit = app.stream_permit()?;
    let store = app.backend.images.registry().store();
    let loaded = store.load(StreamReader::new(archive)).await.map_err(store_error)?;
    let mut digests: Vec<_> = loaded.iter().map(|(_, digest)| digest).collect();
    digests.sort();
    digests.dedup();
    if name.is_some() && digests.len() != 1 {
        let problem = format!("name: the archive contains {} images; omit the name", digests.len());
        return Err(ApiError::Invalid(vec![problem]));
    }
    if name.is_none() {
        for own_name in loaded.iter().filter_map(|(own_name, _)| own_name.as_ref()) {
            require_own_name(&app, trust, &own_name.to_string())?;
        }
    }
    let now = (app.backend.clock)().wall;
    for (own_name, digest) in &loaded {
        if let Some(name) = name.as_ref().or(own_name.as_ref()) {
            store.set_name(name, digest, now).await.map_err(store_error)?;
        }
    }
    let view = app.backend.view();
    let mut images = vec![];
    for digest in &digests {
        let image = store.image(digest).await.map_err(store_error)?;
        images.extend(image.map(|image| render::stored_image(&view, image)));
    }
    // Another project may have the same image under its own name.
    if !app.projects.is_all() {
        for image in &mut images {
            image.names.retain(|entry| require_own_name(&app, trust, &entry.name).is_ok());
        }
    }
    Ok(Json(images))
}

/// Copies an image from a node's container engine to the cluster's image store.
async fn share(
    State(app): State<App>,
    trust: Trust,
    PathParams(node): PathParams<String>,
    extract::Json(request): extract::Json<wire::ShareImage>,
) -> ApiResult<Response> {
    let view = app.backend.view();
    require_this_node(&view, lookup::node(&view, &node)?.0)?;
    require_support(&app)?;
    let name = parse_name(&request.name)?;
    require_own_name(&app, trust, &request.name)?;
    if trust != Trust::Trusted
        && let Some(id) = &request.id
    {
        let named = app.backend.runtime.image(&request.name).await?;
        if named.is_none_or(|image| *image.id.0 != **id) {
            let why = "the node has another image under it".to_owned();
            return Err(ApiError::ForeignImage { name: request.name, why });
        }
    }
    let permit = app.stream_permit()?;
    let images = app.backend.images.clone();
    let clock = app.backend.clock.clone();
    let (progress, steps) = mpsc::channel(QUEUED_STEPS_MAX);
    let task = async move {
        let image = request.id.unwrap_or(request.name);
        let stored = images.export(&image, &name, move || clock().wall, progress).await?;
        Ok(ImageId(
            ClusterImage::new((&stored.digest).into(), &stored.platforms).to_string().into(),
        ))
    };
    Ok(app.stream_lines(permit, progress_stream(Box::pin(task), steps)))
}

async fn prune(
    State(app): State<App>,
    scope: Scope,
) -> ApiResult<(HeaderMap, Json<Vec<wire::PrunedImages>>)> {
    require_support(&app)?;
    let view = app.backend.view();
    if view.cluster.as_ref().is_some_and(|cluster| !cluster.ready) {
        return Err(ApiError::NotReady(vec!["it may not know all deployments yet".into()]));
    }
    let retained = retained_images(&view.state);
    let members = scope.members_to_ask(&view);
    let requests = members.iter().map(|node| {
        fan_out::post_to_member::<Vec<wire::PrunedImages>>(&app, *node, PRUNE_PATH, &())
    });
    let (own, others) = tokio::join!(
        app.backend.images.collect_garbage(&retained, Duration::ZERO),
        join_all(requests)
    );
    let own = own.map_err(store_error)?;
    let digests = own.images.iter().map(ToString::to_string).collect();
    let mut pruned =
        vec![wire::PrunedImages { node: view.name_of(view.me), digests, bytes: own.bytes }];
    let mut warnings = vec![];
    for (node, result) in members.into_iter().zip(others) {
        match result {
            Ok(list) => pruned.extend(list),
            Err(error) => {
                warnings.push(format!("could not prune node {}: {error}", view.name_of(node)))
            }
        }
    }
    pruned.sort_by(|a, b| a.node.cmp(&b.node));
    Ok((fan_out::warning_headers(&warnings), Json(pruned)))
}

fn parse_name(text: &str) -> ApiResult<ImageName> {
    text.parse().map_err(|error| ApiError::Invalid(vec![format!("name: {error}")]))
}
