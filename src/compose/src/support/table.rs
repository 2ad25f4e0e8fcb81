//! The support table: every key of the Compose specification (compose-spec, 2025) and of `x-fizz`.
//!
//! A key that is not in the table is below one that is ignored or refused. Each entry also has a [`Confinement`] rule,
//! which says whether the key's values can give access to the nodes or to other projects; with `CONFINED` none can.

use super::{
    Key, Support, ValueFilter,
    confinement::{
        ANNOTATIONS, BUILD, CONFINED, CREDENTIAL_SPEC, Confinement, EXPORT, EXTERNAL,
        EXTERNAL_DRIVER, IMPORT, ISOLATION, LOG_DRIVER, MOUNT_TYPE, PROVIDER, SOCKET,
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
        "read by `fizz up` where it runs; containers don't see later changes",
    ),
    (
        "configs.*.file",
        CONFINED,
        "read by `fizz up` where it runs, up to 1 MiB; containers don't see later changes",
    ),
    ("configs.*.labels", CONFINED, "kept in the model; the engine has no object to label"),
    ("networks.*.enable_ipv4", CONFINED, ENGINE_28),
    ("secrets.*.environment", CONFINED, "read by `fizz up` where it runs; mounted from memory"),
    (
        "secrets.*.external",
        CONFINED,
        "refers to a cluster secret from `fizz secret create`, available to the services in its scope",
    ),
    (
        "secrets.*.file",
        CONFINED,
        "read by `fizz up` where it runs, up to 1 MiB; mounted from memory",
    ),
    ("secrets.*.labels", CONFINED, "kept in the model; the engine has no object to label"),
    ("services.*.annotations", ANNOTATIONS, ENGINE_24),
    (
        "services.*.build",
        BUILD,
        "uses BuildKit on Docker, unless `DOCKER_BUILDKIT` is 0, and Buildah on Podman",
    ),
    (
        "services.*.build.cache_from",
        BUILD,
        "accepts images; other BuildKit cache types work only with `docker buildx`",
    ),
    (
        "services.*.build.additional_contexts",
        BUILD,
        "needs `docker buildx` where `fizz` runs; `service:` needs its default builder",
    ),
    (
        "services.*.build.cache_to",
        BUILD,
        "needs `docker buildx` where `fizz` runs; otherwise the build prints a warning",
    ),
    ("services.*.build.entitlements", BUILD, BUILDX),
    ("services.*.build.platforms", BUILD, "two or more need `docker buildx` where `fizz` runs"),
    ("services.*.build.privileged", BUILD, BUILDX),
    (
        "services.*.build.secrets",
        BUILD,
        "needs Docker on the node, or `docker buildx` where `fizz` runs; a secret can't be `external`",
    ),
    ("services.*.build.secrets[].gid", BUILD, BUILD_SECRET_OWNER),
    ("services.*.build.secrets[].mode", BUILD, BUILD_SECRET_OWNER),
    ("services.*.build.secrets[].uid", BUILD, BUILD_SECRET_OWNER),
    ("services.*.build.ssh", BUILD, BUILDX),
    (
        "services.*.deploy.endpoint_mode",
        CONFINED,
        "names resolve directly to containers, as with `dnsrr`; a single node has no virtual address",
    ),
    (
        "services.*.deploy.mode",
        CONFINED,
        "a completed job runs again only if its definition changes or you restart it; services that must share a node \
         run only once, even with `global`",
    ),
    ("services.*.deploy.rollback_config.order", CONFINED, MAY_STOP_FIRST),
    ("services.*.deploy.update_config.order", CONFINED, MAY_STOP_FIRST),
    ("services.*.deploy.placement", CONFINED, SAME_NODE),
    (
        "services.*.deploy.restart_policy",
        CONFINED,
        "handled by Fizz; the engine's own restart policy is off",
    ),
    (
        "services.*.healthcheck",
        CONFINED,
        "run by Fizz, not by the engine, so `docker ps` shows no health status",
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
        "without a mesh, `host` and `ingress` both publish on the container's node",
    ),
    (
        "services.*.pre_start",
        CONFINED,
        "each step is a job (`web-pre_start-0`) that runs once per service, or once per node for a `global` service",
    ),
    ("services.*.restart", CONFINED, "handled by Fizz; the engine's own restart policy is off"),
    ("services.*.volumes[].bind.recursive", CONFINED, ENGINE_25),
    ("services.*.volumes[].consistency", CONFINED, "has no effect on Linux"),
    ("services.*.volumes[].image", CONFINED, ENGINE_28),
    ("services.*.volumes[].image.subpath", CONFINED, ENGINE_28),
    ("services.*.volumes[].volume.subpath", CONFINED, ENGINE_26),
    ("services.*.x-fizz.partition", CONFINED, DURING_PARTITION),
    ("services.*.x-fizz.placement", CONFINED, SAME_NODE),
    ("x-fizz.partition", CONFINED, DURING_PARTITION),
];

const MAY_STOP_FIRST: &str = "the old container stops first if two can't safely run at once: with a fixed host port (in \
     the mesh, only with `mode: host`), a `container_name`, a writable local volume, `partition: singleton`, a service that runs once, or another \
     service's namespaces or volumes";
const SAME_NODE: &str = "in a cluster without a mesh, a project's services that share a network are placed on one node, \
     subject to the rules of each";
const DURING_PARTITION: &str = "a `singleton` runs only where a majority of the nodes can reach each other, and never \
     twice; see partitions.md for the trade-offs. With `mode: global`, each node runs one";
const ENGINE_24: &str = "needs Docker Engine 24 or newer; `up` fails on older versions";
const ENGINE_25: &str = "needs Docker Engine 25 or newer; `up` fails on older versions";
const ENGINE_26: &str = "needs Docker Engine 26 or newer; `up` fails on older versions";
const ENGINE_28: &str = "needs Docker Engine 28 or newer; `up` fails on older versions";
const ENGINE_28_1: &str = "needs Docker Engine 28.1 or newer; `up` fails on older versions";

const NO_FEDERATION: &str =
    "federation needs the mesh; run `fizz init`, and deploy the project again";
const NO_INGRESS: &str = "a single node has no ingress; the engine publishes the ports";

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
        "Fizz does not create attestations, which does not affect the image; remove it",
    ),
    (
        "services.*.build.sbom",
        BUILD,
        ValueFilter::Set,
        "Fizz does not create attestations, which does not affect the image; remove it",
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
        "a kind is ignored unless a node lists it in its `devices.generic_resources` setting",
    ),
    (
        "services.*.deploy.restart_policy.window",
        CONFINED,
        ValueFilter::Set,
        "the attempt count resets once a container has run for ten seconds, as with the engine's own policy; remove it",
    ),
    (
        "services.*.develop",
        CONFINED,
        ValueFilter::Set,
        "Fizz does not watch files; run `fizz up --build` after a change",
    ),
    ("services.*.x-fizz.export", EXPORT, ValueFilter::Set, NO_FEDERATION),
    ("services.*.x-fizz.ingress", CONFINED, ValueFilter::Set, NO_INGRESS),
    ("services.*.x-fizz.update.canary_weight", CONFINED, ValueFilter::Set, NO_INGRESS),
    ("version", CONFINED, ValueFilter::Set, "it is obsolete; remove it"),
    ("x-fizz.import", IMPORT, ValueFilter::Set, NO_FEDERATION),
];

/// Refused keys, or keys with refused values: the key, the rule for its confinement, the refused values, and the reason
/// with an alternative.
const REFUSED: &[(&str, Confinement, ValueFilter, &str)] = &[
    (
        "configs.*.external",
        EXTERNAL,
        ValueFilter::OneOf(&["true"]),
        "configs exist only inside projects; use `file`, `content` or `environment`",
    ),
    (
        "configs.*.template_driver",
        CONFINED,
        ValueFilter::Set,
        "containers would get the unrendered template; provide the final content",
    ),
    (
        "models",
        CONFINED,
        ValueFilter::Set,
        "Fizz does not run models; run the model server as a service and pass its address in `environment`",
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
        "containers would get the unrendered template; provide the final value",
    ),
    (
        "services.*.build.isolation",
        BUILD,
        ValueFilter::NoneOf(&["default"]),
        "Linux supports only `default` isolation; remove it",
    ),
    (
        "services.*.credential_spec",
        CREDENTIAL_SPEC,
        ValueFilter::Set,
        "it sets the account of a Windows container, and Fizz runs Linux containers; remove it",
    ),
    (
        "services.*.isolation",
        ISOLATION,
        ValueFilter::NoneOf(&["default"]),
        "Linux supports only `default` isolation; remove it",
    ),
    (
        "services.*.models",
        CONFINED,
        ValueFilter::Set,
        "Fizz does not run models; run the model server as a service and pass its address in `environment`",
    ),
    (
        "services.*.pre_start[].per_replica",
        CONFINED,
        ValueFilter::Set,
        "a step runs once for all replicas; do per-replica setup in the container's command, or run one replica per \
         node with `deploy.mode: global`",
    ),
    (
        "services.*.provider",
        PROVIDER,
        ValueFilter::Set,
        "Fizz runs containers, not provider programs; run what it provides as a service, or outside Fizz",
    ),
    (
        "services.*.use_api_socket",
        SOCKET,
        ValueFilter::Set,
        "it would give the container the engine's socket and your registry credentials; mount what it needs under \
         `volumes`",
    ),
    (
        "services.*.volumes[].type",
        MOUNT_TYPE,
        ValueFilter::OneOf(&["npipe", "cluster"]),
        "it does not apply to Linux containers on one node; use `volume`, `bind` or `tmpfs`",
    ),
];
