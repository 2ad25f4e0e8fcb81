//! `/v1/federation`: the neighbours of the cluster, and the services that it shares with them.

use std::{net::SocketAddr, sync::Arc};

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use fizz_alerts::missing_port;
use fizz_cluster::state::{ClusterState, GATEWAYS, InvitationRecord, LinkSide, NeighbourRecord};
use fizz_federation::{INVITATION_LIFETIME, Invitation, LinkAddress, PrivateKey};
use fizz_model::{
    LinkId, NeighbourName,
    federation::{ADDRESSES_MAX, ImportSource, Roster},
    spec::ProjectSpec,
};
use fizz_node::{FederationRequest, FieldError, NodeView, Refusal, Request, check_new_neighbour};
use fizz_wire as wire;

use crate::{
    access::rights::{ADMIN, RouteScope::Cluster, read},
    app::{App, random_bytes},
    extract::{self, PathParams},
    members::fan_out::{self, Scope},
    problem::{ApiError, ApiResult},
    render,
    table::Route,
};

const PATH: &str = "/v1/federation";

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(PATH, read(Cluster), show)
            .summary(
                "Shows the neighbours of the cluster, its exports and imports, and its gateways",
            )
            .response::<wire::Federation>("200", "The federation"),
        Route::post("/v1/federation/invitations", ADMIN, invite)
            .summary("Invites another cluster to become a neighbour")
            .json_body::<wire::CreateInvitation>()
            .response::<wire::NewInvitation>("201", "The token, which is shown only once"),
        Route::post("/v1/federation/neighbours", ADMIN, join)
            .summary("Accepts the invitation of another cluster")
            .json_body::<wire::AcceptInvitation>()
            .empty_response("204", "The clusters are neighbours"),
        Route::delete("/v1/federation/neighbours/{name}", ADMIN, remove)
            .summary("Removes a neighbour or its invitation, and closes its connections")
            .empty_response("204", "The neighbour is removed"),
    ]
}

async fn show(State(app): State<App>, scope: Scope) -> Json<wire::Federation> {
    let (gateways, warnings) = gateways(&app, scope).await;
    let federation = render::federation(&app.backend.view(), gateways, (app.backend.clock)().wall);
    Json(wire::Federation { warnings, ..federation })
}

/// The gateways with their links, and warnings about those that did not respond.
async fn gateways(app: &App, scope: Scope) -> (Vec<wire::Gateway>, Vec<String>) {
    let view = app.backend.view();
    let mut nodes = scope.members_to_ask(&view);
    nodes.retain(|node| view.state.gateways().get(node).is_some());
    let (others, warnings) =
        fan_out::fetch_documents::<wire::Federation>(app, nodes, PATH, &HeaderMap::new()).await;
    let others = others.into_iter().flat_map(|(_, federation)| federation.gateways);
    let mut gateways: Vec<_> = others.chain(app.backend.federation.gateway()).collect();
    gateways.sort_by(|one, other| one.node_name.cmp(&other.node_name));
    (gateways, warnings)
}

async fn invite(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::CreateInvitation>,
) -> ApiResult<(StatusCode, Json<wire::NewInvitation>)> {
    let view = app.backend.view();
    let name = parse_name(&payload.name)?;
    let now = (app.backend.clock)().wall;
    require_gateways(&view)?;
    let advertises = payload.addresses.is_empty();
    let port = app.backend.federation.port();
    let addresses = invited_addresses(&view.state, &payload.addresses, port)?;
    let host_key = PrivateKey(random_bytes()?);
    let expires = now + INVITATION_LIFETIME;
    let link = LinkId(u128::from_be_bytes(random_bytes()?));
    let guest_key = PrivateKey(random_bytes()?);
    let side = LinkSide::Host(InvitationRecord {
        host_key: host_key.0,
        guest: guest_key.id(),
        expires,
        advertises,
    });
    send(&app, FederationRequest::Add(name, NeighbourRecord { link, created: now, side }, None))
        .await?;
    let invitation = Invitation { link, guest_key, host: host_key.id(), expires, addresses };
    let may_move = !advertises && view.state.gateway_candidates().len() > GATEWAYS;
    let warning = format!(
        "only {GATEWAYS} nodes are gateways at a time, and these may not be the ones at those addresses; give up to \
         {GATEWAYS} of them the label `gateway=true`"
    );
    let mut gateways: Vec<String> =
        view.gateways().into_iter().map(|node| view.name_of(node)).collect();
    gateways.sort();
    let created = wire::NewInvitation {
        token: invitation.token().to_string(),
        expires_ms: expires.0,
        addresses: invitation.addresses.iter().map(ToString::to_string).collect(),
        gateways,
        warnings: Vec::from_iter(may_move.then_some(warning)),
    };
    Ok((StatusCode::CREATED, Json(created)))
}

/// The user's addresses, or else those of the nodes.
fn invited_addresses(
    state: &ClusterState,
    given: &[String],
    port: u16,
) -> ApiResult<Vec<LinkAddress>> {
    let invalid = |why: String| ApiError::Invalid(vec![why]);
    let addresses: Vec<LinkAddress> = match given {
        [] => state
            .roster()
            .addresses
            .into_iter()
            .map(|ip| SocketAddr::new(ip, port).into())
            .collect(),
        _ => {
            let parsed = given.iter().map(|text| LinkAddress::parse(text.trim(), port));
            parsed.collect::<Result<_, _>>().map_err(|error| invalid(error.to_string()))?
        }
    };
    match addresses.len() {
        1..=ADDRESSES_MAX => Ok(addresses),
        count => Err(invalid(format!(
            "an invitation needs 1 to {ADDRESSES_MAX} addresses of gateways, not {count}"
        ))),
    }
}

async fn join(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::AcceptInvitation>,
) -> ApiResult<StatusCode> {
    let view = app.backend.view();
    let name = parse_name(&payload.name)?;
    let token = String::from_utf8_lossy(&payload.token.0);
    let invitation =
        token.parse::<Invitation>().map_err(|error| ApiError::Invalid(vec![error.to_string()]))?;
    // All checks come first, as an invitation can be used only once.
    require_gateways(&view)?;
    check_new_neighbour(&view.state, &name, invitation.link).map_err(ApiError::Refused)?;
    let own = Roster { addresses: <_>::default(), ..view.state.roster() };
    let roster = app.backend.federation.accept(&invitation, &own).await;
    let roster = roster.map_err(|why| ApiError::Refused(Refusal::Conflict(why)))?;
    let side = LinkSide::Guest(invitation.addresses.iter().map(ToString::to_string).collect());
    let record =
        NeighbourRecord { link: invitation.link, created: (app.backend.clock)().wall, side };
    send(&app, FederationRequest::Add(name, record, Some(roster))).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> ApiResult<StatusCode> {
    send(&app, FederationRequest::Remove(parse_name(&name)?)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The warnings about exports and imports that name a cluster that is no neighbour.
pub(crate) fn warnings(state: &ClusterState, project: &Arc<ProjectSpec>) -> Vec<FieldError> {
    let mut named: Vec<(Vec<&str>, &NeighbourName)> = vec![];
    for (service, spec) in &project.services {
        let path = vec!["services", service.as_str(), "x-fizz", "export", "to"];
        named.extend(
            spec.x_fizz
                .export
                .iter()
                .flat_map(|export| &export.to)
                .map(|name| (path.clone(), name)),
        );
    }
    for (import, spec) in &project.x_fizz.imports {
        named.extend(spec.from.iter().filter_map(|source| match source {
            ImportSource::Here => None,
            ImportSource::Neighbour(name) => {
                Some((vec!["x-fizz", "import", import.as_str(), "from"], name))
            }
        }));
    }
    named.retain(|(_, name)| state.neighbours().get(name).is_none());
    let mut warnings = vec![];
    for (path, name) in named {
        let message = format!(
            "`{name}` is not a neighbour of this cluster yet; check the name with `fizz federation ls`"
        );
        warnings.push(FieldError::new(&path, message));
    }
    warnings
}

/// The warnings about imports whose routes need a port that a neighbour does not export.
pub(crate) async fn port_warnings(app: &App, project: &ProjectSpec) -> Vec<FieldError> {
    if project.x_fizz.imports.is_empty() {
        return vec![];
    }
    let (gateways, _) = gateways(app, Scope::Cluster).await;
    let warnings = project.x_fizz.imports.iter().filter_map(|(name, import)| {
        let mut sources = import.from.iter();
        let message = sources
            .find_map(|source| gateways.iter().find_map(|it| missing_port(import, source, it)))?;
        Some(FieldError::new(&["x-fizz", "import", name.as_str()], message))
    });
    warnings.collect()
}

fn require_gateways(view: &NodeView) -> ApiResult<()> {
    let why = match view.cluster {
        None => "this node is not in a cluster; create one with `fizz init`",
        Some(_) if view.state.gateway_candidates().is_empty() => {
            "no node can be a gateway, as that needs the mesh; check `network.driver` and the label `gateway=true`"
        }
        Some(_) => return Ok(()),
    };
    Err(ApiError::Refused(Refusal::Conflict(why.to_owned())))
}

/// The error does not quote the text, which may be a token in the wrong place.
fn parse_name(text: &str) -> ApiResult<NeighbourName> {
    let rule = "a neighbour's name has 1 to 128 lower-case letters, digits, `-` and `_`, and begins with a letter or a digit";
    text.parse().map_err(|_| ApiError::Invalid(vec![rule.to_owned()]))
}

async fn send(app: &App, request: FederationRequest) -> ApiResult<()> {
    app.send_change(Request::Federation(Box::new(request))).await.map(drop)
}
