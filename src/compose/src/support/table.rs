//! The support table: every key of the Compose specification (compose-spec, 2025) and of `x-fizz`.
//!
//! A key that is not in the table is below one that is ignored or refused. Each entry also has a [`Confinement`] rule,
//! which says whether the key's values can give access to the nodes or to other projects; with `CONFINED` none can. In
//! the messages, the *mesh* is the WireGuard network between the nodes, and the *engine* is the container runtime.

use super::{
    Key, Support, ValueFilter,
    confinement::{
        ANNOTATIONS, BUILD, CONFINED, CREDENTIAL_SPEC, Confinement, EXTERNAL, EXTERNAL_DRIVER,
        ISOLATION, LOG_DRIVER, MOUNT_TYPE, PROVIDER, SOCKET,
    },
    honoured::HONOURED,
};

/// All keys, in no particular order.
pub(super) fn keys() -> impl Iterator<Item = Key> {
    let key =
        |path, confinement, support, value_filter| Key { path, support, value_filter, confinement };
    let honoured = HONOURED.iter().map(move |(path, confinement)| {
        key(path, *confinement, Support::Honoured, ValueFilter::Set)
    });
    let differs = DIFFERS.iter().map(move |(path, confinement, difference)| {
        key(path, *confinement, Support::Differs(difference), ValueFilter::Set)
    });
    let warned = WARNED.iter().map(move |(path, confinement, value_filter, reason)| {
        key(path, *confinement, Support::Warned(reason), *value_filter)
    });
    let refused = REFUSED.iter().map(move |(path, confinement, value_filter, reason)| {
        key(path, *confinement, Support::Refused(reason), *value_filter)
    });
    honoured.chain(differs).chain(warned).chain(refused)
}

const BUILDX: &str = "needs `docker buildx` where `fizz` runs";
const BUILD_SECRET_OWNER: &str = "has no effect, as in Compose: set it in `RUN --mount`";

/// Keys that work with a difference: the key, the rule for its confinement, and the difference.
const DIFFERS: &[(&str, Confinement, &str)] = &[
    (
        "configs.*.environment",
        CONFINED,
        "read at `up` where `up` runs; containers keep what it was then",
    ),
    (
        "configs.*.file",
        CONFINED,
        "read at `up` where `up` runs, up to 1 MiB; containers keep what it was then",
    ),
    ("configs.*.labels", CONFINED, "kept in the model; the engine has no object to put them on"),
    ("networks.*.enable_ipv4", CONFINED, ENGINE_28),
    ("secrets.*.environment", CONFINED, "read at `up` where `up` runs, and mounted from memory"),
    (
        "secrets.*.external",
        CONFINED,
        "one that `fizz secret create` keeps in the cluster, for the services of its scope",
    ),
    (
        "secrets.*.file",
        CONFINED,
        "read at `up` where `up` runs, up to 1 MiB, and mounted from memory",
    ),
    ("secrets.*.labels", CONFINED, "kept in the model; the engine has no object to put them on"),
    ("services.*.annotations", ANNOTATIONS, ENGINE_24),
    (
        "services.*.build",
        BUILD,
        "built by Docker's classic builder, and by BuildKit where the Dockerfile needs that",
    ),
    (
        "services.*.build.cache_from",
        BUILD,
        "takes images; BuildKit's other kinds of cache only in a build by `docker buildx`",
    ),
    (
        "services.*.build.additional_contexts",
        BUILD,
        "needs `docker buildx` where `fizz` runs; `service:` is an error",
    ),
    (
        "services.*.build.cache_to",
        BUILD,
        "needs `docker buildx` where `fizz` runs; without it the build warns",
    ),
    ("services.*.build.entitlements", BUILD, BUILDX),
    ("services.*.build.platforms", BUILD, "more than one need `docker buildx` where `fizz` runs"),
    ("services.*.build.privileged", BUILD, BUILDX),
    ("services.*.build.secrets", BUILD, BUILDX),
    ("services.*.build.secrets[].gid", BUILD, BUILD_SECRET_OWNER),
    ("services.*.build.secrets[].mode", BUILD, BUILD_SECRET_OWNER),
    ("services.*.build.secrets[].uid", BUILD, BUILD_SECRET_OWNER),
    ("services.*.build.ssh", BUILD, BUILDX),
    (
        "services.*.deploy.endpoint_mode",
        CONFINED,
        "names resolve to the containers themselves, as `dnsrr` asks; one node has no virtual address",
    ),
    (
        "services.*.deploy.mode",
        CONFINED,
        "a job that completed runs again only when its definition changes or a person restarts it; \
         what must share a node runs once in all, whatever `global` says",
    ),
    ("services.*.deploy.rollback_config.order", CONFINED, MAY_STOP_FIRST),
    ("services.*.deploy.update_config.order", CONFINED, MAY_STOP_FIRST),
    ("services.*.deploy.placement", CONFINED, SAME_NODE),
    (
        "services.*.deploy.restart_policy",
        CONFINED,
        "done by Fizz; the engine's own restart policy is off",
    ),
    (
        "services.*.healthcheck",
        CONFINED,
        "run by Fizz, not by the engine, so that `docker ps` shows no health",
    ),
    (
        "services.*.logging.driver",
        LOG_DRIVER,
        "`fizz logs` shows only what the engine can read back from the driver",
    ),
    ("services.*.networks.*.gw_priority", CONFINED, ENGINE_28),
    ("services.*.networks.*.interface_name", CONFINED, ENGINE_28_1),
    ("services.*.networks.*.mac_address", CONFINED, ENGINE_25),
    (
        "services.*.ports[].mode",
        CONFINED,
        "without a mesh `host` and `ingress` publish alike, on the container's node",
    ),
    (
        "services.*.pre_start",
        CONFINED,
        "each step is a job, `web-pre_start-0`, that runs once for the service, and on each node if that is `global`",
    ),
    ("services.*.restart", CONFINED, "done by Fizz; the engine's own restart policy is off"),
    ("services.*.volumes[].bind.recursive", CONFINED, ENGINE_25),
    ("services.*.volumes[].consistency", CONFINED, "means nothing on Linux"),
    ("services.*.volumes[].image", CONFINED, ENGINE_28),
    ("services.*.volumes[].image.subpath", CONFINED, ENGINE_28),
    ("services.*.volumes[].volume.subpath", CONFINED, ENGINE_26),
    ("services.*.x-fizz.partition", CONFINED, DURING_PARTITION),
    ("services.*.x-fizz.placement", CONFINED, SAME_NODE),
    ("x-fizz.partition", CONFINED, DURING_PARTITION),
];

const MAY_STOP_FIRST: &str = "the old container stops first where two cannot or must not be at once: a fixed host port (in \
                           the mesh only in `mode: host`), a `container_name`, a local volume that it writes to, \
                           `partition: singleton`, another service's namespaces or volumes";
const SAME_NODE: &str = "in a cluster without a mesh, services of a project that share a network go to one \
                        node together, by the rules of each";
const DURING_PARTITION: &str = "`singleton` never runs twice where more than half of the nodes hear one another, and \
                      nowhere else; it has its price: see partitions.md. `mode: global` has one on each node";
const ENGINE_24: &str = "needs Docker Engine 24 or newer; with an older one `up` says so and stops";
const ENGINE_25: &str = "needs Docker Engine 25 or newer; with an older one `up` says so and stops";
const ENGINE_26: &str = "needs Docker Engine 26 or newer; with an older one `up` says so and stops";
const ENGINE_28: &str = "needs Docker Engine 28 or newer; with an older one `up` says so and stops";
const ENGINE_28_1: &str =
    "needs Docker Engine 28.1 or newer; with an older one `up` says so and stops";

const NO_INGRESS: &str = "one node has no ingress to steer; ports are published by the engine";

/// Ignored keys, or keys with ignored values: the key, the rule for its confinement, the ignored values, and the reason
/// with an alternative.
const WARNED: &[(&str, Confinement, ValueFilter, &str)] = &[
    (
        "services.*.build.no_cache_filter",
        BUILD,
        ValueFilter::Set,
        "Fizz can't rebuild single stages; use `no_cache` \
         for all of them",
    ),
    (
        "services.*.build.provenance",
        BUILD,
        ValueFilter::Set,
        "Fizz makes no attestations; the image is the \
         same without them; remove it",
    ),
    (
        "services.*.build.sbom",
        BUILD,
        ValueFilter::Set,
        "Fizz makes no attestations; the image is the \
         same without them; remove it",
    ),
    (
        "services.*.cpu_count",
        CONFINED,
        ValueFilter::Set,
        "it is for Windows containers; use `cpus`",
    ),
    (
        "services.*.cpu_percent",
        CONFINED,
        ValueFilter::Set,
        "it is for Windows containers; use `cpus`",
    ),
    (
        "services.*.deploy.resources.reservations.generic_resources",
        CONFINED,
        ValueFilter::Set,
        "a kind counts only if a node lists it in its setting `devices.generic_resources`, and is ignored otherwise",
    ),
    (
        "services.*.deploy.restart_policy.window",
        CONFINED,
        ValueFilter::Set,
        "earlier attempts are forgotten once a container has run for ten seconds, as with \
         the engine's own policy; remove it",
    ),
    (
        "services.*.develop",
        CONFINED,
        ValueFilter::Set,
        "Fizz does not watch files; run `fizz up --build` after a change",
    ),
    ("services.*.x-fizz.ingress", CONFINED, ValueFilter::Set, NO_INGRESS),
    ("services.*.x-fizz.update.canary_weight", CONFINED, ValueFilter::Set, NO_INGRESS),
    ("version", CONFINED, ValueFilter::Set, "it is obsolete; remove it"),
];

/// Refused keys, or keys with refused values: the key, the rule for its confinement, the refused values, and the reason
/// with an alternative.
const REFUSED: &[(&str, Confinement, ValueFilter, &str)] = &[
    (
        "configs.*.external",
        EXTERNAL,
        ValueFilter::OneOf(&["true"]),
        "there are no configs outside projects; use `file`, `content` or `environment`",
    ),
    (
        "configs.*.template_driver",
        CONFINED,
        ValueFilter::Set,
        "containers would get the template instead of its result; write the content out",
    ),
    (
        "models",
        CONFINED,
        ValueFilter::Set,
        "Fizz runs no models itself; run the model's server as a service and pass its \
         address in `environment`",
    ),
    (
        "secrets.*.driver",
        EXTERNAL_DRIVER,
        ValueFilter::Set,
        "Fizz has no secret drivers; fetch the value before `up` and use `file` or \
         `environment`",
    ),
    (
        "secrets.*.driver_opts",
        EXTERNAL_DRIVER,
        ValueFilter::Set,
        "Fizz has no secret drivers; fetch the value before `up` and use `file` or \
         `environment`",
    ),
    (
        "secrets.*.template_driver",
        CONFINED,
        ValueFilter::Set,
        "containers would get the template instead of its result; write the value out",
    ),
    (
        "services.*.build.isolation",
        BUILD,
        ValueFilter::NoneOf(&["default"]),
        "Linux has one kind of isolation, `default`; remove it",
    ),
    (
        "services.*.credential_spec",
        CREDENTIAL_SPEC,
        ValueFilter::Set,
        "it gives a Windows container its account, and Fizz runs Linux containers; remove \
         it",
    ),
    (
        "services.*.isolation",
        ISOLATION,
        ValueFilter::NoneOf(&["default"]),
        "Linux has one kind of isolation, `default`; remove it",
    ),
    (
        "services.*.models",
        CONFINED,
        ValueFilter::Set,
        "Fizz runs no models itself; run the model's server as a service and pass its \
         address in `environment`",
    ),
    (
        "services.*.pre_start[].per_replica",
        CONFINED,
        ValueFilter::Set,
        "a step runs once for all replicas; let the command of the container itself do what \
         each needs, or run one replica on each node with `deploy.mode: global`",
    ),
    (
        "services.*.provider",
        PROVIDER,
        ValueFilter::Set,
        "Fizz runs containers, no provider's programs; run what it provides as a service, \
         or beside Fizz",
    ),
    (
        "services.*.use_api_socket",
        SOCKET,
        ValueFilter::Set,
        "it would hand the container the engine's socket and your registry credentials; \
         mount what it needs under `volumes`",
    ),
    (
        "services.*.volumes[].type",
        MOUNT_TYPE,
        ValueFilter::OneOf(&["npipe", "cluster"]),
        "it is not for Linux containers on one node; use `volume`, `bind` or `tmpfs`",
    ),
];
