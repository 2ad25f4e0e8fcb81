//! The HTTP interface: the JSON types of requests and responses ([`wire`]), routes, events, metrics.
//!
//! [`routes`] has the table of all routes. The router, the OpenAPI document and the table in the guide are generated
//! from it.
//!
//! Any node answers requests about the whole cluster from its own copy of the replicated state. A request that only one
//! node can answer is [forwarded](members::proxy) to that node. A request for data that several nodes have is sent to all of
//! them ([`members::fan_out`]).

mod access;
mod app;
mod audit;
pub mod backend;
mod consent;
mod deploy;
pub mod events;
mod extract;
mod lifetime;
mod lookup;
mod machine;
mod members;
pub mod metrics;
pub mod pasted_files;
mod plans;
mod problem;
mod render;
mod routes;
mod server;
mod streams;
mod table;

pub use app::Limits;
pub use backend::{
    Acme, AddressUse, Alerts, BinaryInfo, Clock, Cluster, DaemonHandle, DiskSpace, Doctor,
    Federation, Host, HostStatus, Http, Ingress, LockStatus, MemberStream, MeshPeer, NewToken,
    PendingRequest, PullTimes, Sealer, Stream, TakenPortsAndNames, TokenStatus, ViewSource,
    delivery::Delivery,
    volume_backups::{
        BackupAction, BackupJob, BackupOptions, BackupReply, RESTORE_PATH, RESTORE_STAGING_SUFFIX,
        SHORT_ID_DIGITS, find_backup,
    },
};
pub use deploy::deployer::Deployer;
pub use events::EventLog;
pub use fizz_wire as wire;
pub use machine::mounts::{ContainerMount, container_mounts};
pub use members::client::{
    MemberConnection, get_from_member, post_bytes_to_member, post_to_member, request_member,
};
pub use metrics::Metrics;
pub use plans::{is_deleted_with_project, plan_interruption};
pub use render::{certificates, dns_settings, single_sign_on, source_settings};
pub use routes::{history::COPIES_PATH, sources::present_folder};
pub use server::{
    Listeners, connection::RemoteClient, exposition::serve_metrics, refusing_server::serve_refusal,
    serve,
};

/// The OpenAPI document of all routes, as `/v1/openapi.json` serves it.
#[must_use]
pub fn document() -> utoipa::openapi::OpenApi {
    table::document(routes::table())
}
