//! `/v1/certificates`: the certificates of the HTTP proxy. `/v1/acme/account`: the ACME account that they are ordered
//! with.
//!
//! The cluster orders and renews *managed* certificates. Users add the others from files: their *own* certificate for a
//! host, or a certificate *authority* that signs managed ones. A host is *covered* if another certificate is valid for
//! it. Private keys are stored sealed.

use axum::{Json, extract::State, http::StatusCode};
use fizz_certificates::{
    Bundle,
    acme::{LETS_ENCRYPT, Registration},
};
use fizz_cluster::state::{CertificateId, CertificateKind, SecretPath};
use fizz_model::{HostName, Millis, WallTime};
use fizz_node::{CertificateRequest, CertificateSource, Refusal, Request};
use fizz_proxy::check_certificate;
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;
use zeroize::Zeroizing;

use crate::{
    app::App,
    extract::{self, PathParams, QueryParams},
    problem::{ApiError, ApiResult},
    render,
};

/// How far the start of an added certificate's validity may be ahead, as its issuer's clock may be.
const CLOCK_TOLERANCE: Millis = Millis::from_secs(300);

/// Which certificate of a name.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct KindQuery {
    /// Its kind, if several certificates have this name.
    kind: Option<wire::CertificateKind>,
}

pub(super) async fn list(State(app): State<App>) -> Json<Vec<wire::Certificate>> {
    let mut all = render::certificates(&app.backend.view(), (app.backend.clock)().wall);
    if !app.projects.is_all() {
        for certificate in &mut all {
            certificate.services.retain(|service| app.is_service_visible(service));
        }
        all.retain(|certificate| !certificate.services.is_empty());
    }
    Json(all)
}

pub(super) async fn add(
    State(app): State<App>,
    extract::Json(added): extract::Json<wire::AddCertificate>,
) -> ApiResult<(StatusCode, Json<wire::Certificate>)> {
    let now = (app.backend.clock)().wall;
    let (key, bundle) =
        parse_added(&added, now).map_err(|problem| ApiError::Invalid(vec![problem]))?;
    let sealed = (app.backend.seal)(&SecretPath::Certificate(key.clone()), bundle.pem.as_bytes());
    let sealed = sealed.map_err(|why| ApiError::Encryption { name: key.name.to_string(), why })?;
    send_change(&app, CertificateRequest::Add(key.clone(), bundle.info, sealed)).await?;
    let stored = render::certificates(&app.backend.view(), now).into_iter().find(|certificate| {
        certificate.name == key.name.as_str() && certificate.kind == key.kind.into()
    });
    Ok((StatusCode::CREATED, Json(stored.ok_or_else(|| not_found(&key.name))?)))
}

/// Checks a user's certificate or authority, and returns it with its id.
fn parse_added(
    added: &wire::AddCertificate,
    now: WallTime,
) -> Result<(CertificateId, Bundle), String> {
    let bundle = Bundle::from_bytes(&added.pem.0).map_err(|why| format!("pem: {why}"))?;
    check_certificate(&bundle.pem).map_err(|why| format!("pem: {why}"))?;
    if bundle.info.not_after <= now {
        return Err("pem: the certificate has expired; add a renewed one".to_owned());
    }
    if bundle.info.not_before > now + CLOCK_TOLERANCE {
        let start = bundle.info.not_before.utc();
        return Err(format!(
            "pem: the certificate is not valid until {start}, and would replace the one in use; add it after that time"
        ));
    }
    let key = match (&added.authority_for, bundle.info.names.first()) {
        (Some(domain), _) => {
            let domain = domain.strip_prefix("*.").unwrap_or(domain);
            let name = domain.parse().map_err(|why| format!("authority_for: {why}"))?;
            if !bundle.is_authority {
                return Err(
                    "pem: not a CA certificate (no `CA:TRUE`); omit `--authority`".to_owned()
                );
            }
            fizz_certificates::issue(&bundle, &name, now).map_err(|why| format!("pem: {why}"))?;
            CertificateId { name, kind: CertificateKind::Authority }
        }
        (None, Some(name)) => {
            CertificateId { name: name.clone(), kind: CertificateKind::UserProvided }
        }
        (None, None) if bundle.is_authority => {
            return Err("pem: the first certificate is a CA certificate; specify its domain with `--authority`, or put \
                 the server's certificate first".to_owned());
        }
        (None, None) => {
            return Err("pem: the certificate has no host in `subjectAltName`, and clients ignore its common name; have \
                 it reissued".to_owned());
        }
    };
    Ok((key, bundle))
}

pub(super) async fn renew(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> ApiResult<StatusCode> {
    let host = parse_name(&name)?;
    let need = app.backend.view().certificate_needs((app.backend.clock)().wall).remove(&host);
    let why = match need.map(|need| need.source) {
        Some(CertificateSource::Ordered(_)) => {
            send_change(&app, CertificateRequest::Renew(host)).await?;
            return Ok(StatusCode::ACCEPTED);
        }
        Some(CertificateSource::Covered(key)) if key.kind == CertificateKind::Managed => {
            format!("it uses the certificate of `{}`: renew that one", key.name)
        }
        Some(CertificateSource::Covered(_)) => {
            "its certificate was added from files: add a new one with `fizz cert add`".to_owned()
        }
        Some(source) => source.advice().unwrap_or_default().to_owned(),
        None => "no route serves that host over HTTPS".to_owned(),
    };
    Err(ApiError::Certificate(Refusal::Conflict(format!(
        "can't order a certificate for `{host}`: {why}"
    ))))
}

pub(super) async fn remove(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<KindQuery>,
) -> ApiResult<StatusCode> {
    let name = parse_name(&name)?;
    let view = app.backend.view();
    let keys = view.state.certificates().iter().map(|(key, _)| key);
    let requested = keys.filter(|key| {
        key.name == name && query.kind.as_ref().is_none_or(|kind| *kind == key.kind.into())
    });
    let key = match requested.collect::<Vec<_>>()[..] {
        [] => return Err(not_found(&name)),
        [key] => key.clone(),
        ref several => {
            let kinds = several.iter().map(|key| wire::CertificateKind::from(key.kind).to_string());
            let kinds = kinds.collect::<Vec<_>>().join(", ");
            let why = format!(
                "several certificates are named `{name}`: choose one of {kinds} with `--kind`"
            );
            return Err(ApiError::Certificate(Refusal::Conflict(why)));
        }
    };
    send_change(&app, CertificateRequest::Remove(key)).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn account(State(app): State<App>) -> ApiResult<Json<wire::AcmeAccount>> {
    let account = app.backend.acme.account().map_err(ApiError::Certificate)?;
    account.map(Json).ok_or(ApiError::NoAcmeAccount)
}

pub(super) async fn set_account(
    State(app): State<App>,
    extract::Json(wanted): extract::Json<wire::SetAcmeAccount>,
) -> ApiResult<Json<wire::AcmeAccount>> {
    let current = app.backend.acme.account().map_err(ApiError::Certificate)?;
    let registration = parse_account(wanted, current).map_err(ApiError::Invalid)?;
    app.backend.acme.register(registration).await.map(Json).map_err(ApiError::Certificate)
}

/// Checks a request for an account. The error lists all problems.
fn parse_account(
    wanted: wire::SetAcmeAccount,
    current: Option<wire::AcmeAccount>,
) -> Result<Registration, Vec<String>> {
    let wire::SetAcmeAccount { email, directory, roots, external_id, external_key } = wanted;
    let directory = directory
        .or(current.map(|account| account.directory))
        .unwrap_or_else(|| LETS_ENCRYPT.to_owned());
    let mut problems = vec![];
    if !is_email_address(&email) {
        problems.push(format!("email: `{email}` is invalid; use the form `ops@example.com`"));
    }
    if !directory.starts_with("https://") || directory.parse::<axum::http::Uri>().is_err() {
        problems.push(format!("directory: `{directory}` is not an `https://` URL"));
    }
    if external_id.is_some() != external_key.is_some() {
        problems.push(
            "external_id: must be set together with `external_key`; send both, or neither"
                .to_owned(),
        );
    }
    let external_key =
        external_key.map(|key| Zeroizing::new(String::from_utf8_lossy(&key.0).into_owned()));
    let registration =
        Registration { email, directory, roots, external_account: external_id.zip(external_key) };
    if problems.is_empty() { Ok(registration) } else { Err(problems) }
}

fn is_email_address(text: &str) -> bool {
    let Some((user, domain)) = text.rsplit_once('@') else { return false };
    !user.is_empty()
        && user.bytes().all(|byte| byte.is_ascii_graphic())
        && domain.parse::<HostName>().is_ok()
}

pub(super) async fn remove_account(State(app): State<App>) -> ApiResult<StatusCode> {
    app.backend
        .view()
        .state
        .secrets()
        .get(&SecretPath::AcmeAccount)
        .ok_or(ApiError::NoAcmeAccount)?;
    send_change(&app, CertificateRequest::RemoveAccount).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn send_change(app: &App, request: CertificateRequest) -> ApiResult<()> {
    match app.send_change(Request::Certificate(Box::new(request))).await {
        Err(ApiError::Refused(refusal)) => Err(ApiError::Certificate(refusal)),
        result => result.map(drop),
    }
}

fn parse_name(name: &str) -> ApiResult<HostName> {
    name.parse().map_err(|why| ApiError::Query(format!("{why}")))
}

fn not_found(name: &HostName) -> ApiError {
    ApiError::NotFound { kind: "certificate", name: name.to_string() }
}
