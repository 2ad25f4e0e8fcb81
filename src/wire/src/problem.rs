//! Errors in the format of RFC 9457.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The type of a problem. The names are stable.
    pub enum ProblemKind {
        /// The requested object does not exist.
        NotFound = "urn:fizz:not-found",
        /// Several objects have this name, or an id with this prefix.
        Ambiguous = "urn:fizz:ambiguous",
        /// Only another node can do this.
        Elsewhere = "urn:fizz:elsewhere",
        /// The node that must handle the request is not responding.
        NodeUnreachable = "urn:fizz:node-unreachable",
        /// The request is not possible in the current state.
        Conflict = "urn:fizz:conflict",
        /// Another change was made since the plan.
        VersionConflict = "urn:fizz:overtaken",
        /// The request changes data, and its caller has not agreed to that with the header `fizz-yes: true`.
        Unconfirmed = "urn:fizz:unconfirmed",
        /// Docker Compose containers conflict with the request.
        ComposeProject = "urn:fizz:compose-project",
        /// The API has no such path.
        NoRoute = "urn:fizz:no-route",
        /// The path does not support the method.
        Method = "urn:fizz:method",
        /// The path or the query is invalid.
        Query = "urn:fizz:query",
        /// The body can't be parsed.
        Body = "urn:fizz:body",
        /// The body has invalid values.
        Invalid = "urn:fizz:invalid",
        /// The body has the wrong content type.
        ContentType = "urn:fizz:content-type",
        /// The body, the URL or the headers are too long.
        TooLarge = "urn:fizz:too-large",
        /// The client did not send the body in time.
        TooSlow = "urn:fizz:too-slow",
        /// The connection failed before the end of the body.
        IncompleteBody = "urn:fizz:broken-off",
        /// A browser sent the request for a web page.
        Origin = "urn:fizz:origin",
        /// A remote client sent no valid access token.
        Unauthenticated = "urn:fizz:unauthenticated",
        /// The access token does not have the required permission.
        Denied = "urn:fizz:denied",
        /// A session requires a connection upgrade.
        Upgrade = "urn:fizz:upgrade",
        /// A frame of a session is invalid.
        Frame = "urn:fizz:frame",
        /// Too many streams are open.
        TooManyStreams = "urn:fizz:too-many-streams",
        /// Too many connections are open.
        TooManyConnections = "urn:fizz:too-many-connections",
        /// A secret could not be encrypted.
        Encryption = "urn:fizz:seal",
        /// The node can't write to its disk.
        StorageUnavailable = "urn:fizz:unkept",
        /// The node did not respond in time.
        NodeSlow = "urn:fizz:node-slow",
        /// The daemon is stopping.
        Stopping = "urn:fizz:stopping",
        /// The node can't serve requests yet.
        NotReady = "urn:fizz:not-ready",
        /// The daemon is inactive, because another machine runs with the same data directory.
        DuplicateNode = "urn:fizz:duplicate-node",
        /// An internal error.
        Internal = "urn:fizz:internal",
        /// The container runtime is not responding, or there is none.
        RuntimeUnreachable = "urn:fizz:runtime-unreachable",
        /// The container runtime failed.
        RuntimeFailed = "urn:fizz:runtime-failed",
        /// The container runtime does not support this.
        Unsupported = "urn:fizz:unsupported",
        /// The container runtime has no addresses left for networks.
        NoAddresses = "urn:fizz:no-addresses",
        /// A registry refused the credentials.
        RegistryUnauthorized = "urn:fizz:registry-unauthorized",
    }
}

/// An error, in the format of RFC 9457.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// The type of problem.
    #[serde(rename = "type")]
    pub kind: ProblemKind,
    /// What is wrong, in a few words.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// What is wrong and why, in full.
    pub detail: String,
    /// What to do next.
    pub hint: String,
    /// All problems, if there are several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
}
