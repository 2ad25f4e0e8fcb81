//! An OpenID Connect provider on loopback, with faults that a real one can't be made to have. The console's tests use Gitea.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard},
};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use fizz_io::{lock, tls};
use http_body_util::BodyExt;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use ring::{
    hmac,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, pki_types::PrivateKeyDer},
};

pub(super) const CLIENT_ID: &str = "console";
pub(super) const CLIENT_SECRET: &str = "correct-horse-battery";

/// The time of the harness's clock.
pub(super) const NOW_SECONDS: i64 = 2000;

pub(super) struct Provider {
    pub(super) issuer: String,
    /// Its certificate, in PEM.
    pub(super) root: String,
    state: Arc<Mutex<State>>,
    server: JoinSet<()>,
}

/// How it signs ID tokens.
#[derive(Clone, Copy)]
pub(super) enum Signing {
    PublishedKey,
    /// With another key, which has the id of the published one.
    OtherKey,
    ClientSecret,
    Unsigned,
}

pub(super) struct State {
    pub(super) configuration: Value,
    /// The claims of its ID tokens, besides the nonce.
    pub(super) claims: Value,
    pub(super) user_info: Value,
    pub(super) signing: Signing,
    /// Whether it responds with status 503.
    pub(super) is_failing: bool,
    key: EcdsaKeyPair,
    key_id: u32,
    /// The parameters of the authorization requests, by their unused codes.
    codes: BTreeMap<String, Parameters>,
}

pub(super) type Parameters = BTreeMap<String, String>;

impl Provider {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("https://{}/realms/shop", listener.local_addr().unwrap());
        let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivateKeyDer::Pkcs8(certified.signing_key.serialize_der().into());
        let config = ServerConfig::builder_with_provider(Arc::new(tls::provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certified.cert.der().clone()], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let state = Arc::new(Mutex::new(State::new(&issuer)));
        let mut server = JoinSet::new();
        server.spawn(serve(listener, acceptor, Arc::clone(&state)));
        Self { issuer, root: certified.cert.pem(), state, server }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Closes its port.
    pub(super) async fn stop(&mut self) {
        self.server.shutdown().await;
    }

    /// Does what its page does for a person who signs in, and returns the code.
    pub(super) fn authorize(&self, url: &str) -> String {
        let query = url.strip_prefix(&format!("{}/authorize?", self.issuer)).unwrap();
        let code = format!("code-{}", fizz_io::random::number());
        self.state().codes.insert(code.clone(), parameters(query));
        code
    }
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        connections.spawn(serve_connection(socket, acceptor.clone(), Arc::clone(&state)));
    }
}

async fn serve_connection(socket: TcpStream, acceptor: TlsAcceptor, state: Arc<Mutex<State>>) {
    // A client that does not trust the certificate ends the handshake.
    let Ok(stream) = acceptor.accept(socket).await else { return };
    let state = &state;
    let service = service_fn(move |request: Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let authorization = head.headers.get("authorization").map(|it| it.to_str().unwrap());
        let form = parameters(str::from_utf8(&body).unwrap());
        let (status, body) = lock(state).respond(head.uri.path(), authorization, &form);
        let response =
            Response::builder().status(status).header("content-type", "application/json");
        Ok::<_, Infallible>(response.body(body.to_string()).unwrap())
    });
    drop(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await);
}

impl State {
    fn new(issuer: &str) -> Self {
        let configuration = json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "userinfo_endpoint": format!("{issuer}/userinfo"),
            "jwks_uri": format!("{issuer}/keys"),
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256", "HS256", "none"],
            "scopes_supported": ["openid", "email", "profile", "groups"],
        });
        let claims = json!({
            "iss": issuer, "sub": "7", "aud": CLIENT_ID, "iat": NOW_SECONDS, "exp": NOW_SECONDS + 3600,
            "email": "Ada@Shop.test", "email_verified": true, "groups": ["/shop/web"],
        });
        Self {
            configuration,
            claims,
            user_info: json!({"sub": "7"}),
            signing: Signing::PublishedKey,
            is_failing: false,
            key: new_key(),
            key_id: 1,
            codes: BTreeMap::new(),
        }
    }

    /// Changes claims of the ID tokens. `null` removes one.
    pub(super) fn set_claims(&mut self, changes: &Value) {
        let claims = self.claims.as_object_mut().unwrap();
        claims.extend(changes.as_object().unwrap().clone());
        claims.retain(|_, value| !value.is_null());
    }

    pub(super) fn rotate_key(&mut self) {
        self.key = new_key();
        self.key_id += 1;
    }

    fn respond(
        &mut self,
        path: &str,
        authorization: Option<&str>,
        form: &Parameters,
    ) -> (u16, Value) {
        match path.strip_prefix("/realms/shop") {
            _ if self.is_failing => (503, Value::Null),
            Some("/.well-known/openid-configuration") => (200, self.configuration.clone()),
            Some("/keys") => (200, self.keys()),
            Some("/token") => self.redeem(authorization, form),
            Some("/userinfo") if authorization == Some("Bearer access") => {
                (200, self.user_info.clone())
            }
            _ => (404, Value::Null),
        }
    }

    fn keys(&self) -> Value {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        let [x, y] = [x, y].map(|coordinate| URL_SAFE_NO_PAD.encode(coordinate));
        let kid = self.key_id.to_string();
        // Keycloak also lists a key for encryption, and Microsoft Entra's keys have no `alg`.
        json!({"keys": [
            {"kty": "RSA", "use": "enc", "alg": "RSA-OAEP", "kid": "other", "n": "AQAB", "e": "AQAB"},
            {"kty": "EC", "crv": "P-256", "use": "sig", "kid": kid, "x": x, "y": y},
        ]})
    }

    fn redeem(&mut self, authorization: Option<&str>, form: &Parameters) -> (u16, Value) {
        let secret = if self.configuration["token_endpoint_auth_methods_supported"].is_null() {
            let basic = STANDARD.decode(authorization.unwrap().strip_prefix("Basic ").unwrap());
            String::from_utf8(basic.unwrap()).unwrap().replace(&format!("{CLIENT_ID}:"), "")
        } else {
            form["client_secret"].clone()
        };
        if secret != CLIENT_SECRET {
            let description = format!("{secret} is wrong");
            return (401, json!({"error": "invalid_client", "error_description": description}));
        }
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
        let request = self.codes.remove(&form["code"]).filter(|request| {
            request["code_challenge"] == challenge
                && request["redirect_uri"] == form["redirect_uri"]
        });
        let Some(request) = request else { return (400, json!({"error": "invalid_grant"})) };
        let mut claims = self.claims.clone();
        claims.as_object_mut().unwrap().entry("nonce").or_insert(json!(request["nonce"]));
        let id_token = self.sign(&claims);
        (200, json!({"access_token": "access", "token_type": "Bearer", "id_token": id_token}))
    }

    fn sign(&self, claims: &Value) -> String {
        let algorithm = match self.signing {
            Signing::PublishedKey | Signing::OtherKey => "ES256",
            Signing::ClientSecret => "HS256",
            Signing::Unsigned => "none",
        };
        let header = json!({"alg": algorithm, "kid": self.key_id.to_string()});
        let text = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let with_key = |key: &EcdsaKeyPair| {
            URL_SAFE_NO_PAD.encode(key.sign(&SystemRandom::new(), text.as_bytes()).unwrap())
        };
        let signature = match self.signing {
            Signing::PublishedKey => with_key(&self.key),
            Signing::OtherKey => with_key(&new_key()),
            Signing::ClientSecret => {
                let key = hmac::Key::new(hmac::HMAC_SHA256, CLIENT_SECRET.as_bytes());
                URL_SAFE_NO_PAD.encode(hmac::sign(&key, text.as_bytes()))
            }
            Signing::Unsigned => String::new(),
        };
        format!("{text}.{signature}")
    }
}

fn new_key() -> EcdsaKeyPair {
    let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
    let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
    EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap()
}

/// Reads a query or a form. It decodes only the characters that these tests have.
pub(super) fn parameters(text: &str) -> Parameters {
    let decode = |value: &str| value.replace('+', " ").replace("%3A", ":").replace("%2F", "/");
    let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), decode(value))).collect()
}
