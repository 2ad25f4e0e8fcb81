//! `/v1/addresses`: floating addresses.

use std::net::IpAddr;

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::state::{Availability, FloatingRecord};
use fizz_model::{NodeId, ServiceKey};
use fizz_node::{
    NodeView, RecordRequest, Refusal, Request,
    floating::{Floating, check_new_address},
};
use fizz_wire as wire;

use crate::{
    AddressUse,
    access::rights::{ADMIN, RouteScope::Cluster, read},
    app::App,
    extract::{self, PathParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
    table::Route,
};

const CHOOSE_ANOTHER: &str =
    "choose an address that no machine uses, outside the range of your DHCP server";
const SEE_ADDRESSES: &str = "check the addresses with `fizz address ls`";

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/addresses", read(Cluster), list)
            .summary("Lists floating addresses and their holders")
            .list_response::<wire::FloatingAddress>("Floating addresses"),
        Route::post("/v1/addresses", ADMIN, add)
            .summary("Adds a floating address, unless a machine uses it")
            .json_body::<wire::AddAddress>()
            .response::<wire::FloatingAddress>("201", "The address, which a node will take"),
        Route::post("/v1/addresses/{address}/move", ADMIN, move_to)
            .summary("Moves a floating address to another node")
            .json_body::<wire::MoveAddress>()
            .response::<wire::FloatingAddress>(
                "202",
                "The address; its first candidate will take it",
            ),
        Route::delete("/v1/addresses/{address}", ADMIN, remove)
            .summary("Removes a floating address")
            .empty_response("204", "The address is removed"),
    ]
}

async fn list(State(app): State<App>) -> Json<Vec<wire::FloatingAddress>> {
    Json(render::floating_addresses(&app.backend.view()))
}

async fn add(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::AddAddress>,
) -> ApiResult<(StatusCode, Json<wire::FloatingAddress>)> {
    let address = parse_address(&payload.address)?;
    let view = app.backend.view();
    let names = payload
        .nodes
        .iter()
        .map(|text| lookup::node(&view, text).map(|(_, node)| node.name.clone()));
    let mut record = FloatingRecord {
        created: (app.backend.clock)().wall,
        nodes: names.collect::<ApiResult<_>>()?,
        on_move: payload.on_move.as_deref().map(parse_job).transpose()?,
        ..FloatingRecord::default()
    };
    check_new_address(&view.state, address, &record).map_err(with_hint)?;
    if view.address_plan.is_some_and(|plan| plan.contains(address)) {
        return Err(ApiError::hinted(
            format!("{address} is in the range of containers"),
            CHOOSE_ANOTHER,
        ));
    }
    let found = app.backend.doctor.inspect_address(address).await.map_err(|why| {
        ApiError::hinted(
            format!("can't check whether {address} is in use: {why}"),
            "try on another node",
        )
    })?;
    match found {
        AddressUse::Free => {}
        AddressUse::Taken(why) => {
            return Err(ApiError::hinted(format!("{address} {why}"), CHOOSE_ANOTHER));
        }
        AddressUse::OutsideSubnets if record.on_move.is_some() => record.is_routed = true,
        AddressUse::OutsideSubnets => {
            return Err(ApiError::hinted(
                format!("{address} is in no subnet of node {}", view.name_of(view.me)),
                "run this on a node in the address's network; if a provider routes the address, add `--on-move`",
            ));
        }
    }
    write(&app, RecordRequest::add_floating(address, record)).await?;
    Ok((StatusCode::CREATED, show(&app, address)?))
}

async fn move_to(
    State(app): State<App>,
    PathParams(text): PathParams<String>,
    extract::Json(payload): extract::Json<wire::MoveAddress>,
) -> ApiResult<(StatusCode, Json<wire::FloatingAddress>)> {
    let address = parse_address(&text)?;
    let view = app.backend.view();
    let floating = find(&view, address)?;
    let target = target_of_move(&view, &floating, payload.to.as_deref())?;
    let requested_move = Some((target, floating.last_term()));
    let record = FloatingRecord { requested_move, ..floating.record.clone() };
    write(&app, RecordRequest::change_floating(address, Some(record))).await?;
    Ok((StatusCode::ACCEPTED, show(&app, address)?))
}

fn target_of_move(view: &NodeView, floating: &Floating<'_>, to: Option<&str>) -> ApiResult<NodeId> {
    let is_drained = |node: &NodeId| {
        let record = view.state.nodes().get(node);
        record.is_some_and(|it| it.settings.availability == Availability::Draining)
    };
    let candidates = floating.candidates();
    let address = floating.address;
    let Some(text) = to else {
        let mut others = candidates.into_iter().filter(|node| Some(*node) != floating.holder());
        return others.find(|node| !is_drained(node)).ok_or_else(|| {
            ApiError::hinted(format!("no other node can hold {address}"), SEE_ADDRESSES)
        });
    };
    let (node, record) = lookup::node(view, text)?;
    let name = &record.name;
    if is_drained(&node) {
        let hint = format!("run `fizz uncordon {name}` first");
        return Err(ApiError::hinted(format!("node {name} is drained"), &hint));
    }
    if !candidates.contains(&node) {
        let hint = "choose one of the candidates in `fizz address ls`";
        return Err(ApiError::hinted(format!("node {name} can't hold {address} now"), hint));
    }
    Ok(node)
}

async fn remove(
    State(app): State<App>,
    PathParams(text): PathParams<String>,
) -> ApiResult<StatusCode> {
    write(&app, RecordRequest::change_floating(parse_address(&text)?, None)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find(view: &NodeView, address: IpAddr) -> ApiResult<Floating<'_>> {
    view.floating(address)
        .ok_or_else(|| ApiError::NotFound { kind: "floating address", name: address.to_string() })
}

fn show(app: &App, address: IpAddr) -> ApiResult<Json<wire::FloatingAddress>> {
    let view = app.backend.view();
    Ok(Json(render::floating_address(&view, &find(&view, address)?)))
}

async fn write(app: &App, request: RecordRequest) -> ApiResult<()> {
    match app.send_change(Request::Record(Box::new(request))).await {
        Err(ApiError::Refused(refusal)) => Err(with_hint(refusal)),
        result => result.map(drop),
    }
}

fn with_hint(refusal: Refusal) -> ApiError {
    match &refusal {
        Refusal::Conflict(why) => ApiError::hinted(
            why.clone(),
            "check `fizz address ls`, and the nodes with `fizz nodes`",
        ),
        Refusal::NotFound { .. }
        | Refusal::Invalid(_)
        | Refusal::VersionConflict { .. }
        | Refusal::Elsewhere(_)
        | Refusal::StorageUnavailable(_) => ApiError::Refused(refusal),
    }
}

fn parse_address(text: &str) -> ApiResult<IpAddr> {
    let rule =
        "address: must be an IPv4 or IPv6 address without a prefix length, such as 192.168.1.50";
    text.parse().map_err(|_| ApiError::Invalid(vec![rule.to_owned()]))
}

fn parse_job(text: &str) -> ApiResult<ServiceKey> {
    let (project, service) = text.split_once('/').ok_or_else(|| {
        ApiError::Invalid(vec!["on_move: must have the form PROJECT/JOB".to_owned()])
    })?;
    Ok(ServiceKey {
        project: lookup::parse_project(project)?,
        service: lookup::parse_service(service)?,
    })
}
