//! `/v1/volume-backups`: makes, lists, restores and removes backups of volumes, on the node that has the data.
//!
//! Requests may name paths of nodes and servers that nodes connect to, which is for administrators. The role `deploy` may
//! only list and restore the backups that a project has configured.

use axum::{
    Extension,
    body::Body,
    extract::State,
    http::header,
    response::{IntoResponse, Response},
};
use fizz_cluster::access::{Target, authorize};
use fizz_model::{
    AccessRole, NodeId, WallTime,
    spec::{BackupCredential, BackupRepository, S3Options},
};
use fizz_node::{BackupSource, NodeView};
use fizz_storage::restic::Credentials;
use fizz_wire::{self as wire, VolumeBackupRequest};
use serde::Serialize;
use tokio::sync::oneshot;

use crate::{
    access::{
        guard::Authenticated,
        rights::{ADMIN, RouteScope::Cluster, deploy},
    },
    app::App,
    backend::volume_backups::{
        BackupAction, BackupJob, BackupOptions, BackupReply, RESTORE_PATH as RESTORE,
        SHORT_ID_DIGITS, find_backup,
    },
    consent,
    extract::Json,
    lookup,
    members::{client, fan_out::Scope},
    problem::{ApiError, ApiResult},
    render::protection::protections,
    table::Route,
};

const CREATE: &str = "/v1/volume-backups";
const CHECK: &str = "/v1/volume-backups/check";
const LIST: &str = "/v1/volume-backups/list";
const REMOVE: &str = "/v1/volume-backups/remove";

/// The word for a restore's default snapshot, as in restic.
const LATEST: &str = "latest";

const NAME_CHARS_MAX: usize = 64;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(CREATE, deploy(Cluster), overview)
            .summary("Lists the volumes and paths that have backups configured, or that are lost")
            .list_response::<wire::VolumeProtection>("Volumes and paths"),
        Route::post(CHECK, ADMIN, check)
            .summary("Tests the repository of a volume or path without making a backup, and creates it if it is new")
            .json_body::<VolumeBackupRequest>()
            .response::<wire::VolumeBackupChecked>("200", "The repository"),
        Route::post(CREATE, ADMIN, create)
            .planned()
            .summary("Backs up a volume or path with restic, and responds when the backup is complete")
            .json_body::<VolumeBackupRequest>()
            .response::<wire::VolumeBackedUp>("200", "The backup"),
        Route::post(LIST, deploy(Cluster), list)
            .summary("Lists the backups of a volume or path, oldest first")
            .json_body::<VolumeBackupRequest>()
            .list_response::<wire::VolumeSnapshot>("Backups"),
        Route::post(RESTORE, deploy(Cluster), restore)
            .planned()
            .summary("Restores a volume or path, and sets its current data aside. Running services need `stop`")
            .json_body::<VolumeBackupRequest>()
            .response::<wire::VolumeRestored>("200", "The backup, and the location of the previous data"),
        Route::post(REMOVE, ADMIN, remove)
            .planned()
            .summary("Removes one backup of a volume or path from its repository")
            .json_body::<VolumeBackupRequest>()
            .response::<wire::VolumeBackupRemoved>("200", "The backup"),
    ]
}

async fn overview(State(app): State<App>) -> ApiResult<Response> {
    Ok(axum::Json(protections(&app.backend.view())).into_response())
}

async fn check(
    State(app): State<App>,
    Json(request): Json<VolumeBackupRequest>,
) -> ApiResult<Response> {
    refuse_restore_fields(&request)?;
    let request = for_one_member(&app.backend.view(), request)?;
    let node = DataNodes::find(&app.backend.view(), &request)?.choose_node(false)?;
    run(&app, node, CHECK, request, BackupAction::Check).await
}

async fn create(
    State(app): State<App>,
    Json(request): Json<VolumeBackupRequest>,
) -> ApiResult<Response> {
    refuse_restore_fields(&request)?;
    request.name.as_deref().map_or(Ok(()), check_name)?;
    let request = for_one_member(&app.backend.view(), request)?;
    let node = DataNodes::find(&app.backend.view(), &request)?.choose_node(false)?;
    if app.is_plan() {
        return run(&app, node, CREATE, request, BackupAction::PlanCreate).await;
    }
    run(&app, node, CREATE, request, BackupAction::Create).await
}

async fn list(
    State(app): State<App>,
    caller: Option<Extension<Authenticated>>,
    Json(request): Json<VolumeBackupRequest>,
) -> ApiResult<Response> {
    require_configured(&app, caller.as_deref(), &request)?;
    refuse_restore_fields(&request)?;
    let node = DataNodes::find(&app.backend.view(), &request)?.any_node();
    run(&app, node, LIST, request, BackupAction::List).await
}

async fn restore(
    State(app): State<App>,
    caller: Option<Extension<Authenticated>>,
    Json(request): Json<VolumeBackupRequest>,
) -> ApiResult<Response> {
    require_configured(&app, caller.as_deref(), &request)?;
    let from = parse_source(request.from.as_ref().unwrap_or(&request.volume))?;
    let snapshot = request.snapshot.clone().filter(|id| id != LATEST);
    let view = app.backend.view();
    let nodes = DataNodes::find(&view, &request)?;
    let is_group = view.group_volume(&request.volume).is_some();
    let node = if is_group { nodes.any_node() } else { nodes.choose_node(true)? };
    if app.is_plan() {
        return run(&app, node, RESTORE, request, |reply| BackupAction::PlanRestore {
            from,
            snapshot,
            reply,
        })
        .await;
    }
    run(&app, node, RESTORE, request, |reply| BackupAction::Restore { from, snapshot, reply }).await
}

async fn remove(
    State(app): State<App>,
    scope: Scope,
    Json(request): Json<VolumeBackupRequest>,
) -> ApiResult<Response> {
    let (Some(snapshot), None) = (request.snapshot.clone(), &request.from) else {
        return Err(invalid("a removal needs `snapshot`, and takes no `from`".to_owned()));
    };
    let node = DataNodes::find(&app.backend.view(), &request)?.any_node();
    if app.is_plan() {
        return plan_removal(&app, node, request, &snapshot).await;
    }
    // A member that passes the request on has checked it.
    if scope == Scope::Cluster {
        consent::check_backup_deletion(&app, &request.volume, &snapshot)?;
    }
    run(&app, node, REMOVE, request, |reply| BackupAction::Remove { snapshot, reply }).await
}

/// Finds the backup that a removal means among the listed ones.
async fn plan_removal(
    app: &App,
    node: NodeId,
    request: VolumeBackupRequest,
    text: &str,
) -> ApiResult<Response> {
    let (reply, result) = oneshot::channel();
    let job = parse_job(&request, REMOVE, BackupAction::List(reply))?;
    if node != app.backend.view().me {
        return forward(app, node, &app.path_at_member(REMOVE), request).await;
    }
    let source = job.source.clone();
    let backups = carry_out(app, job, result).await?;
    let backup = find_backup(
        &backups,
        |it| (it.id.as_str(), it.name.as_deref()),
        &source,
        text,
        SHORT_ID_DIGITS,
    )
    .map_err(ApiError::BackupFailed)?;
    let time = WallTime(backup.created_ms).utc().strftime("%Y-%m-%d %H:%M UTC");
    let step = format!("Fizz removes the backup {:.8} of {source}, from {time}", backup.id);
    Ok(axum::Json(wire::ActionPlan { steps: vec![step], ..Default::default() }).into_response())
}

/// Turns a request to back up a group's volume into one for the member that stands for the group.
fn for_one_member(view: &NodeView, request: VolumeBackupRequest) -> ApiResult<VolumeBackupRequest> {
    let Some(volume) = view.group_volume(&request.volume) else { return Ok(request) };
    let node = request.node.as_deref().map(|text| lookup::node(view, text)).transpose()?;
    let Some(member) = volume.member_to_back_up(view, node.map(|(id, _)| id)) else {
        let place = request.node.as_deref().unwrap_or("a live node");
        return Err(ApiError::Conflict(format!(
            "no member has the data of `{}` on {place}; see `fizz volume ls`",
            request.volume
        )));
    };
    Ok(VolumeBackupRequest { volume: member.name, node: Some(member.node.to_string()), ..request })
}

/// Fails unless the caller is an administrator, or asks only about the configured backups of data, where it is.
fn require_configured(
    app: &App,
    caller: Option<&Authenticated>,
    request: &VolumeBackupRequest,
) -> ApiResult<()> {
    let Some(caller) = caller.filter(|caller| caller.grant.role < AccessRole::Admin) else {
        return Ok(());
    };
    let VolumeBackupRequest {
        volume,
        node,
        repository,
        secrets,
        from,
        s3_region,
        s3_bucket_lookup,
        ..
    } = request;
    let view = app.backend.view();
    let node = node
        .as_deref()
        .map(|text| lookup::node(&view, text))
        .transpose()?
        .map(|(id, _)| view.name_of(id));
    let is_configured = protections(&view).iter().any(|it| {
        (it.volume == *volume || it.group.as_ref().is_some_and(|group| group.volume == *volume))
            && it.repository.is_some()
            && node.iter().all(|node| it.nodes.contains(node))
    });
    let is_plain = secrets.is_empty()
        && [repository, from, s3_region, s3_bucket_lookup].iter().all(|it| it.is_none());
    if is_configured && is_plain {
        return Ok(());
    }
    let denied = authorize(&caller.grant, AccessRole::Admin, Target::Cluster);
    denied.map_err(|why| ApiError::Denied { token: caller.name.clone(), why })
}

fn check_name(name: &str) -> ApiResult<()> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        && name.len() <= NAME_CHARS_MAX
        && name != LATEST;
    is_valid.then_some(()).ok_or_else(|| {
        invalid(format!(
            "{name:?} can't be the name of a backup; use up to {NAME_CHARS_MAX} letters, digits, `_`, `.` and `-`, \
             begin with a letter or a digit, and do not use `{LATEST}`"
        ))
    })
}

fn refuse_restore_fields(request: &VolumeBackupRequest) -> ApiResult<()> {
    match request.snapshot.as_ref().or(request.from.as_ref()) {
        Some(_) => Err(invalid("`snapshot` and `from` apply only to a restore".to_owned())),
        None => Ok(()),
    }
}

/// The nodes that have a request's volume or path, by a snapshot of the replicated state.
struct DataNodes<'a> {
    view: &'a NodeView,
    source: BackupSource,
    requested: Option<NodeId>,
    living: Vec<NodeId>,
    dead: Vec<NodeId>,
}

impl<'a> DataNodes<'a> {
    fn find(view: &'a NodeView, request: &VolumeBackupRequest) -> ApiResult<Self> {
        let source = parse_source(&request.volume)?;
        let requested = request.node.as_deref().map(|text| lookup::node(view, text)).transpose()?;
        let holders = match view.group_volume(&request.volume) {
            Some(volume) => volume.intact_data().iter().map(|key| key.node).collect(),
            None => source.holders(view),
        };
        let (dead, living) = holders.into_iter().partition(|id| view.is_dead(*id));
        Ok(Self { view, source, requested: requested.map(|(id, _)| id), living, dead })
    }

    /// The node for a request that needs only the repository.
    fn any_node(&self) -> NodeId {
        self.requested.or(self.living.first().copied()).unwrap_or(self.view.me)
    }

    /// The node for a backup or a restore. Data that no node is known to have is looked for on this one.
    fn choose_node(&self, is_restore: bool) -> ApiResult<NodeId> {
        let names = |nodes: &[NodeId]| {
            nodes.iter().map(|id| self.view.name_of(*id)).collect::<Vec<_>>().join(", ")
        };
        let living = names(&self.living);
        let dead = names(&self.dead);
        let lost = self.source.lost_on(self.view);
        let is_intact = self.living.iter().any(|node| !lost.contains(node));
        let why = match (self.requested, &self.living[..]) {
            (_, [_, ..]) if self.source.is_moving(self.view) => {
                "is being moved; wait for the move to finish".to_owned()
            }
            (Some(node), nodes) if is_restore && is_intact && !nodes.contains(&node) => {
                format!("is on {living}, where its services would stay; restore it there")
            }
            (Some(node), _) | (None, &[node]) => return Ok(node),
            (None, []) if !is_restore && self.dead.is_empty() && !lost.is_empty() => {
                "is lost, because its node is no longer in the cluster".to_owned()
            }
            (None, []) if self.dead.is_empty() => return Ok(self.view.me),
            (None, []) if is_restore => {
                format!("is on {dead}, which is dead; choose another node with `--node`")
            }
            (None, []) => format!("is on {dead}, which is dead"),
            (None, _) => format!("is on {living}; choose one with `--node`"),
        };
        Err(ApiError::Conflict(format!("`{}` {why}", self.source)))
    }
}

/// Carries out a request on a node.
async fn run<T: Serialize>(
    app: &App,
    node: NodeId,
    path: &str,
    request: VolumeBackupRequest,
    action: impl FnOnce(BackupReply<T>) -> BackupAction,
) -> ApiResult<Response> {
    let (reply, result) = oneshot::channel();
    let job = parse_job(&request, path, action(reply))?;
    if node != app.backend.view().me {
        return forward(app, node, &app.path_at_member(path), request).await;
    }
    Ok(axum::Json(carry_out(app, job, result).await?).into_response())
}

/// The job for a request to the route with this path.
fn parse_job(
    request: &VolumeBackupRequest,
    path: &str,
    action: BackupAction,
) -> ApiResult<BackupJob> {
    let source = parse_source(&request.volume)?;
    let repository = parse_repository(request)?;
    let options = BackupOptions {
        verify: request.verify,
        new_repository: request.new_repository,
        stop_services: request.stop,
    };
    if (options.verify || options.new_repository || request.name.is_some()) && path != CREATE {
        return Err(invalid(
            "`name`, `verify` and `new_repository` apply only to a backup".to_owned(),
        ));
    }
    if request.stop && path != RESTORE {
        return Err(invalid("`stop` applies only to a restore".to_owned()));
    }
    Ok(BackupJob { source, repository, options, name: request.name.clone(), action })
}

/// Hands a job to this node's daemon, and waits for its result.
async fn carry_out<T>(
    app: &App,
    job: BackupJob,
    result: oneshot::Receiver<Result<T, String>>,
) -> ApiResult<T> {
    let _permit = app.stream_permit()?;
    app.backend.backup_jobs.send(job).await.map_err(|_| ApiError::NodeStopping)?;
    let result = result.await.map_err(|_| ApiError::NodeStopping)?;
    result.map_err(ApiError::BackupFailed)
}

/// Sends a request to another node. It names that node, and so is not forwarded again.
async fn forward(
    app: &App,
    node: NodeId,
    path: &str,
    request: VolumeBackupRequest,
) -> ApiResult<Response> {
    let unreachable = |why| ApiError::Unreachable { node: app.backend.view().name_of(node), why };
    let request = VolumeBackupRequest { node: Some(node.to_string()), ..request };
    let request = client::json_request(path, &request).map_err(ApiError::Internal)?;
    let permit = app.stream_permit()?;
    let stream = client::dial(app, node).await.map_err(unreachable)?;
    let exchange = client::exchange(stream, request, client::member_lost(app, node), Some(permit));
    let (mut head, body) = exchange.await.map_err(unreachable)?.into_parts();
    head.headers.remove(header::CONNECTION);
    head.extensions.clear();
    Ok(Response::from_parts(head, Body::new(body)))
}

fn parse_source(text: &str) -> ApiResult<BackupSource> {
    text.parse().map_err(invalid)
}

fn parse_repository(
    request: &VolumeBackupRequest,
) -> ApiResult<Option<(BackupRepository, Credentials)>> {
    let s3 = S3Options {
        region: request.s3_region.clone(),
        bucket_lookup: request.s3_bucket_lookup.clone(),
    };
    let Some(text) = &request.repository else {
        if request.secrets.is_empty() && s3 == S3Options::default() {
            return Ok(None);
        }
        return Err(invalid("`secrets` and the S3 options require a `repository`".to_owned()));
    };
    let repository: BackupRepository =
        text.parse().map_err(|why| invalid(format!("repository: {why}")))?;
    let repository = repository.with_s3_options(s3).map_err(|why| invalid(format!("S3: {why}")))?;
    let mut credentials = Credentials::new();
    for (name, value) in &request.secrets {
        let known = BackupCredential::ALL.into_iter().find(|(known, _)| known == name);
        let (_, credential) =
            known.ok_or_else(|| invalid(format!("secrets: unknown name `{name}`")))?;
        credentials.insert(credential, value.0.clone());
    }
    Ok(Some((repository, credentials)))
}

fn invalid(why: String) -> ApiError {
    ApiError::Invalid(vec![why])
}
