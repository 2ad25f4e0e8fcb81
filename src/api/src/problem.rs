//! All errors of the API, and their conversion to a [`wire::Problem`] (RFC 9457).

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use fizz_cluster::{access::Denied, secrets::VaultError};
use fizz_model::{GrantName, counted};
use fizz_node::Refusal;
use fizz_runtime::RuntimeError;
use fizz_wire::{self as wire, Problem, ProblemKind as K};

/// A response, or the error that the client gets.
pub(super) type ApiResult<T> = Result<T, ApiError>;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ApiError {
    /// The node's state machine refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The node refused an operation on the cluster itself.
    #[error(transparent)]
    Cluster(Refusal),
    /// The container runtime failed.
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    /// Another node answered with this problem.
    #[error("{}", .0.detail)]
    Remote(Box<Problem>),
    /// There is no object with this name or id.
    #[error("{kind} `{name}` not found")]
    NotFound {
        /// The kind of object, such as `container`.
        kind: &'static str,
        /// The name or id in the request.
        name: String,
    },
    /// There is no object with this name or id, and one with a similar name.
    #[error("{kind} `{name}` not found")]
    Misspelled {
        /// The kind of object, such as `container`.
        kind: &'static str,
        /// The name or id in the request.
        name: String,
        /// The similar name.
        suggestion: String,
    },
    /// Several objects match.
    #[error("`{text}` matches several {kind}s: {}", candidates.join(", "))]
    Ambiguous {
        /// The kind of object, such as `container`.
        kind: &'static str,
        /// The name or prefix in the request.
        text: String,
        /// The objects that match.
        candidates: Vec<String>,
    },
    /// Only another node can do this.
    #[error("`{name}` is on node `{node}`, and only that node can do this")]
    Elsewhere {
        /// The object's name.
        name: String,
        /// The node's name.
        node: String,
    },
    /// The node that must do this does not answer.
    #[error("it is on node `{node}`, which is not responding: {why}")]
    Unreachable {
        /// The node's name.
        node: String,
        /// The reason, in words for people.
        why: String,
    },
    /// The request is not possible in the object's current state.
    #[error("{0}")]
    Conflict(String),
    /// The request makes these changes to data, and its caller has not agreed to them.
    #[error("nothing was changed, as nobody has confirmed these changes to data")]
    Unconfirmed(Vec<String>),
    /// Containers of Docker Compose prevent the request.
    #[error("{detail}")]
    ComposeProject {
        /// Which containers, and why.
        detail: String,
        /// What to do.
        hint: String,
    },
    /// A request was refused, and its route knows what to do.
    #[error("{detail}")]
    Hinted {
        /// Why.
        detail: String,
        /// What to do.
        hint: String,
    },
    /// A backup or restore of a volume failed.
    #[error("{0}")]
    BackupFailed(String),
    /// A request about notifications has failed.
    #[error("{0}")]
    Notification(String),
    /// The history can't be read or written.
    #[error("the history is not available: {0}")]
    History(#[from] fizz_history::Error),
    /// The request needs another node, and there is none.
    #[error("this node is not in a cluster, so there is no other node to run its containers")]
    NoOtherNode,
    /// The request needs the mesh (the WireGuard network between nodes), and this node is in none.
    #[error("this node is not in a mesh, so its container runtime resolves names")]
    NoMesh,
    /// A request about certificates was refused.
    #[error("{0}")]
    Certificate(Refusal),
    /// The request needs the ACME account, and there is none.
    #[error("the cluster has no account with a certificate authority")]
    NoAcmeAccount,
    /// The web console is not published.
    #[error("the console is not published")]
    NoConsole,
    /// The console has no identity provider.
    #[error("the console has no identity provider")]
    NoIdentityProvider,
    /// A visitor gets no login through the identity provider.
    #[error("{detail}")]
    SignInRefused {
        /// Why.
        detail: String,
        /// What to do.
        hint: &'static str,
    },
    /// The API has no such path.
    #[error("the API has no route `{0}`")]
    NoRoute(String),
    /// The path does not support the method.
    #[error("method `{method}` is not allowed for `{path}`")]
    WrongMethod {
        /// The method.
        method: String,
        /// The path.
        path: String,
    },
    /// The path or the query is invalid.
    #[error("invalid request: {0}")]
    Query(String),
    /// The body can't be parsed.
    #[error("invalid request body: {0}")]
    Body(String),
    /// The body has invalid values: all problems.
    #[error("the request has {}", counted(.0.len(), "problem"))]
    Invalid(Vec<String>),
    /// The body has the wrong content type.
    #[error("the content type must be `{expected}`, but it is {actual}")]
    ContentType {
        /// The content type that the route expects.
        expected: &'static str,
        /// The value of the header.
        actual: String,
    },
    /// The body is longer than this many bytes.
    #[error("the body is longer than {0} bytes")]
    TooLarge(usize),
    /// The client did not send the body within this many seconds.
    #[error("the rest of the body did not arrive within {0} s")]
    TooSlow(u64),
    /// The connection failed before the end of the body.
    #[error("the body is incomplete: {0}")]
    IncompleteBody(String),
    /// A browser sent the request for a web page.
    #[error("the request comes from the web page `{0}`")]
    Origin(String),
    /// A remote client sent no access token, or an invalid one.
    #[error("{0}")]
    Unauthenticated(String),
    /// The client's access token does not have the required right.
    #[error("{why} (`{token}`)")]
    Denied {
        /// The token's name.
        token: GrantName,
        /// The missing right.
        why: Denied,
    },
    /// The request concerns more than the projects of the client's access token.
    #[error("{0} needs an access token for all projects")]
    NeedsAllProjects(&'static str),
    /// The request would give access to the node or to other projects, and the client's access token was not created
    /// with `--trusted`.
    #[error("{subject} reaches outside the project, and the access token is not trusted")]
    LeavesProject {
        /// The part of the request, or of the deployed project, that would give this access.
        subject: String,
        /// Each violation with its place in the Compose model; none if the request as a whole is not allowed.
        violations: Vec<String>,
    },
    /// The request needs rights that the client was not granted.
    #[error("{subject} needs an access token or a login with `--allow {rights}`")]
    NeedsRights {
        /// What the client has asked for.
        subject: &'static str,
        /// All rights that it needs.
        rights: fizz_model::ProjectRights,
    },
    /// The access token or the source may not give an image this name.
    #[error("the project may not use the image name `{name}`: {why}")]
    ForeignImage {
        /// The name.
        name: String,
        /// The reason.
        why: String,
    },
    /// An exec or attach session needs an upgrade of the connection.
    #[error(
        "this route opens a session, so the request must upgrade the connection to `{}`",
        wire::frame::PROTOCOL
    )]
    NeedsUpgrade,
    /// A client's frame in a session is invalid.
    #[error("the session was closed: {0}")]
    Frame(String),
    /// Too many streams are open. The value is the maximum.
    #[error("the limit of {0} open streams is reached")]
    TooManyStreams(usize),
    /// A secret could not be encrypted.
    #[error("could not encrypt `{name}`: {why}")]
    Encryption {
        /// The secret's key.
        name: String,
        /// The reason.
        why: VaultError,
    },
    /// The node did not answer within this many seconds.
    #[error("the node did not respond within {0} s")]
    NodeSlow(u64),
    /// The node's event loop has ended.
    #[error("the node is stopping")]
    NodeStopping,
    /// The node can't serve requests yet, for these reasons.
    #[error("the node is not ready: {}", .0.join("; "))]
    NotReady(Vec<String>),
    /// The daemon is stopping.
    #[error("the daemon is stopping")]
    DaemonStopping,
    /// An error inside Fizz.
    #[error("could not build the response: {0}")]
    Internal(String),
}

/// A problem type: its status, its stable name, its title and a hint.
type ProblemType = (StatusCode, K, &'static str, String);

impl ApiError {
    pub(super) fn hinted(detail: String, hint: &str) -> Self {
        Self::Hinted { detail, hint: hint.to_owned() }
    }

    /// The error as clients get it.
    pub(super) fn problem(&self) -> Problem {
        if let Self::Remote(problem) = self {
            return Problem::clone(problem);
        }
        let (status, kind, title, hint) = self.problem_type();
        let problems = if let Self::Refused(Refusal::Invalid(list))
        | Self::Invalid(list)
        | Self::NotReady(list)
        | Self::Unconfirmed(list)
        | Self::LeavesProject { violations: list, .. }
        | Self::Ambiguous { candidates: list, .. } = self
        {
            list.clone()
        } else {
            Vec::new()
        };
        Problem {
            kind,
            title: title.to_owned(),
            status: status.as_u16(),
            detail: self.to_string(),
            hint,
            problems,
        }
    }

    fn problem_type(&self) -> ProblemType {
        use StatusCode as S;
        match self {
            Self::Refused(refusal) => refusal_problem(refusal),
            Self::Cluster(refusal) => problem_with_hint(refusal, SEE_CLUSTER),
            Self::Runtime(error) => runtime_problem(error),
            Self::Remote(problem) => remote_problem(problem),
            Self::NotFound { kind, .. } => not_found_problem(kind, None),
            Self::Misspelled { kind, suggestion, .. } => not_found_problem(kind, Some(suggestion)),
            Self::Ambiguous { kind, .. } => {
                (S::CONFLICT, K::Ambiguous, "ambiguous", disambiguation_hint(kind).into())
            }
            Self::Elsewhere { node, .. } => {
                let hint = format!("send the request to node `{node}`");
                (S::MISDIRECTED_REQUEST, K::Elsewhere, "on another node", hint)
            }
            Self::Unreachable { .. } => {
                (S::BAD_GATEWAY, K::NodeUnreachable, "node unreachable", SEE_NODES.into())
            }
            Self::Conflict(_) => (S::CONFLICT, K::Conflict, "invalid state", CHECK_STATE.into()),
            Self::Unconfirmed(_) => (S::CONFLICT, K::Unconfirmed, "not confirmed", SAY_YES.into()),
            Self::ComposeProject { hint, .. } => compose_problem(hint),
            Self::BackupFailed(_) | Self::History(_) => failed_problem(NO_HINT),
            Self::Hinted { hint, .. } => failed_problem(hint),
            Self::Notification(_) => failed_problem(SEE_CHANNELS),
            Self::NoOtherNode => (S::CONFLICT, K::Conflict, "no other node", CREATE_CLUSTER.into()),
            Self::NoMesh => (S::CONFLICT, K::Conflict, "no mesh", ENABLE_MESH.into()),
            Self::Certificate(refusal) => problem_with_hint(refusal, SEE_CERTIFICATES),
            Self::NoConsole => (S::NOT_FOUND, K::NotFound, "not found", PUBLISH_CONSOLE.into()),
            Self::NoIdentityProvider => {
                (S::NOT_FOUND, K::NotFound, "not found", ADD_PROVIDER.into())
            }
            Self::SignInRefused { hint, .. } => denied_problem(hint),
            Self::NoAcmeAccount => (S::NOT_FOUND, K::NotFound, "not found", CREATE_ACCOUNT.into()),
            Self::NoRoute(_) => (S::NOT_FOUND, K::NoRoute, "no such path", SEE_DOCUMENT.into()),
            Self::WrongMethod { .. } => {
                (S::METHOD_NOT_ALLOWED, K::Method, "method not allowed", SEE_DOCUMENT.into())
            }
            Self::Query(_) => bad_request(K::Query, "bad query", SEE_DOCUMENT),
            Self::Body(_) => bad_request(K::Body, "bad body", SEE_DOCUMENT),
            Self::Invalid(_) => {
                (S::UNPROCESSABLE_ENTITY, K::Invalid, "invalid request", FIX_PROBLEMS.into())
            }
            Self::ContentType { expected, .. } => (
                S::UNSUPPORTED_MEDIA_TYPE,
                K::ContentType,
                "wrong content type",
                format!("send `Content-Type: {expected}`"),
            ),
            Self::TooLarge(_) => (S::PAYLOAD_TOO_LARGE, K::TooLarge, "too large", SEND_LESS.into()),
            Self::TooSlow(_) => (S::REQUEST_TIMEOUT, K::TooSlow, "request timeout", RETRY.into()),
            Self::IncompleteBody(_) => bad_request(K::IncompleteBody, "incomplete", RETRY),
            Self::Origin(_) => (S::FORBIDDEN, K::Origin, "browser request", NO_BROWSER.into()),
            Self::Unauthenticated(_) => {
                (S::UNAUTHORIZED, K::Unauthenticated, "not authenticated", GET_TOKEN.into())
            }
            Self::Denied { .. } | Self::NeedsAllProjects(_) => denied_problem(GET_RIGHT),
            Self::LeavesProject { .. } => denied_problem(GET_TRUSTED),
            Self::NeedsRights { .. } => denied_problem(GET_RIGHTS),
            Self::ForeignImage { .. } => denied_problem(RENAME_IMAGE),
            Self::NeedsUpgrade => upgrade_problem(),
            Self::Frame(_) => bad_request(K::Frame, "bad frame", SEE_DOCUMENT),
            Self::TooManyStreams(_) => {
                (S::SERVICE_UNAVAILABLE, K::TooManyStreams, "busy", CLOSE_STREAMS.into())
            }
            Self::Encryption { why, .. } => encryption_problem(why),
            Self::NodeSlow(_) => {
                (S::GATEWAY_TIMEOUT, K::NodeSlow, "node timeout", CHECK_BEFORE_RETRY.into())
            }
            Self::NodeStopping | Self::DaemonStopping => {
                (S::SERVICE_UNAVAILABLE, K::Stopping, "stopping", RETRY_AFTER_START.into())
            }
            Self::NotReady(_) => (S::SERVICE_UNAVAILABLE, K::NotReady, "not ready", REPAIR.into()),
            Self::Internal(_) => {
                (S::INTERNAL_SERVER_ERROR, K::Internal, "internal error", SEE_LOG.into())
            }
        }
    }
}

// Hints: what a client can do about a problem.
const SEE_DOCUMENT: &str = "see /v1/openapi.json for the valid requests";
const SAY_YES: &str = "to confirm them, add `--yes`, or the header `fizz-yes: true`";
const LONGER_ID: &str = "use a longer prefix of the id, or the full name";
const ADD_NODE: &str = "specify the node with `--node` or `?node=`";
const ADD_SCOPE: &str = "specify the scope with `--project`, `--service` or `?scope=`";
/// For problems whose detail says what to do.
const NO_HINT: &str = "";
const SEE_NODES: &str = "check the nodes with `fizz nodes`, then try again";
const SEE_CHANNELS: &str = "check the channels with `fizz notify ls`";
const SEE_CERTIFICATES: &str = "check the certificates with `fizz cert ls`";
const PUBLISH_CONSOLE: &str = "publish it with `fizz console publish HOST`";
const ADD_PROVIDER: &str = "an administrator can add one with `fizz console provider add`";
const CREATE_ACCOUNT: &str = "create one with `fizz cert account --email ADDRESS`";
const SEE_CLUSTER: &str = "check this node with `fizz cluster status`";
const ENABLE_MESH: &str = "create a cluster with `fizz init`; in an existing cluster, remove `network.driver: bridge` \
     from the configuration of all nodes";
const CREATE_CLUSTER: &str = "create a cluster with `fizz init`, then join other nodes to it";
const UNLOCK: &str = "unlock them with `fizz secret unlock`, or use an unlocked node";
const SEE_LOG: &str = "check the daemon's log, and report this as a bug";
const FIX_PROBLEMS: &str = "fix the listed problems and try again";
const SEND_LESS: &str = "send less data in one request";
const RETRY: &str = "send the request again";
const NO_BROWSER: &str = "use the CLI or another API client; web pages may not use this socket";
const GET_TOKEN: &str =
    "run `fizz access create` on a node, and send the token as `Authorization: Bearer TOKEN`";
const GET_RIGHT: &str = "use a token that has this permission: see `fizz access create --help`";
const GET_TRUSTED: &str = "run this on a node, or use a token from `fizz access create --trusted`";
const GET_RIGHTS: &str = "ask an administrator for these rights, or for a token with `--trusted`";
const RENAME_IMAGE: &str = "tag the image as `fizz.internal/project/PROJECT/NAME:TAG`, and use that name in the Compose file";
const CLOSE_STREAMS: &str = "close a stream (logs, events, stats, exec) and try again";
const CHECK_BEFORE_RETRY: &str =
    "the request may still take effect: check the current state before you try again";
const RETRY_AFTER_START: &str = "try again when the daemon is running";
const REPAIR: &str = "wait, or fix the listed problems";
const CHECK_STATE: &str = "check the container with `fizz ps --all`";

fn upgrade_problem() -> ProblemType {
    let hint = format!("send `Connection: Upgrade` and `Upgrade: {}`", wire::frame::PROTOCOL);
    (StatusCode::UPGRADE_REQUIRED, K::Upgrade, "upgrade required", hint)
}

fn compose_problem(hint: &str) -> ProblemType {
    (StatusCode::CONFLICT, K::ComposeProject, "conflict with Docker Compose", hint.to_owned())
}

/// How to name one of several objects of this kind.
fn disambiguation_hint(kind: &str) -> &'static str {
    match kind {
        "volume" => ADD_NODE,
        "secret" => ADD_SCOPE,
        _ => LONGER_ID,
    }
}

/// The access token does not allow the request.
fn denied_problem(hint: &str) -> ProblemType {
    (StatusCode::FORBIDDEN, K::Denied, "not allowed", hint.into())
}

fn failed_problem(hint: &str) -> ProblemType {
    (StatusCode::CONFLICT, K::Conflict, "failed", hint.into())
}

/// The problem of another node is passed on with its status and its hint.
fn remote_problem(problem: &wire::Problem) -> ProblemType {
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::BAD_GATEWAY);
    (status, problem.kind.clone(), "refused by another node", problem.hint.clone())
}

fn bad_request(kind: K, title: &'static str, hint: &str) -> ProblemType {
    (StatusCode::BAD_REQUEST, kind, title, hint.into())
}

/// A secret was not encrypted. If users have locked the cluster's secrets (`fizz secret lock`), that is no fault of the
/// daemon.
fn encryption_problem(why: &VaultError) -> ProblemType {
    if *why == VaultError::Locked {
        return (StatusCode::CONFLICT, K::Conflict, "locked", UNLOCK.into());
    }
    (StatusCode::INTERNAL_SERVER_ERROR, K::Encryption, "encryption failed", SEE_LOG.into())
}

/// An object of this kind does not exist. The hint is the similar name, or how to list the objects.
fn not_found_problem(kind: &str, suggestion: Option<&str>) -> ProblemType {
    let hint = match suggestion {
        Some(name) => format!("did you mean `{name}`?"),
        None => match kind {
            "access token" => "list access tokens with `fizz access ls`".to_owned(),
            "channel" => "list channels with `fizz notify ls`".to_owned(),
            "mapping" => "list mappings with `fizz console mapping ls`".to_owned(),
            "neighbour" => "list neighbours with `fizz federation ls`".to_owned(),
            "floating address" => "list addresses with `fizz address ls`".to_owned(),
            "DNS zone" => "list zones with `fizz dns provider ls`".to_owned(),
            "source" | "pasted file" => "list sources with `fizz git ls`".to_owned(),
            "variable" => "list variables with `fizz env ls`".to_owned(),
            "registry login" => "give the host of the registry, as for `fizz image login`".to_owned(),
            "job" => "deploy the job with `fizz up`, and name it as PROJECT/SERVICE".to_owned(),
            "silence" => "list silences with `fizz alert ls`".to_owned(),
            "notice" => "list notices with `fizz status`".to_owned(),
            "earlier copy" | "revert" => "list the copies with `fizz volume ls`".to_owned(),
            "subject" => "use PROJECT, PROJECT/SERVICE, node:NAME, volume:NAME, certificate:HOST, channel:NAME, neighbour:NAME, address:ADDRESS, dns:ZONE, source:PROJECT or `*`".to_owned(),
            "certificate" => "list certificates with `fizz cert ls`".to_owned(),
            "node" => "list nodes with `fizz nodes`".to_owned(),
            "label" => "list labels with `fizz node inspect`".to_owned(),
            "secret" => "list secrets with `fizz secret ls`".to_owned(),
            "version" => "list versions with `fizz history`".to_owned(),
            "volume" => "list volumes with `fizz volume ls`".to_owned(),
            kind => format!("list them with GET /v1/{kind}s"),
        },
    };
    (StatusCode::NOT_FOUND, K::NotFound, "not found", hint)
}

/// For a conflict, the refusal itself says what to do, and `conflict_hint` shows how to see the state that it is about.
fn problem_with_hint(refusal: &Refusal, conflict_hint: &str) -> ProblemType {
    let (status, kind, title, hint) = refusal_problem(refusal);
    let hint = if status == StatusCode::CONFLICT { conflict_hint.to_owned() } else { hint };
    (status, kind, title, hint)
}

fn refusal_problem(refusal: &Refusal) -> ProblemType {
    use StatusCode as S;
    match refusal {
        Refusal::NotFound { what, .. } => not_found_problem(what, None),
        Refusal::Invalid(_) => {
            (S::UNPROCESSABLE_ENTITY, K::Invalid, "invalid model", FIX_PROBLEMS.into())
        }
        Refusal::VersionConflict { .. } => (
            S::PRECONDITION_FAILED,
            K::VersionConflict,
            "version conflict",
            "plan again and review what changed".into(),
        ),
        Refusal::Elsewhere(_) => {
            (S::MISDIRECTED_REQUEST, K::Elsewhere, "on another node", SEE_NODES.into())
        }
        Refusal::StorageUnavailable(_) => (
            S::INSUFFICIENT_STORAGE,
            K::StorageUnavailable,
            "the node's disk is not writable",
            "check that the disk of its `data_dir` has free space, is writable and responds; then try again"
                .into(),
        ),
        Refusal::Conflict(_) => {
            (S::CONFLICT, K::Conflict, "conflict with the current state", NO_HINT.into())
        }
    }
}

fn runtime_problem(error: &RuntimeError) -> ProblemType {
    use StatusCode as S;
    match error {
        RuntimeError::Unreachable { runtime, .. } => (
            S::SERVICE_UNAVAILABLE,
            K::RuntimeUnreachable,
            "the container runtime is not responding",
            format!("start {runtime}; Fizz resumes automatically when it responds"),
        ),
        RuntimeError::Absent(_) => (
            S::SERVICE_UNAVAILABLE,
            K::RuntimeUnreachable,
            "there is no container runtime",
            "install or start one; Fizz resumes automatically when it responds".into(),
        ),
        RuntimeError::NotFound { kind, .. } => {
            let hint = match *kind {
                "container" => "list the containers with `fizz ps --all`",
                "volume" => "list volumes with `fizz volume ls`",
                "path" | "directory" => "list the container's files with `fizz exec SERVICE ls`",
                _ => error.image_hint().unwrap_or_default(),
            };
            (S::NOT_FOUND, K::NotFound, "not found", hint.into())
        }
        RuntimeError::Conflict(_) => (
            S::CONFLICT,
            K::Conflict,
            "already in use",
            "remove the conflicting resource, or choose another name".into(),
        ),
        RuntimeError::NoAddresses { .. } => (
            S::CONFLICT,
            K::NoAddresses,
            "the container runtime has no addresses left for networks",
            "see `default-address-pools` in Docker's documentation".into(),
        ),
        RuntimeError::Unauthorized { registry, .. } => (
            S::FORBIDDEN,
            K::RegistryUnauthorized,
            "the registry denied access",
            format!("log in with `docker login {registry}` and try again"),
        ),
        RuntimeError::Unsupported(_) => (
            S::NOT_IMPLEMENTED,
            K::Unsupported,
            "not supported by the container runtime",
            "upgrade the runtime, or remove the setting".into(),
        ),
        RuntimeError::Failed { .. } => (
            S::BAD_GATEWAY,
            K::RuntimeFailed,
            "container runtime error",
            error.image_hint().unwrap_or_default().into(),
        ),
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let problem = self.problem();
        let status =
            StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_vec(&problem).unwrap_or_default();
        let mut response = (status, body).into_response();
        let kind = HeaderValue::from_static("application/problem+json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        if matches!(self, Self::Unauthenticated(_)) {
            let scheme = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
        }
        if matches!(self, Self::NeedsUpgrade) {
            let protocol = HeaderValue::from_static(wire::frame::PROTOCOL);
            response.headers_mut().insert(header::UPGRADE, protocol);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_lists_every_problem_of_a_model() {
        let lines = vec!["a".to_owned(), "b".to_owned()];
        let problem = ApiError::Refused(Refusal::Invalid(lines.clone())).problem();
        assert_eq!((problem.status, problem.kind.as_str()), (422, "urn:fizz:invalid"));
        assert_eq!(problem.problems, lines);
    }

    #[test]
    fn an_ambiguous_name_lists_the_candidates() {
        let candidates = vec!["shop-web-1".to_owned(), "shop-web-2".to_owned()];
        let failure = ApiError::Ambiguous { kind: "container", text: "a".into(), candidates };
        let problem = failure.problem();
        assert_eq!(problem.status, 409);
        assert!(problem.detail.contains("shop-web-1, shop-web-2"), "{}", problem.detail);
        assert_eq!(problem.problems.len(), 2);
    }

    #[test]
    fn the_hint_of_a_failed_pull_is_about_its_cause() {
        let hint = |error| ApiError::Runtime(error).problem().hint;
        let missing = RuntimeError::NotFound { kind: "image", name: "redis:typo".into() };
        assert_eq!(hint(missing), "check the image's name and tag");
        let failed = |why: &str| RuntimeError::Failed { operation: "pull".into(), why: why.into() };
        for why in [
            "toomanyrequests: retry later",
            "error from registry: You have reached your unauthenticated pull rate limit.",
            "unexpected status from HEAD request to https://r.example/v2/a: 429 Too Many Requests",
            "reading manifest 1 in r.example/a: too many requests to registry",
        ] {
            assert!(hint(failed(why)).contains("`fizz image login`"), "{why}");
        }
        assert!(hint(failed("dial tcp: lookup r.example: no such host")).contains("can't reach"));
        assert_eq!(hint(failed("no space left on device")), "");
    }

    #[test]
    fn an_unreachable_runtime_is_reported_as_temporary() {
        let error = RuntimeError::Unreachable {
            runtime: "docker",
            address: "/run/docker.sock".into(),
            why: "connection refused".into(),
        };
        let problem = ApiError::Runtime(error).problem();
        assert_eq!(problem.status, 503);
        assert!(problem.hint.contains("start docker"), "{}", problem.hint);
    }
}
