//! The API's own HTTP headers.

/// Between nodes: the writes to the replicated state that the receiver waits for before it answers its client, as
/// `WRITER:SEQUENCE,...`.
pub const AFTER: &str = "fizz-after";

/// From the published console to the API: the request is a browser's, so the console's limits apply to its token.
pub const CONSOLE: &str = "fizz-console";

/// With `POST /v1/images/build`: the credentials for base images, as a JSON list of
/// [`super::RegistryCredentials`] in base64.
pub const CREDENTIALS: &str = "fizz-credentials";

/// With `exec`: how the client leaves a command with a terminal running. Without it, closing the connection does that.
pub const DETACH: &str = "fizz-detach";

/// The value of [`DETACH`] for a client that sends [`frame::DETACH`](super::frame::DETACH).
pub const DETACH_BY_FRAME: &str = "frame";

/// The value of [`DETACH`] between nodes: the forwarding node ends the stream in order if its client has detached.
pub const DETACH_BY_END: &str = "end";

/// Between nodes: the projects that the client may see, in the form of an access token's. Without it, all.
pub const PROJECTS: &str = "fizz-projects";

/// Between nodes: the previews that the client may not see, although [`PROJECTS`] matches their names.
pub const HIDDEN_PROJECTS: &str = "fizz-hidden-projects";

/// In a response with data of several nodes: a warning that a node did not answer. There is one header for each node.
pub const WARNING: &str = "fizz-warning";

/// With the value `true`: the caller agrees to what the request does to data. Without it, a request that would delete data, leave it
/// behind or put it at risk is refused.
pub const YES: &str = "fizz-yes";
