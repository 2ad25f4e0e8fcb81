//! `/v1/dns-providers`: the services at which Fizz keeps the DNS records of routes.

use std::time::Duration;

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::state::{DNS_PROVIDERS, DnsConflict, DnsProviderRecord, DnsTargets, SecretPath};
use fizz_dns::{Change, DnsError, DnsErrorKind, RecordKind, RecordSet, Zone};
use fizz_model::HostName;
use fizz_node::{
    NodeView, Refusal, Request,
    dns::{DnsRequest, DnsZone, addresses_of, describe_conflict},
};
use fizz_wire as wire;
use tokio::time::timeout;

use crate::{
    access::rights::{ADMIN, RouteScope::Cluster, read},
    app::{App, random_bytes},
    extract::{self, PathParams},
    problem::{ApiError, ApiResult},
    render::{
        self,
        dns_settings::{parse_hosts, parse_provider, parse_zone},
    },
    table::Route,
};

/// How long a provider may take for the check of its credentials. The check makes two changes, each of which may take a
/// minute at Hetzner. A provider that does not respond fails earlier, at the timeout of its first request.
const CHECK_TIMEOUT: Duration = Duration::from_secs(150);

const SEE_ZONES: &str = "check the zones with `fizz dns provider ls`";

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/dns-providers", read(Cluster), list)
            .summary("Lists the DNS zones with a provider, without their credentials")
            .list_response::<wire::DnsProvider>("Zones"),
        Route::put("/v1/dns-providers/{zone}", ADMIN, set)
            .summary(
                "Adds or replaces the provider of a zone, if its credentials can change the zone",
            )
            .json_body::<wire::SetDnsProvider>()
            .response::<wire::DnsProvider>("200", "The zone, which a node will update"),
        Route::post("/v1/dns-providers/{zone}/adopt", ADMIN, adopt)
            .summary("Takes over the existing DNS records of hosts")
            .json_body::<wire::AdoptDnsRecords>()
            .response::<wire::DnsProvider>("200", "The zone, which a node will update"),
        Route::delete("/v1/dns-providers/{zone}", ADMIN, remove)
            .summary("Removes the provider of a zone, and leaves its records as they are")
            .empty_response("204", "The provider is removed"),
    ]
}

async fn list(State(app): State<App>) -> Json<Vec<wire::DnsProvider>> {
    let view = app.backend.view();
    let now = (app.backend.clock)().wall;
    Json(view.dns_zones().map(|zone| render::dns_provider(&view, &zone, now)).collect())
}

async fn set(
    State(app): State<App>,
    PathParams(zone): PathParams<String>,
    extract::Json(payload): extract::Json<wire::SetDnsProvider>,
) -> ApiResult<Json<wire::DnsProvider>> {
    let zone = parse_zone(&zone).map_err(invalid)?;
    let owner = hex::encode(random_bytes::<6>()?);
    let provider = parse_provider(&zone, &payload.settings, owner, (app.backend.clock)().wall)
        .map_err(invalid)?;
    let credentials = str::from_utf8(&payload.credentials.0)
        .map_err(|_| invalid("credentials: they are not text".to_owned()))?;
    let client = Zone::new(provider.kind, zone.as_str(), provider.server.as_deref(), credentials);
    let client = client.map_err(|error| invalid(error.to_string()))?;
    check_cluster(&app.backend.view(), &provider)?;
    let sealed = (app.backend.seal)(&SecretPath::DnsProvider(zone.clone()), &payload.credentials.0);
    let sealed = sealed.map_err(|why| ApiError::Encryption { name: zone.to_string(), why })?;
    match timeout(CHECK_TIMEOUT, check_access(&client, &zone, &provider.owner)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(failed_check(&error)),
        Err(_) => {
            return Err(ApiError::hinted(
                format!("the provider of {zone} has not changed a test record in time"),
                "nothing was stored; try again when the provider is less busy",
            ));
        }
    }
    send(&app, &zone, DnsRequest::Add(provider, sealed)).await?;
    show(&app, &zone)
}

fn check_cluster(view: &NodeView, provider: &DnsProviderRecord) -> ApiResult<()> {
    view.state
        .supports(DNS_PROVIDERS)
        .map_err(|error| ApiError::hinted(error.to_string(), "run `fizz cluster upgrade`"))?;
    let has_address =
        view.state.members().any(|(_, node)| !addresses_of(node, &provider.targets).is_empty());
    match provider.targets {
        DnsTargets::Public | DnsTargets::Private if !has_address => Err(ApiError::hinted(
            "no node has an address that the records could name".to_owned(),
            "run `fizz node label NODE fizz.public-address=ADDRESS` for each node, or add `--address` with the address \
             of your router; for a zone that only your own network uses, add `--private`",
        )),
        DnsTargets::Public | DnsTargets::Private | DnsTargets::Fixed(_) | DnsTargets::NoRecords => {
            Ok(())
        }
    }
}

/// Reads the zone, and creates and deletes a record. Otherwise a token that may only read would fail when a node dies.
async fn check_access(client: &Zone, zone: &HostName, id: &str) -> Result<(), DnsError> {
    client.list().await?;
    let probe = RecordSet {
        name: format!("_fizz-check-{id}.{zone}"),
        kind: RecordKind::Txt,
        ttl_secs: 60,
        values: ["heritage=fizz".to_owned()].into(),
        is_special: false,
    };
    client.apply(&[Change::Create(probe.clone())]).await?;
    client.apply(&[Change::Delete(probe)]).await
}

fn failed_check(error: &DnsError) -> ApiError {
    let is_temporary =
        matches!(error.kind, DnsErrorKind::RateLimited(_) | DnsErrorKind::Unavailable);
    let hint = if is_temporary {
        "nothing was stored; check the server, or try again later"
    } else {
        "nothing was stored"
    };
    ApiError::hinted(error.to_string(), hint)
}

async fn adopt(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    extract::Json(payload): extract::Json<wire::AdoptDnsRecords>,
) -> ApiResult<Json<wire::DnsProvider>> {
    let name = parse_zone(&name).map_err(invalid)?;
    let view = app.backend.view();
    let zone = find(&view, &name)?;
    let conflict_of = |host: &HostName| zone.status.and_then(|it| it.conflicts.get(host)).copied();
    let is_adoptable =
        |conflict| matches!(conflict, DnsConflict::Unmarked | DnsConflict::OtherOwner);
    let mut hosts = parse_hosts(&name, &payload.hosts).map_err(invalid)?;
    for host in &hosts {
        let why = match conflict_of(host) {
            Some(conflict) if is_adoptable(conflict) => continue,
            Some(conflict) => describe_conflict(conflict),
            None => "no route has this host, or its records are Fizz's already",
        };
        return Err(ApiError::hinted(
            format!("the records of {host} can't be taken over: {why}"),
            SEE_ZONES,
        ));
    }
    if hosts.is_empty() {
        hosts = zone.desired((app.backend.clock)().wall).hosts;
        hosts.retain(|host| conflict_of(host).is_some_and(is_adoptable));
    }
    if hosts.is_empty() {
        return Err(ApiError::hinted(format!("{name} has no records to take over"), SEE_ZONES));
    }
    send(&app, &name, DnsRequest::Adopt(hosts)).await?;
    show(&app, &name)
}

async fn remove(
    State(app): State<App>,
    PathParams(zone): PathParams<String>,
) -> ApiResult<StatusCode> {
    send(&app, &parse_zone(&zone).map_err(invalid)?, DnsRequest::Remove).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find<'a>(view: &'a NodeView, name: &HostName) -> ApiResult<DnsZone<'a>> {
    view.dns_zones()
        .find(|zone| zone.name == name)
        .ok_or_else(|| ApiError::NotFound { kind: "DNS zone", name: name.to_string() })
}

fn show(app: &App, name: &HostName) -> ApiResult<Json<wire::DnsProvider>> {
    let view = app.backend.view();
    Ok(Json(render::dns_provider(&view, &find(&view, name)?, (app.backend.clock)().wall)))
}

async fn send(app: &App, zone: &HostName, request: DnsRequest) -> ApiResult<()> {
    match app.send_change(Request::Dns(zone.clone(), Box::new(request))).await {
        Err(ApiError::Refused(Refusal::Conflict(why))) => Err(ApiError::hinted(why, SEE_ZONES)),
        result => result.map(drop),
    }
}

fn invalid(why: String) -> ApiError {
    ApiError::Invalid(vec![why])
}
