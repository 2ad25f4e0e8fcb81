//! The handlers of all routes, and the table of routes.
//!
//! Each row has a path, the right that an access token needs, and a handler. The right is a role (`read`, `deploy` or
//! `ADMIN`) and a scope, which says what the token must cover: the `Project` in the path, that of the `Container` in
//! the path (`Processes` and `Command` also give access to its processes), that of the Compose `Model` in the body, or
//! the whole `Cluster`. `Common` routes need no project, `Engine` ones a trusted token, and `Filtered` ones show only the token's projects. `wire` has
//! the JSON types.

mod addresses;
mod alerts;
mod archive;
mod build_secrets;
mod certificates;
mod channels;
mod cluster;
mod cluster_images;
pub(crate) mod compose_projects;
mod console;
mod containers;
mod data;
mod data_sizes;
mod deployments;
mod doctor;
mod dns_providers;
mod previews;
mod project_access;
mod reboot;
mod registries;
mod source_access;
mod source_logs;
pub(crate) mod sources;
mod variables;
mod version_output;
mod earlier_copies;
pub(crate) mod engine;
mod events;
pub(crate) mod federation;
pub(crate) mod firewall;
mod grants;
mod group_reverts;
mod hang_up;
pub(crate) mod history;
mod http;
mod image_availability;
mod images;
mod ingress;
mod logs;
mod measurements;
mod meta;
mod names;
mod nodes;
mod one_off;
mod port_forward;
mod rollouts;
mod secret_access;
mod secrets;
mod secrets_lock;
mod services;
mod sessions;
mod stats;
mod upgrade;
mod volume_moves;
mod volume_reverts;
mod volume_backups;
pub(crate) mod volumes;

use fizz_wire as wire;

use crate::{
    access::rights::{
        ADMIN,
        RouteScope::{
            Cluster, Command, Common, Container, Engine, Filtered, Model, ProcessList, Processes,
            Project,
        },
        deploy, read,
    },
    extract::{JSON, NDJSON, TAR},
    table::Route,
};

/// The table of all routes.
pub(super) fn table() -> Vec<Route> {
    let mut table = cluster::routes();
    table.extend(grants());
    table.extend(console::routes());
    table.extend(nodes());
    table.push(engine::route());
    table.push(firewall::route());
    table.extend(deployments());
    table.extend(rollouts());
    table.extend(compose_projects::routes());
    table.extend(containers());
    table.extend(pauses());
    table.push(port_forward::route());
    table.extend(resources());
    table.extend(volume_moves::routes());
    table.extend(volume_reverts::routes());
    table.extend(data::routes());
    table.push(data_sizes::route());
    table.push(measurements::route());
    table.extend(volume_backups::routes());
    table.extend(cluster_images::routes());
    table.extend(history::routes());
    table.extend(alerts::routes());
    table.extend(channels::routes());
    table.extend(http());
    table.extend(addresses::routes());
    table.extend(dns_providers::routes());
    table.extend(sources::routes());
    table.extend(variables::routes());
    table.extend(previews::routes());
    table.extend(registries::routes());
    table.extend(federation::routes());
    table.extend(secrets::routes());
    table.extend(secrets_lock());
    table.extend(upgrade::routes());
    table.extend(reboot::routes());
    table.extend(meta());
    table.into_iter().flat_map(Route::with_its_plan).collect()
}

/// Access tokens. A grant is the cluster's record of one.
fn grants() -> Vec<Route> {
    vec![
        Route::get("/v1/grants", ADMIN, grants::list)
            .summary("Lists access tokens and their permissions, without their secrets")
            .list_response::<wire::Grant>("Grants"),
        Route::post("/v1/grants", ADMIN, grants::create)
            .summary("Creates an access token for remote API clients")
            .json_body::<wire::CreateGrant>()
            .response::<wire::NewGrant>("201", "The token, which is shown only once"),
        Route::delete("/v1/grants/{name}", ADMIN, grants::revoke)
            .summary("Revokes an access token")
            .empty_response("204", "The token is revoked"),
        Route::get("/v1/access", read(Common), grants::own)
            .summary("Shows the caller's own role and projects")
            .response::<wire::Access>("200", "The caller's rights"),
        Route::get("/v1/access/{project}", read(Project), project_access::show)
            .summary("Lists the actions that the caller may take in a project")
            .response::<wire::ProjectAccess>("200", "The actions"),
        Route::get("/v1/authority", read(Common), grants::authority)
            .summary(
                "Returns the certificate of the cluster's CA, which signs the nodes' certificates",
            )
            .raw_response(grants::PEM, "The certificate, as PEM"),
    ]
}

fn nodes() -> Vec<Route> {
    vec![
        Route::get("/v1/nodes", read(Common), nodes::list)
            .summary("Lists nodes as this node sees them")
            .query::<nodes::NodesQuery>()
            .list_response::<wire::Node>("Nodes"),
        Route::get("/v1/links", read(Common), nodes::links)
            .summary("Lists how each reachable node sees the others, with the round-trip times")
            .list_response::<wire::Link>("Links"),
        Route::get("/v1/nodes/{id}", read(Common), nodes::get_one)
            .summary("Shows a node, by id, name or id prefix")
            .response::<wire::Node>("200", "The node"),
        Route::get("/v1/names/{name}", read(Cluster), names::get_one)
            .summary("Resolves a name or an address with the node's DNS server")
            .query::<names::NameQuery>()
            .response::<wire::NameAnswer>("200", "The records"),
        Route::get("/v1/ingress", read(Filtered), ingress::list)
            .summary("Lists the published ports of all nodes, with their replicas and traffic")
            .list_response::<wire::NodeIngress>("The published ports of each node"),
        Route::delete("/v1/nodes/{id}", ADMIN, nodes::remove)
            .planned()
            .summary("Removes a node from the cluster")
            .query::<wire::RemoveNode>()
            .empty_response("204", "The node is removed"),
        Route::post("/v1/nodes/{id}/labels", ADMIN, nodes::set_labels)
            .planned()
            .on_named_node()
            .summary("Sets and removes labels of a node")
            .json_body::<wire::Labels>()
            .response::<wire::Node>("200", "The node"),
        Route::post("/v1/nodes/{id}/availability", ADMIN, nodes::set_availability)
            .planned()
            .on_named_node()
            .summary("Sets which containers a node accepts: any, no new ones, or none")
            .json_body::<wire::Availability>()
            .response::<wire::Node>("200", "The node"),
        Route::delete("/v1/nodes/{id}/images", deploy(Cluster), images::remove_from_node)
            .on_named_node()
            .summary("Removes an image from a node")
            .query::<images::ImageQuery>()
            .empty_response("204", "The image is removed"),
        Route::get("/v1/nodes/{id}/doctor", read(Cluster), doctor::get_one)
            .on_named_node()
            .summary("Diagnoses a node and suggests fixes; takes a few seconds")
            .response::<wire::Examination>("200", "All checks"),
        Route::get("/v1/nodes/{id}/sight", ADMIN, doctor::check_peer)
            .summary(
                "Returns this node's observations of another member, for that member's diagnosis",
            )
            .query::<wire::PeerCheckQuery>()
            .response::<wire::PeerCheck>("200", "The observations"),
        Route::get("/v1/doctor", read(Cluster), doctor::get_local)
            .summary("Diagnoses the node that receives the request")
            .response::<wire::Examination>("200", "All checks"),
    ]
}

fn deployments() -> Vec<Route> {
    let project = "/v1/deployments/{project}";
    vec![
        Route::get("/v1/deployments", read(Filtered), deployments::list)
            .summary("Lists deployments")
            .list_response::<wire::Deployment>("Deployments"),
        Route::post("/v1/deployments", deploy(Model), deployments::deploy)
            .summary("Applies a model, or only plans it with `dry_run`")
            .json_body::<wire::Deploy>()
            .response::<wire::Plan>("200", "The plan, with `dry_run`")
            .response::<wire::Deployed>("202", "The change is saved and is being applied"),
        Route::get(project, read(Project), deployments::get_one)
            .summary("Shows a deployment")
            .response::<wire::Deployment>("200", "The deployment"),
        Route::delete(project, deploy(Project), deployments::remove)
            .planned()
            .summary("Removes a deployment, or some of its services")
            .query::<wire::RemoveDeployment>()
            .response::<wire::Accepted>("202", "The change is saved and is being applied"),
        Route::post("/v1/deployments/{project}/actions", deploy(Project), services::apply_action)
            .planned()
            .summary("Starts, stops, restarts, kills, removes or scales services")
            .json_body::<wire::ServiceAction>()
            .response::<wire::Accepted>("202", "The change is saved and is being applied"),
        Route::get("/v1/services", read(Filtered), services::list)
            .summary("Lists services")
            .query::<services::ServicesQuery>()
            .list_response::<wire::Service>("Services"),
        Route::get(
            "/v1/deployments/{project}/services/{service}",
            read(Project),
            services::get_one,
        )
        .summary("Shows a service")
        .response::<wire::Service>("200", "The service"),
        Route::post(
            "/v1/deployments/{project}/services/{service}/run",
            deploy(Project),
            one_off::run,
        )
        .planned()
        .summary("Creates a one-off container of a service")
        .json_body::<wire::RunOneOff>()
        .response::<wire::Created>("201", "The container"),
    ]
}

fn rollouts() -> Vec<Route> {
    vec![
        Route::get("/v1/deployments/{project}/revisions", read(Project), rollouts::history)
            .summary("Lists the stored versions of a deployment, newest first")
            .query::<rollouts::RevisionsQuery>()
            .list_response::<wire::Revision>("Versions"),
        Route::get(
            "/v1/deployments/{project}/revisions/{version}/output",
            deploy(Project),
            version_output::get,
        )
        .summary("Shows the output of a version's build, its migrations and its failed replicas")
        .response::<wire::VersionOutput>("200", "The output"),
        Route::post("/v1/deployments/{project}/rollback", deploy(Project), rollouts::roll_back)
            .summary("Rolls a deployment, or one of its services, back to an earlier version")
            .json_body::<wire::Rollback>()
            .response::<wire::Plan>("200", "The plan, with `dry_run`")
            .response::<wire::Deployed>("202", "The change is saved and is being applied"),
        Route::post("/v1/deployments/{project}/migrate", deploy(Project), rollouts::migrate)
            .summary("Migrates a deployment's networks to the mesh, so that they span all nodes")
            .json_body::<wire::Migrate>()
            .response::<wire::Plan>("200", "The plan, with `dry_run`")
            .response::<wire::Deployed>("202", "The change is saved and is being applied"),
        Route::post("/v1/deployments/{project}/rollout", deploy(Project), rollouts::control)
            .planned()
            .summary("Pauses, resumes, promotes or aborts rollouts")
            .json_body::<wire::RolloutAction>()
            .response::<wire::Accepted>("202", "The change is saved and is being applied"),
        Route::get(
            "/v1/deployments/{project}/services/{service}/explain",
            read(Project),
            rollouts::explain,
        )
        .summary("Explains the placement of a service's replicas")
        .response::<wire::Explanation>("200", "The reasons for and against each node"),
        Route::get(
            "/v1/deployments/{project}/services/{service}/scale-plan",
            read(Project),
            rollouts::plan_scale,
        )
        .summary("Shows what scaling a service would do to data")
        .query::<rollouts::ScalePlanQuery>()
        .list_response::<wire::DataChange>("The directories that new replicas would get"),
        Route::post("/v1/rebalance", deploy(Cluster), rollouts::rebalance)
            .summary("Spreads replicas evenly over all nodes, including nodes that joined later")
            .json_body::<wire::Rebalance>()
            .list_response::<wire::Move>(
                "The moves, or with `dry_run` the moves that would be made",
            ),
    ]
}

fn containers() -> Vec<Route> {
    let session = "The connection is upgraded to a session, which consists of frames";
    vec![
        Route::get("/v1/containers", read(Filtered), containers::list)
            .summary("Lists containers")
            .query::<containers::ContainersQuery>()
            .list_response::<wire::Container>("Containers"),
        Route::get("/v1/containers/{id}", read(Container), containers::get_one)
            .summary("Shows a container, by id, name or id prefix")
            .response::<wire::Container>("200", "The container"),
        Route::delete("/v1/containers/{id}", deploy(Container), containers::remove)
            .on_containers_node()
            .summary("Removes a one-off container, or one that has exited")
            .query::<containers::RemoveQuery>()
            .response::<wire::Accepted>("202", "The change is saved and is being applied"),
        Route::get("/v1/containers/{id}/inspect", deploy(Container), containers::inspect)
            .on_containers_node()
            .summary("Shows a container in the runtime's own format")
            .raw_response(JSON, "The runtime's JSON"),
        Route::get("/v1/containers/{id}/wait", read(Container), containers::wait)
            .on_containers_node()
            .summary("Waits for a container to exit")
            .response::<wire::Ended>("200", "The exit code"),
        Route::get("/v1/containers/{id}/top", read(ProcessList), containers::top)
            .on_containers_node()
            .summary("Lists a container's processes")
            .query::<containers::TopQuery>()
            .response::<wire::Top>("200", "The processes"),
        Route::post("/v1/containers/{id}/exec", deploy(Command), sessions::exec)
            .on_containers_node()
            .summary("Runs a command in a container")
            .json_body::<wire::Exec>()
            .empty_response("101", session)
            .empty_response("204", "The command was started, with `detach`"),
        Route::post("/v1/containers/{id}/attach", deploy(Processes), sessions::attach)
            .on_containers_node()
            .summary(
                "Attaches to a container's main process; starts a one-off container that is waiting",
            )
            .query::<sessions::AttachQuery>()
            .empty_response("101", session),
        Route::get("/v1/containers/{id}/stats", read(Container), stats::get_one)
            .on_containers_node()
            .summary("Shows the resource usage of a container")
            .query::<stats::StatsQuery>()
            .stream_response::<wire::Stats>(NDJSON, "One line; with `stream`, about one per second"),
        Route::get("/v1/containers/{id}/archive", deploy(Processes), archive::get)
            .audited()
            .on_containers_node()
            .summary("Returns a file or directory from a container as a tar stream")
            .query::<archive::ArchiveQuery>()
            .raw_response(TAR, "The files"),
        Route::put("/v1/containers/{id}/archive", deploy(Processes), archive::put)
            .on_containers_node()
            .summary("Extracts a tar stream into a directory of a container")
            .query::<archive::ArchiveQuery>()
            .tar_body()
            .empty_response("204", "The files are extracted"),
        Route::get("/v1/stats", read(Filtered), stats::get_all)
            .summary("Shows the resource usage of containers")
            .query::<stats::StatsFilter>()
            .stream_response::<wire::Stats>(
                NDJSON,
                "One line per container; with `stream`, about one per second",
            ),
        Route::get("/v1/logs", read(Filtered), logs::get)
            .summary("Streams container logs; with `follow`, includes containers that start later")
            .query::<logs::LogsQuery>()
            .stream_response::<wire::LogLine>(NDJSON, "The lines, sorted by time; with `follow`, as they are written"),
    ]
}

fn pauses() -> Vec<Route> {
    vec![
        Route::post("/v1/containers/{id}/pause", deploy(Container), containers::pause)
            .planned()
            .on_containers_node()
            .summary("Suspends a container's processes")
            .empty_response("204", "The container is paused"),
        Route::post("/v1/containers/{id}/unpause", deploy(Container), containers::unpause)
            .planned()
            .on_containers_node()
            .summary("Resumes a container's processes")
            .empty_response("204", "The container is not paused"),
    ]
}

fn resources() -> Vec<Route> {
    vec![
        Route::get("/v1/images", read(Filtered), images::list)
            .summary("Lists the images of deployments")
            .query::<images::ImagesQuery>()
            .list_response::<wire::Image>("Images"),
        Route::delete("/v1/images", deploy(Cluster), images::remove)
            .summary("Removes an image")
            .query::<images::ImageQuery>()
            .empty_response("204", "The image is removed"),
        Route::get("/v1/images/inspect", read(Common), images::get_one)
            .summary("Shows an image")
            .query::<images::ImageQuery>()
            .response::<wire::Image>("200", "The image"),
        Route::post("/v1/images/pull", deploy(Common), images::pull)
            .summary("Pulls an image")
            .json_body::<wire::Pull>()
            .stream_response::<wire::Progress>(NDJSON, "Progress, ending in `image` or `error`"),
        Route::post("/v1/images/push", deploy(Common), images::push)
            .summary("Pushes an image to its registry")
            .json_body::<wire::Push>()
            .stream_response::<wire::Progress>(NDJSON, "Progress, ending in `image` or `error`"),
        Route::post("/v1/images/build", deploy(Engine), images::build)
            .summary("Builds an image from a build context")
            .query::<images::BuildQuery>()
            .header(wire::header::CREDENTIALS, "A base64-encoded JSON list of RegistryCredentials")
            .tar_body()
            .stream_response::<wire::Progress>(NDJSON, "Progress, ending in `image` or `error`"),
        Route::get("/v1/volumes", read(Filtered), volumes::list)
            .summary("Lists the volumes of deployments")
            .query::<volumes::VolumesQuery>()
            .list_response::<wire::Volume>("Volumes"),
        Route::get("/v1/volumes/{name}", read(Filtered), volumes::get_one)
            .summary("Shows a volume")
            .query::<volumes::VolumeQuery>()
            .response::<wire::Volume>("200", "The volume"),
        Route::delete("/v1/volumes/{name}", deploy(Filtered), volumes::remove)
            .planned()
            .summary("Removes an unused volume that a deployment created")
            .query::<volumes::VolumeQuery>()
            .empty_response("204", "The volume is removed"),
        Route::get("/v1/events", read(Filtered), events::get)
            .summary("Streams events as they happen; with `since`, starts after that event")
            .query::<events::EventsQuery>()
            .header("Last-Event-ID", "Overrides `since`")
            .stream_response::<wire::Event>("text/event-stream", "The events"),
    ]
}

fn http() -> Vec<Route> {
    vec![
        Route::get("/v1/http/routes", read(Filtered), http::routes)
            .summary("Lists the HTTP routes of deployed services")
            .list_response::<wire::HttpRoute>("Routes"),
        Route::get("/v1/http/proxies", read(Filtered), http::proxies)
            .summary("Lists the HTTP proxies of all nodes, with their traffic")
            .list_response::<wire::HttpProxy>("The proxy of each node"),
        Route::get("/v1/http/log", read(Filtered), http::log)
            .summary("Streams the access log of the HTTP proxies")
            .query::<http::LogQuery>()
            .stream_response::<wire::HttpLogEntry>(
                NDJSON,
                "The most recent requests, sorted by time; with `follow`, also new ones",
            ),
        Route::get("/v1/certificates", read(Filtered), certificates::list)
            .summary("Lists the certificates that the cluster has or needs, without their keys")
            .list_response::<wire::Certificate>("Certificates"),
        Route::post("/v1/certificates", ADMIN, certificates::add)
            .summary("Adds a certificate or a CA, or replaces the one with the same name")
            .json_body::<wire::AddCertificate>()
            .response::<wire::Certificate>("201", "The certificate, without its key"),
        Route::post("/v1/certificates/{name}/renew", ADMIN, certificates::renew)
            .summary("Orders a host's certificate now")
            .empty_response("202", "The order is scheduled"),
        Route::delete("/v1/certificates/{name}", ADMIN, certificates::remove)
            .summary("Removes a certificate and its key")
            .query::<certificates::KindQuery>()
            .empty_response("204", "The certificate is removed"),
        Route::get("/v1/acme/account", ADMIN, certificates::account)
            .summary("Shows the ACME account used to order certificates")
            .response::<wire::AcmeAccount>("200", "The account, without its key"),
        Route::post("/v1/acme/account", ADMIN, certificates::set_account)
            .summary("Creates or updates the ACME account, and agrees to the CA's terms of service")
            .json_body::<wire::SetAcmeAccount>()
            .response::<wire::AcmeAccount>("200", "The account, without its key"),
        Route::delete("/v1/acme/account", ADMIN, certificates::remove_account)
            .summary("Removes the ACME account")
            .empty_response("204", "The account is removed"),
    ]
}

fn secrets_lock() -> Vec<Route> {
    vec![
        // While secrets are locked, decrypting them needs a key that is on no disk. Users keep Shamir shares of it.
        Route::get("/v1/cluster/lock", ADMIN, secrets_lock::show)
            .summary("Shows whether the cluster's secrets are locked")
            .response::<wire::SecretsLock>("200", "The lock"),
        Route::post("/v1/cluster/lock", ADMIN, secrets_lock::lock)
            .summary("Locks the cluster's secrets with a new key, and returns the key's shares")
            .json_body::<wire::LockSecrets>()
            .response::<wire::LockShares>("200", "The shares, which are shown only once"),
        Route::delete("/v1/cluster/lock", ADMIN, secrets_lock::remove_lock)
            .summary("Removes the lock from the cluster's secrets")
            .empty_response("204", "Nodes can decrypt secrets without shares again"),
        Route::post("/v1/cluster/lock/shares", ADMIN, secrets_lock::add_share)
            .summary("Submits a share of the key that locks the cluster's secrets to this node")
            .json_body::<wire::GiveShare>()
            .response::<wire::SecretsLock>("200", "The lock"),
    ]
}

fn meta() -> Vec<Route> {
    vec![
        Route::get("/v1/version", read(Common), meta::version)
            .summary("Shows the versions of Fizz, the runtime and the kernel")
            .response::<wire::Version>("200", "Versions"),
        Route::get("/v1/openapi.json", read(Common), meta::document)
            .summary("Returns this document")
            .raw_response(JSON, "This document"),
        Route::get("/metrics", read(Filtered), meta::metrics)
            .summary("Returns the metrics for Prometheus")
            .raw_response("text/plain", "Prometheus text, or OpenMetrics if `Accept` requests it"),
        Route::get("/healthz", read(Common), meta::healthz)
            .summary("Responds as long as the process is running")
            .raw_response("text/plain", "`ok`"),
        Route::get("/readyz", read(Common), meta::ready)
            .summary("Shows whether the node can serve requests")
            .raw_response("text/plain", "`ready`"),
    ]
}
