//! The HTTP interface: the JSON types of requests and responses ([`wire`]), routes, events, metrics.
//!
//! [`routes`] has the table of all routes. The router, the OpenAPI document and the table in the guide are generated
//! from it.
//!
//! Any node answers requests about the whole cluster from its own copy of the replicated state. A request that only one
//! node can answer is [forwarded](proxy) to that node. A request for data that several nodes have is sent to all of
//! them ([fan_out]).

mod accept_loop;
mod app;
mod audit;
mod awaited_writes;
pub mod backend;
mod confined_builds;
mod confinement;
mod data_directory;
mod connection;
mod delivery;
mod deploy;
mod disclosure;
mod disk_use;
pub mod dns_settings;
pub mod events;
mod exposition;
mod extract;
mod frames;
mod head_refusal;
mod host_status;
mod stream_merge;
mod log_position;
mod lookup;
mod member;
pub mod metrics;
mod mounts;
mod names;
mod own_ports;
pub mod pasted_files;
mod plans;
mod fan_out;
mod guard;
mod image_rights;
mod proxy;
mod problem;
mod refusing_server;
mod rehearsal;
mod render;
mod responder;
mod rights;
mod rollouts;
mod route_map;
mod routes;
mod secret_variables;
mod server;
pub mod source_settings;
mod stored_images;
mod table;
mod token_status;
mod volume_backups;

pub use app::Limits;
pub use backend::{
    Acme, AddressUse, Alerts, BinaryInfo, Clock, Cluster, DaemonHandle, DiskSpace, Doctor,
    Federation, Host, HostStatus, Http, Ingress, LockStatus, MemberStream, MeshPeer, NewToken,
    PendingRequest, PullTimes, Sealer, Stream, TakenPortsAndNames, TokenStatus,
};
pub use connection::RemoteClient;
pub use delivery::Delivery;
pub use deploy::deployer::Deployer;
pub use events::EventLog;
pub use exposition::serve_metrics;
pub use fizz_wire as wire;
pub use member::{
    MemberConnection, get_from_member, post_bytes_to_member, post_to_member, request_member,
};
pub use metrics::Metrics;
pub use mounts::{ContainerMount, container_mounts};
pub use plans::{is_deleted_with_project, plan_interruption};
pub use refusing_server::serve_refusal;
pub use render::certificates;
pub use routes::{history::COPIES_PATH, sources::present_folder};
pub use server::{Listeners, serve, serve_with_delivery};
pub use volume_backups::{
    BackupAction, BackupJob, BackupOptions, BackupReply, RESTORE_PATH, RESTORE_STAGING_SUFFIX,
    SHORT_ID_DIGITS, find_backup,
};

/// The OpenAPI document of all routes, as `/v1/openapi.json` serves it.
#[must_use]
pub fn document() -> utoipa::openapi::OpenApi {
    table::document(routes::table())
}
