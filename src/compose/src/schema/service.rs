//! The schema of a service.

use super::{
    common::{OPTIONS, PAIRS, TEXT, TEXT_OR_LIST, named},
    language::{Key, NameRule, ScalarType, Schema, optional, required},
};

/// The keys of a service, with their schemas.
pub(super) const SERVICE: &[Key] = &[
    optional("annotations", PAIRS),
    optional("attach", Schema::BoolOrString),
    optional("blkio_config", Schema::ClosedMapping(BLKIO)),
    optional("build", Schema::OneOf(&[TEXT, Schema::Mapping(BUILD)])),
    optional("cap_add", Schema::Set(&TEXT)),
    optional("cap_drop", Schema::Set(&TEXT)),
    optional("cgroup", Schema::Enum(&["host", "private"])),
    optional("cgroup_parent", TEXT),
    optional("command", COMMAND),
    optional("configs", FILE_REFERENCES),
    optional("container_name", Schema::Matching(is_container_name, "a container name")),
    optional("cpu_count", Schema::Integer(0, i64::MAX)),
    optional("cpu_percent", Schema::Integer(0, 100)),
    optional("cpu_period", INTEGER),
    optional("cpu_quota", INTEGER),
    optional("cpu_rt_period", INTEGER),
    optional("cpu_rt_runtime", INTEGER),
    optional("cpu_shares", INTEGER),
    optional("cpus", Schema::Number),
    optional("cpuset", TEXT),
    optional(
        "credential_spec",
        Schema::Mapping(&[
            optional("config", TEXT),
            optional("file", TEXT),
            optional("registry", TEXT),
        ]),
    ),
    optional(
        "depends_on",
        Schema::OneOf(&[
            Schema::Set(&TEXT),
            Schema::NamedValues(NameRule::Restricted, &Schema::Mapping(DEPENDENCY)),
        ]),
    ),
    optional("deploy", Schema::OneOf(&[Schema::Mapping(DEPLOY), Schema::Null])),
    optional("develop", Schema::OneOf(&[Schema::Mapping(DEVELOP), Schema::Null])),
    optional("device_cgroup_rules", Schema::Set(&TEXT)),
    optional("devices", Schema::List(&DEVICE)),
    optional("dns", TEXT_OR_LIST),
    optional("dns_opt", Schema::Set(&TEXT)),
    optional("dns_search", TEXT_OR_LIST),
    optional("domainname", TEXT),
    optional("entrypoint", COMMAND),
    optional("env_file", Schema::OneOf(&[TEXT, Schema::List(&ENV_FILE)])),
    optional("environment", PAIRS),
    optional("expose", Schema::Set(&Schema::StringFrom(&[ScalarType::Number]))),
    optional(
        "extends",
        Schema::OneOf(&[
            TEXT,
            Schema::ClosedMapping(&[required("service", TEXT), optional("file", TEXT)]),
        ]),
    ),
    optional("external_links", Schema::Set(&TEXT)),
    optional("extra_hosts", HOSTS),
    optional("gpus", Schema::OneOf(&[Schema::Enum(&["all"]), Schema::List(&Schema::Mapping(GPU))])),
    optional("group_add", Schema::Set(&Schema::StringFrom(&[ScalarType::Number]))),
    optional("healthcheck", Schema::Mapping(HEALTHCHECK)),
    optional("hostname", TEXT),
    optional("image", TEXT),
    optional("init", Schema::BoolOrString),
    optional("ipc", TEXT),
    optional("isolation", TEXT),
    optional("label_file", Schema::OneOf(&[TEXT, Schema::List(&TEXT)])),
    optional("labels", PAIRS),
    optional("links", Schema::Set(&TEXT)),
    optional(
        "logging",
        Schema::Mapping(&[optional("driver", TEXT), optional("options", LOG_OPTIONS)]),
    ),
    optional("mac_address", TEXT),
    optional("mem_limit", BYTES),
    optional("mem_reservation", BYTES),
    optional("mem_swappiness", BYTES),
    optional("memswap_limit", BYTES),
    optional("models", Schema::OneOf(&[Schema::Set(&TEXT), named(&MODEL)])),
    optional("network_mode", TEXT),
    optional("networks", Schema::OneOf(&[Schema::Set(&TEXT), named(&NETWORK)])),
    optional("oom_kill_disable", Schema::BoolOrString),
    optional("oom_score_adj", Schema::Integer(-1000, 1000)),
    optional("pid", Schema::OneOf(&[TEXT, Schema::Null])),
    optional("pids_limit", INTEGER),
    optional("platform", TEXT),
    optional(
        "ports",
        Schema::List(&Schema::OneOf(&[
            Schema::StringFrom(&[ScalarType::Number]),
            Schema::Mapping(PORT),
        ])),
    ),
    optional("post_start", Schema::List(&Schema::Mapping(HOOK))),
    optional("pre_start", Schema::List(&Schema::Mapping(PRE_START))),
    optional("pre_stop", Schema::List(&Schema::Mapping(HOOK))),
    optional("privileged", Schema::BoolOrString),
    optional("profiles", Schema::Set(&TEXT)),
    optional("provider", Schema::Mapping(PROVIDER)),
    optional("pull_policy", Schema::Matching(is_pull_policy, "a pull policy")),
    optional("pull_refresh_after", TEXT),
    optional("read_only", Schema::BoolOrString),
    optional("restart", TEXT),
    optional("runtime", TEXT),
    optional("scale", INTEGER),
    optional("secrets", FILE_REFERENCES),
    optional("security_opt", Schema::Set(&TEXT)),
    optional("shm_size", BYTES),
    optional("stdin_open", Schema::BoolOrString),
    optional("stop_grace_period", Schema::Duration),
    optional("stop_signal", TEXT),
    optional(
        "storage_opt",
        Schema::NamedValues(
            NameRule::Any,
            &Schema::StringFrom(&[ScalarType::Number, ScalarType::Bool, ScalarType::Null]),
        ),
    ),
    optional("sysctls", PAIRS),
    optional("tmpfs", TEXT_OR_LIST),
    optional("tty", Schema::BoolOrString),
    optional("ulimits", ULIMITS),
    optional("use_api_socket", Schema::Bool),
    optional("user", TEXT),
    optional("userns_mode", TEXT),
    optional("uts", TEXT),
    optional("volumes", Schema::List(&Schema::OneOf(&[TEXT, Schema::Mapping(MOUNT)]))),
    optional("volumes_from", Schema::Set(&TEXT)),
    optional("working_dir", TEXT),
];

const INTEGER: Schema = Schema::Integer(i64::MIN, i64::MAX);
const BYTES: Schema = Schema::Bytes(i64::MIN);

/// Null, a line that is split into words, or a list of words.
const COMMAND: Schema = Schema::OneOf(&[Schema::Null, TEXT, Schema::List(&TEXT)]);

const LOG_OPTIONS: Schema = Schema::NamedValues(
    NameRule::Any,
    &Schema::StringFrom(&[ScalarType::Number, ScalarType::Null]),
);

const BLKIO: &[Key] = &[
    optional("weight", INTEGER),
    optional(
        "weight_device",
        Schema::List(&Schema::ClosedMapping(&[
            optional("path", TEXT),
            optional("weight", INTEGER),
        ])),
    ),
    optional("device_read_bps", RATES),
    optional("device_read_iops", RATES),
    optional("device_write_bps", RATES),
    optional("device_write_iops", RATES),
];
const RATES: Schema =
    Schema::List(&Schema::ClosedMapping(&[optional("path", TEXT), optional("rate", BYTES)]));

const BUILD: &[Key] = &[
    optional("additional_contexts", PAIRS),
    optional("args", PAIRS),
    optional("cache_from", Schema::List(&TEXT)),
    optional("cache_to", Schema::List(&TEXT)),
    optional("context", TEXT),
    optional("dockerfile", TEXT),
    optional("dockerfile_inline", TEXT),
    optional("entitlements", Schema::List(&TEXT)),
    optional("extra_hosts", HOSTS),
    optional("isolation", TEXT),
    optional("labels", PAIRS),
    optional("network", TEXT),
    optional("no_cache", Schema::BoolOrString),
    optional("no_cache_filter", TEXT_OR_LIST),
    optional("platforms", Schema::List(&TEXT)),
    optional("privileged", Schema::BoolOrString),
    optional("provenance", Schema::StringFrom(&[ScalarType::Bool])),
    optional("pull", Schema::BoolOrString),
    optional("sbom", Schema::StringFrom(&[ScalarType::Bool])),
    optional("secrets", FILE_REFERENCES),
    optional("shm_size", BYTES),
    optional("ssh", PAIRS),
    optional("tags", Schema::List(&TEXT)),
    optional("target", TEXT),
    optional("ulimits", ULIMITS),
];

const DEPENDENCY: &[Key] = &[
    optional("restart", Schema::BoolOrString),
    optional("required", Schema::BoolOrString),
    required(
        "condition",
        Schema::Enum(&["service_started", "service_healthy", "service_completed_successfully"]),
    ),
];

const DEVICE: Schema = Schema::OneOf(&[
    TEXT,
    Schema::Mapping(&[
        required("source", TEXT),
        optional("target", TEXT),
        optional("permissions", TEXT),
    ]),
]);

const ENV_FILE: Schema = Schema::OneOf(&[
    TEXT,
    Schema::ClosedMapping(&[
        required("path", TEXT),
        optional("format", TEXT),
        optional("required", Schema::BoolOrString),
    ]),
]);

/// `host: address` or `host: [address, ...]` as a mapping, `host=address` as a list.
const HOSTS: Schema = Schema::OneOf(&[
    Schema::NamedValues(NameRule::Any, &Schema::OneOf(&[TEXT, Schema::List(&TEXT)])),
    Schema::Set(&TEXT),
]);

const HEALTHCHECK: &[Key] = &[
    optional("disable", Schema::BoolOrString),
    optional("interval", Schema::Duration),
    optional("retries", Schema::Integer(0, i64::MAX)),
    optional("start_interval", Schema::Duration),
    optional("start_period", Schema::Duration),
    optional("test", Schema::OneOf(&[TEXT, Schema::List(&TEXT)])),
    optional("timeout", Schema::Duration),
];

const MODEL: Schema = Schema::OneOf(&[
    Schema::Mapping(&[optional("endpoint_var", TEXT), optional("model_var", TEXT)]),
    Schema::Null,
]);

const NETWORK: Schema = Schema::OneOf(&[
    Schema::Mapping(&[
        optional("aliases", Schema::Set(&TEXT)),
        optional("driver_opts", OPTIONS),
        optional("gw_priority", Schema::PlainInteger),
        optional("interface_name", TEXT),
        optional("ipv4_address", TEXT),
        optional("ipv6_address", TEXT),
        optional("link_local_ips", Schema::Set(&TEXT)),
        optional("mac_address", TEXT),
        optional("priority", Schema::PlainInteger),
    ]),
    Schema::Null,
]);

const PORT: &[Key] = &[
    optional("name", TEXT),
    optional("mode", TEXT),
    optional("host_ip", TEXT),
    optional("target", Schema::Integer(0, u16::MAX as i64)),
    optional("published", Schema::StringFrom(&[ScalarType::Integer])),
    optional("protocol", TEXT),
    optional("app_protocol", TEXT),
];

const HOOK: &[Key] = &[
    required("command", COMMAND),
    optional("user", TEXT),
    optional("privileged", Schema::BoolOrString),
    optional("working_dir", TEXT),
    optional("environment", PAIRS),
];

const PRE_START: &[Key] = &[
    optional("command", COMMAND),
    optional("image", TEXT),
    optional("user", TEXT),
    optional("privileged", Schema::BoolOrString),
    optional("working_dir", TEXT),
    optional("environment", PAIRS),
    optional("per_replica", Schema::BoolOrString),
];

const PROVIDER: &[Key] = &[
    required("type", TEXT),
    optional(
        "options",
        Schema::NamedValues(
            NameRule::Any,
            &Schema::OneOf(&[TEXT_FROM_SCALAR, Schema::List(&TEXT_FROM_SCALAR)]),
        ),
    ),
];
const TEXT_FROM_SCALAR: Schema = Schema::StringFrom(&[ScalarType::Number, ScalarType::Bool]);

/// The configs and secrets of a container or a build.
const FILE_REFERENCES: Schema = Schema::List(&Schema::OneOf(&[
    TEXT,
    Schema::Mapping(&[
        optional("source", TEXT),
        optional("target", TEXT),
        optional("uid", TEXT),
        optional("gid", TEXT),
        optional("mode", Schema::Mode),
    ]),
]));

const ULIMITS: Schema = Schema::NamedValues(
    NameRule::Any,
    &Schema::OneOf(&[
        INTEGER,
        Schema::Mapping(&[required("soft", INTEGER), required("hard", INTEGER)]),
    ]),
);

const MOUNT: &[Key] = &[
    required("type", Schema::Enum(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])),
    optional("source", TEXT),
    optional("target", TEXT),
    optional("read_only", Schema::BoolOrString),
    optional("consistency", TEXT),
    optional(
        "bind",
        Schema::Mapping(&[
            optional("propagation", TEXT),
            optional("create_host_path", Schema::BoolOrString),
            optional("recursive", Schema::Enum(&["enabled", "disabled", "writable", "readonly"])),
            optional("selinux", Schema::Enum(&["z", "Z"])),
        ]),
    ),
    optional(
        "volume",
        Schema::Mapping(&[
            optional("labels", PAIRS),
            optional("nocopy", Schema::BoolOrString),
            optional("subpath", TEXT),
        ]),
    ),
    optional(
        "tmpfs",
        Schema::Mapping(&[optional("size", Schema::Bytes(0)), optional("mode", Schema::Mode)]),
    ),
    optional("image", Schema::Mapping(&[optional("subpath", TEXT)])),
];

const DEVELOP: &[Key] = &[optional("watch", Schema::List(&Schema::Mapping(WATCH)))];

const WATCH: &[Key] = &[
    required("path", TEXT),
    required("action", Schema::Enum(&["rebuild", "sync", "restart", "sync+restart", "sync+exec"])),
    optional("target", TEXT),
    optional("exec", Schema::Mapping(HOOK)),
    optional("ignore", TEXT_OR_LIST),
    optional("include", TEXT_OR_LIST),
    optional("initial_sync", Schema::Bool),
];

const DEPLOY: &[Key] = &[
    optional("mode", TEXT),
    optional("endpoint_mode", TEXT),
    optional("replicas", INTEGER),
    optional("labels", PAIRS),
    optional("rollback_config", Schema::Mapping(UPDATE)),
    optional("update_config", Schema::Mapping(UPDATE)),
    optional(
        "resources",
        Schema::Mapping(&[
            optional(
                "limits",
                Schema::Mapping(&[
                    optional("cpus", Schema::Number),
                    optional("memory", BYTES),
                    optional("pids", INTEGER),
                ]),
            ),
            optional(
                "reservations",
                Schema::Mapping(&[
                    optional("cpus", Schema::Number),
                    optional("memory", BYTES),
                    optional("generic_resources", Schema::List(&GENERIC_RESOURCE)),
                    optional("devices", Schema::List(&Schema::Mapping(DEVICE_REQUEST))),
                ]),
            ),
        ]),
    ),
    optional(
        "restart_policy",
        Schema::Mapping(&[
            optional("condition", TEXT),
            optional("delay", Schema::Duration),
            optional("max_attempts", Schema::Integer(0, i64::MAX)),
            optional("window", Schema::Duration),
        ]),
    ),
    optional(
        "placement",
        Schema::Mapping(&[
            optional("constraints", Schema::List(&TEXT)),
            optional("preferences", Schema::List(&Schema::Mapping(&[optional("spread", TEXT)]))),
            optional("max_replicas_per_node", Schema::Integer(0, i64::MAX)),
        ]),
    ),
];

const UPDATE: &[Key] = &[
    optional("parallelism", Schema::Integer(0, i64::MAX)),
    optional("delay", Schema::Duration),
    optional("failure_action", TEXT),
    optional("monitor", Schema::Duration),
    optional("max_failure_ratio", Schema::Number),
    optional("order", Schema::Enum(&["start-first", "stop-first"])),
];

const GENERIC_RESOURCE: Schema = Schema::Mapping(&[optional(
    "discrete_resource_spec",
    Schema::Mapping(&[optional("kind", TEXT), optional("value", INTEGER)]),
)]);

const DEVICE_REQUEST: &[Key] = &[
    required("capabilities", Schema::Set(&TEXT)),
    optional("count", Schema::Devices),
    optional("device_ids", Schema::Set(&TEXT)),
    optional("driver", TEXT),
    optional("options", PAIRS),
];

const GPU: &[Key] = &[
    optional("capabilities", Schema::Set(&TEXT)),
    optional("count", Schema::Devices),
    optional("device_ids", Schema::Set(&TEXT)),
    optional("driver", TEXT),
    optional("options", PAIRS),
];

fn is_container_name(text: &str) -> bool {
    let suffix = text.strip_prefix(|c: char| c.is_ascii_alphanumeric());
    suffix.is_some_and(|suffix| {
        !suffix.is_empty()
            && suffix.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'))
    })
}

fn is_pull_policy(text: &str) -> bool {
    const WORDS: [&str; 8] =
        ["always", "never", "build", "if_not_present", "missing", "refresh", "daily", "weekly"];
    WORDS.contains(&text) || text.strip_prefix("every_").is_some_and(is_interval)
}

/// Whether a text is an interval: one or more numbers, each with a unit, such as `1d12h`.
fn is_interval(text: &str) -> bool {
    let mut digits = 0;
    for c in text.chars() {
        match c {
            '0'..='9' => digits += 1,
            'w' | 'd' | 'h' | 'm' | 's' if digits > 0 => digits = 0,
            _ => return false,
        }
    }
    !text.is_empty() && digits == 0
}
