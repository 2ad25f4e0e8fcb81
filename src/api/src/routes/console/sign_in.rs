//! `/v1/console/sign-in`: the steps in which a visitor of the published console gets a login through the identity provider
//! (`docs/protocol/single-sign-on.md`). They are the only routes that need no credential.

use std::sync::Arc;

use axum::{
    Extension, Json,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use fizz_cluster::{
    access::mapped_access,
    state::{ClusterState, GrantRecord, IdentityProviderRecord, ProviderLoginRecord},
};
use fizz_model::{Identity, LoginCode, Principal};
use fizz_node::{RecordRequest, Request};
use fizz_oidc::{Attempt, Callback, Provider};
use fizz_wire as wire;
use tokio::sync::{Semaphore, SemaphorePermit};
use zeroize::Zeroizing;

use crate::{
    access::rights::{RouteScope::Visitor, read},
    app::App,
    audit::RefusalReason,
    extract,
    problem::{ApiError, ApiResult},
    render::single_sign_on::redirect_uri,
    routes::grants,
    server::connection::VerifiedToken,
    table::Route,
};

/// The sign-ins that wait for the provider. Anybody can start one, and a provider that hangs must leave the console its
/// connections for those who are logged in.
static WAITING: Semaphore = Semaphore::const_new(32);

/// The length of `fizz-login-` and 256 bits in hexadecimal digits.
const SECRET_BYTES_MIN: usize = 75;

/// The most groups that an error lists.
const LISTED_GROUPS_MAX: usize = 20;

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/console/sign-in", read(Visitor), options)
            .summary("Names the identity provider with which the console's visitors can sign in")
            .response::<wire::SignInOptions>("200", "The provider's name, if there is one"),
        Route::post("/v1/console/sign-in/start", read(Visitor), start)
            .summary("Returns the page of the identity provider at which a browser signs in")
            .json_body::<wire::SignInAttempt>()
            .response::<wire::StartedSignIn>("200", "The page"),
        Route::post("/v1/console/sign-in/finish", read(Visitor), finish)
            .summary("Gives a login to a browser that has returned from the identity provider")
            .json_body::<wire::FinishSignIn>()
            .response::<wire::Grant>("201", "The login"),
    ]
}

async fn options(State(app): State<App>) -> Json<wire::SignInOptions> {
    let state = &app.backend.view().state;
    let provider = state.identity_provider().filter(|_| state.console().is_some());
    Json(wire::SignInOptions { provider: provider.map(|provider| provider.name.clone()) })
}

/// A browser's attempt at the present provider.
struct SignIn {
    settings: Arc<IdentityProviderRecord>,
    attempt: Attempt,
    /// Stands for the browser's secret in the login.
    code: LoginCode,
    _permit: SemaphorePermit<'static>,
}

impl SignIn {
    fn new(state: &ClusterState, browser: &wire::SignInAttempt) -> ApiResult<Self> {
        let console = state.console().ok_or(ApiError::NoConsole)?;
        let settings = Arc::clone(state.identity_provider().ok_or(ApiError::NoIdentityProvider)?);
        let secret = browser.secret.0.as_slice();
        let code = str::from_utf8(secret).ok().and_then(LoginCode::of_secret);
        let code = code.filter(|_| secret.len() >= SECRET_BYTES_MIN).ok_or_else(|| {
            let why = "secret: use `fizz-login-` and 64 random hexadecimal digits";
            ApiError::Invalid(vec![why.to_owned()])
        })?;
        let redirect_uri = redirect_uri(console, browser.port);
        let attempt = Attempt::new(secret, settings.edition.0, &settings.client_id, redirect_uri)?;
        let permit = WAITING.try_acquire().map_err(|_| {
            let detail = "too many sign-ins are waiting for the identity provider".to_owned();
            ApiError::hinted(detail, "try again in a moment")
        })?;
        Ok(Self { settings, attempt, code, _permit: permit })
    }

    async fn discover(&self) -> ApiResult<Provider> {
        Ok(Provider::discover(&self.settings.issuer, self.settings.roots.as_deref()).await?)
    }
}

async fn start(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::SignInAttempt>,
) -> ApiResult<Json<wire::StartedSignIn>> {
    let sign_in = SignIn::new(&app.backend.view().state, &payload)?;
    let provider = sign_in.discover().await?;
    let url = provider.authorization_url(&sign_in.attempt, &sign_in.settings.scopes);
    Ok(Json(wire::StartedSignIn { url, state: sign_in.attempt.state() }))
}

/// Also tells the audit trail who has signed in, or why the visitor was refused.
async fn finish(
    State(app): State<App>,
    caller: Option<Extension<VerifiedToken>>,
    extract::Json(payload): extract::Json<wire::FinishSignIn>,
) -> Response {
    match log_in(&app, &payload).await {
        Ok((code, login)) => {
            let person = Some(login.person.to_string());
            if let Some(Extension(VerifiedToken(caller))) = caller {
                caller.get_or_init(|| (code.name(), person.clone()));
            }
            let grant = grants::grant(&app.backend.view(), &code.name(), &login.grant);
            let grant = Json(wire::Grant { person, ..grant });
            (StatusCode::CREATED, Extension(code.name()), grant).into_response()
        }
        Err(error) => (Extension(RefusalReason(error.to_string())), error).into_response(),
    }
}

async fn log_in(
    app: &App,
    request: &wire::FinishSignIn,
) -> ApiResult<(LoginCode, ProviderLoginRecord)> {
    let sign_in = SignIn::new(&app.backend.view().state, &request.attempt)?;
    sign_in.attempt.check_state(&request.state)?;
    let person = identify(app, &sign_in, &request.authorization_code).await?;
    // The mappings may have changed while the provider was asked.
    let view = app.backend.view();
    let role_max = view.state.console().ok_or(ApiError::NoConsole)?.role_max();
    let access = mapped_access(&view.state, &person, role_max).ok_or_else(|| unmapped(&person))?;
    let SignIn { settings, code, .. } = sign_in;
    let now = (app.backend.clock)().wall;
    let grant = GrantRecord {
        token: code.id(),
        verifier: code.verifier(),
        role: access.role,
        projects: access.projects,
        trusted: false,
        created: now,
        created_by: view.me,
        expires: now + settings.login_lifetime,
    };
    let login = ProviderLoginRecord {
        grant,
        person: person.address,
        provider: settings.edition,
        mappings: access.mappings,
    };
    let record = RecordRequest::provider_login(code.name(), Some(login.clone()));
    app.send_change(Request::Record(Box::new(record))).await?;
    Ok((code, login))
}

/// Asks the provider whose code it is.
async fn identify(app: &App, sign_in: &SignIn, code: &str) -> ApiResult<Identity> {
    let secret = client_secret(app)?;
    let provider = sign_in.discover().await?;
    let is_group = |whom: &Principal| matches!(whom, Principal::Group(_));
    let needs_groups = app.backend.view().state.mappings().iter().any(|(whom, _)| is_group(whom));
    let callback = Callback {
        code,
        client_secret: &secret,
        groups_claim: &sign_in.settings.groups_claim,
        needs_groups,
        now: (app.backend.clock)().wall,
    };
    Ok(provider.identify(&sign_in.attempt, &callback).await?)
}

fn client_secret(app: &App) -> ApiResult<Zeroizing<String>> {
    let hint = "try again in a moment, or tell an administrator";
    match app.backend.cluster.open_secret(&IdentityProviderRecord::SECRET_PATH) {
        Ok(Some(bytes)) => Ok(Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned())),
        Ok(None) => Err(ApiError::hinted("this node has no client secret yet".to_owned(), hint)),
        Err(why) => Err(ApiError::hinted(format!("can't read the client secret: {why}"), hint)),
    }
}

/// The error shows how the provider spells the groups, which is what a mapping needs.
fn unmapped(Identity { address, groups }: &Identity) -> ApiError {
    let listed = groups.iter().take(LISTED_GROUPS_MAX).map(|name| format!("`{name}`"));
    let mut listed = listed.collect::<Vec<_>>().join(", ");
    if groups.len() > LISTED_GROUPS_MAX {
        listed.push_str(&format!(" and {} more", groups.len() - LISTED_GROUPS_MAX));
    }
    let detail = if groups.is_empty() {
        format!("{address} has no access to this console, and the provider has named no groups")
    } else {
        format!("{address} has no access to this console, and neither have the groups {listed}")
    };
    let hint =
        "ask an administrator to add your address or a group with `fizz console mapping add`";
    ApiError::SignInRefused { detail, hint }
}

impl From<fizz_oidc::Error> for ApiError {
    fn from(error: fizz_oidc::Error) -> Self {
        Self::SignInRefused { detail: error.to_string(), hint: error.hint() }
    }
}
