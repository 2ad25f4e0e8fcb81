//! Finds a provider's endpoints (OpenID Connect Discovery 1.0), sends browsers to it, and redeems their codes.

use fizz_model::{Identity, WallTime};
use openidconnect::{
    AccessToken, AuthType, AuthorizationCode, ClientId, ClientSecret, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, OAuth2TokenResponse, PkceCodeChallenge, RequestTokenError, Scope,
    TokenResponse,
    core::{
        CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreProviderMetadata,
        CoreTokenResponse,
    },
    url::Url,
};

use crate::{
    attempt::Attempt,
    claims::{self, Claims},
    error::{Error, quote},
    http_client::HttpClient,
    id_token,
};

const CONFIGURATION_PATH: &str = "/.well-known/openid-configuration";

/// A client with the endpoints that discovery finds.
type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// A provider that has just responded.
pub struct Provider {
    http: HttpClient,
    metadata: CoreProviderMetadata,
}

/// What is needed to finish an attempt. It has no `Debug`, so that it is not logged.
pub struct Callback<'a> {
    /// The code with which the browser has returned.
    pub code: &'a str,
    /// The console's secret at the provider.
    pub client_secret: &'a str,
    /// The claim that lists a person's groups.
    pub groups_claim: &'a str,
    /// Whether groups decide about access. Otherwise they only show how the provider spells them.
    pub needs_groups: bool,
    /// The node's time.
    pub now: WallTime,
}

/// The host of an issuer. Fails unless the text can be an issuer (OpenID Connect Core 1.0, section 2).
pub fn issuer_host(issuer: &str) -> Result<String, Error> {
    let is_plain = |url: &Url| {
        let has_user = !url.username().is_empty() || url.password().is_some();
        url.scheme() == "https" && !has_user && url.query().is_none() && url.fragment().is_none()
    };
    let url = Url::parse(issuer).ok().filter(is_plain);
    let why = "the issuer must be a URL that begins with `https://`, without a user or a query";
    url.and_then(|url| url.host_str().map(str::to_owned)).ok_or(Error::Settings(why.to_owned()))
}

/// People copy an issuer with or without its last slash, or copy the URL of its configuration.
fn base_of(issuer: &str) -> &str {
    issuer.strip_suffix(CONFIGURATION_PATH).unwrap_or(issuer).trim_end_matches('/')
}

impl Provider {
    /// Reads the configuration of an issuer. `roots` (PEM) replace the authorities that this machine trusts.
    pub async fn discover(issuer: &str, roots: Option<&str>) -> Result<Self, Error> {
        issuer_host(issuer)?;
        let http = HttpClient::new(roots).await?;
        let url = format!("{}{CONFIGURATION_PATH}", base_of(issuer));
        let metadata: CoreProviderMetadata = http.get(&url, None).await?;
        if metadata.issuer().trim_end_matches('/') != base_of(issuer) {
            return Err(Error::OtherIssuer(quote(metadata.issuer().as_str())));
        }
        // The console's page navigates there, and would run a `javascript:` URL.
        if metadata.authorization_endpoint().url().scheme() != "https" {
            let why = "its authorization endpoint does not use HTTPS";
            return Err(Error::InvalidResponse(why.to_owned()));
        }
        Ok(Self { http, metadata })
    }

    /// The issuer, exactly as ID tokens must have it.
    #[must_use]
    pub fn issuer(&self) -> &str {
        self.metadata.issuer()
    }

    /// The scopes that make it send the address and the groups. Providers refuse a scope that they do not know.
    #[must_use]
    pub fn default_scopes(&self) -> Vec<String> {
        let mut supported = self.metadata.scopes_supported().into_iter().flatten();
        let groups = supported.any(|scope| scope.as_str() == "groups").then_some("groups");
        ["email", "profile"].into_iter().chain(groups).map(str::to_owned).collect()
    }

    /// The page at which a browser signs in. The scope `openid` is always added.
    #[must_use]
    pub fn authorization_url(&self, attempt: &Attempt, scopes: &[String]) -> String {
        let (state, nonce) = (attempt.csrf_token(), attempt.nonce());
        let challenge = PkceCodeChallenge::from_code_verifier_sha256(&attempt.code_verifier());
        let client = self.client(attempt, None);
        let (url, ..) = client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, || state, || nonce)
            .add_scopes(scopes.iter().cloned().map(Scope::new))
            .set_pkce_challenge(challenge)
            .url();
        url.into()
    }

    /// Redeems a code, and returns the person who has signed in. The provider's tokens are not kept.
    pub async fn identify(
        &self,
        attempt: &Attempt,
        callback: &Callback<'_>,
    ) -> Result<Identity, Error> {
        let tokens = self.redeem(attempt, callback).await?;
        let no_token = || Error::InvalidResponse("it has no ID token".to_owned());
        let token = tokens.id_token().ok_or_else(no_token)?;
        let keys = self.http.get(self.metadata.jwks_uri(), None).await?;
        let of_token =
            id_token::verify(token, self.metadata.issuer(), keys, attempt, callback.now)?;
        let has_address = of_token.has_judged_address();
        let of_user_info = if has_address && of_token.groups(callback.groups_claim).is_some() {
            Claims::default()
        } else {
            match self.user_info(tokens.access_token(), &of_token).await {
                Err(_) if has_address && !callback.needs_groups => Claims::default(),
                result => result?,
            }
        };
        claims::identity(&of_token, &of_user_info, callback.groups_claim)
    }

    async fn redeem(
        &self,
        attempt: &Attempt,
        callback: &Callback<'_>,
    ) -> Result<CoreTokenResponse, Error> {
        let client = self.client(attempt, Some(callback.client_secret));
        let request = client
            .exchange_code(AuthorizationCode::new(callback.code.to_owned()))
            .map_err(|_| Error::InvalidResponse("it has no token endpoint".to_owned()))?;
        let request = request.set_pkce_verifier(attempt.code_verifier());
        // Anybody can cause these errors, and a provider may repeat what it has got.
        let redacted = |text: String| quote(text.replace(callback.client_secret, "(hidden)"));
        request.request_async(&self.http).await.map_err(|error| match error {
            RequestTokenError::Request(error) => error,
            RequestTokenError::ServerResponse(why) => Error::Refused(redacted(why.to_string())),
            RequestTokenError::Parse(why, _) => Error::InvalidResponse(redacted(why.to_string())),
            RequestTokenError::Other(why) => Error::InvalidResponse(redacted(why)),
        })
    }

    /// Some providers keep their ID tokens small, and have the other claims only here (OpenID Connect Core 1.0, section 5.3).
    async fn user_info(&self, token: &AccessToken, of_token: &Claims) -> Result<Claims, Error> {
        let Some(url) = self.metadata.userinfo_endpoint() else { return Ok(Claims::default()) };
        let claims: Claims = self.http.get(url, Some(token)).await?;
        if claims.subject() != of_token.subject() {
            let why = "its UserInfo endpoint describes another person than the ID token";
            return Err(Error::InvalidResponse(why.to_owned()));
        }
        Ok(claims)
    }

    fn client(&self, attempt: &Attempt, secret: Option<&str>) -> Client {
        let id = ClientId::new(attempt.client_id.clone());
        let secret = secret.map(|secret| ClientSecret::new(secret.to_owned()));
        CoreClient::from_provider_metadata(self.metadata.clone(), id, secret)
            .set_redirect_uri(attempt.redirect_uri.clone())
            .set_auth_type(self.auth_type())
    }

    /// HTTP Basic is the standard's default, so the body has the secret only for a provider without it.
    fn auth_type(&self) -> AuthType {
        let methods = self.metadata.token_endpoint_auth_methods_supported();
        if methods.is_none_or(|it| it.contains(&CoreClientAuthMethod::ClientSecretBasic)) {
            AuthType::BasicAuth
        } else {
            AuthType::RequestBody
        }
    }
}
