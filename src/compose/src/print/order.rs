//! The order in which `docker compose` prints keys. It is the order of the fields in compose-go's types. Names that
//! users choose are sorted, and `x-` keys are last.

use crate::{
    tree::{Map, Node},
    x_fizz::http::ROUTE_KEYS,
};

/// The order of the keys in a value.
#[derive(Clone, Copy)]
pub(super) enum OrderRule {
    /// A mapping of known keys.
    Mapping(&'static KeyOrder),
    /// A list of such mappings, or a mapping from names to them.
    Collection(&'static KeyOrder),
    /// Any other value: keys are sorted.
    Sorted,
}

/// The order of the known keys of a mapping.
pub(super) struct KeyOrder {
    keys: &'static [&'static str],
    /// The order in the values of some keys.
    nested: &'static [(&'static str, Nesting, &'static KeyOrder)],
    /// Whether the keys are capitalised in JSON, because compose-go has no JSON names for them.
    is_capitalized: bool,
}

/// Whether a value is one mapping or a collection of mappings.
#[derive(Clone, Copy)]
enum Nesting {
    Single,
    Many,
}

use Nesting::{Many, Single};

impl OrderRule {
    pub(super) const PROJECT: Self = Self::Mapping(&PROJECT);

    /// The order in the value of a key.
    pub(super) fn for_value(self, key: &str) -> Self {
        match self {
            Self::Mapping(key_order) => {
                match key_order.nested.iter().find(|entry| entry.0 == key) {
                    Some((_, Single, nested)) => Self::Mapping(nested),
                    Some((_, Many, nested)) => Self::Collection(nested),
                    None => Self::Sorted,
                }
            }
            Self::Collection(key_order) => Self::Mapping(key_order),
            Self::Sorted => Self::Sorted,
        }
    }

    /// The order in the items of a list.
    pub(super) fn for_items(self) -> Self {
        match self {
            Self::Collection(key_order) => Self::Mapping(key_order),
            Self::Mapping(_) | Self::Sorted => Self::Sorted,
        }
    }

    /// A key as `docker compose` spells it in JSON.
    pub(super) fn json_key(self, key: &str) -> std::borrow::Cow<'_, str> {
        match self {
            Self::Mapping(KeyOrder { is_capitalized: true, keys, .. }) if keys.contains(&key) => {
                (key[..1].to_ascii_uppercase() + &key[1..]).into()
            }
            Self::Mapping(_) | Self::Collection(_) | Self::Sorted => key.into(),
        }
    }

    /// The entries of a mapping in this order.
    pub(super) fn sort_entries(self, map: &Map) -> Vec<(&str, &Node)> {
        let mut entries: Vec<(&str, &Node)> =
            map.iter().map(|(key, entry)| (key.as_str(), &entry.node)).collect();
        if let Self::Mapping(key_order) = self {
            let rank = |key: &str| key_order.keys.iter().position(|name| *name == key);
            entries.sort_by_key(|(key, _)| rank(key).unwrap_or(usize::MAX));
        }
        entries
    }
}

static PROJECT: KeyOrder = KeyOrder {
    keys: &["name", "services", "networks", "volumes", "secrets", "configs", "models"],
    nested: &[
        ("services", Many, &SERVICE),
        ("networks", Many, &NETWORK),
        ("volumes", Many, &VOLUME),
        ("secrets", Many, &FILE_OBJECT),
        ("configs", Many, &FILE_OBJECT),
        ("models", Many, &MODEL),
    ],
    is_capitalized: false,
};

static SERVICE: KeyOrder = KeyOrder {
    keys: &[
        "profiles",
        "annotations",
        "attach",
        "build",
        "develop",
        "blkio_config",
        "cap_add",
        "cap_drop",
        "cgroup_parent",
        "cgroup",
        "cpu_count",
        "cpu_percent",
        "cpu_period",
        "cpu_quota",
        "cpu_rt_period",
        "cpu_rt_runtime",
        "cpus",
        "cpuset",
        "cpu_shares",
        "command",
        "configs",
        "container_name",
        "credential_spec",
        "depends_on",
        "deploy",
        "device_cgroup_rules",
        "devices",
        "dns",
        "dns_opt",
        "dns_search",
        "dockerfile",
        "domainname",
        "entrypoint",
        "provider",
        "environment",
        "env_file",
        "expose",
        "extends",
        "external_links",
        "extra_hosts",
        "group_add",
        "gpus",
        "hostname",
        "healthcheck",
        "image",
        "init",
        "ipc",
        "isolation",
        "labels",
        "label_file",
        "links",
        "logging",
        "log_driver",
        "log_opt",
        "mem_limit",
        "mem_reservation",
        "memswap_limit",
        "mem_swappiness",
        "mac_address",
        "models",
        "net",
        "network_mode",
        "networks",
        "oom_kill_disable",
        "oom_score_adj",
        "pid",
        "pids_limit",
        "platform",
        "ports",
        "privileged",
        "pull_policy",
        "read_only",
        "restart",
        "runtime",
        "scale",
        "secrets",
        "security_opt",
        "shm_size",
        "stdin_open",
        "stop_grace_period",
        "stop_signal",
        "storage_opt",
        "sysctls",
        "tmpfs",
        "tty",
        "ulimits",
        "use_api_socket",
        "user",
        "userns_mode",
        "uts",
        "volume_driver",
        "volumes",
        "volumes_from",
        "working_dir",
        "pre_start",
        "post_start",
        "pre_stop",
    ],
    nested: &[
        ("blkio_config", Single, &BLKIO),
        ("build", Single, &BUILD),
        ("configs", Many, &FILE_REFERENCE),
        ("credential_spec", Single, &CREDENTIAL),
        ("depends_on", Many, &DEPENDENCY),
        ("deploy", Single, &DEPLOY),
        ("develop", Single, &DEVELOP),
        ("devices", Many, &DEVICE),
        ("env_file", Many, &ENV_FILE),
        ("extends", Single, &EXTENDS),
        ("gpus", Many, &DEVICE_REQUEST),
        ("healthcheck", Single, &HEALTHCHECK),
        ("logging", Single, &LOGGING),
        ("models", Many, &SERVICE_MODEL),
        ("networks", Many, &SERVICE_NETWORK),
        ("ports", Many, &PORT),
        ("post_start", Many, &HOOK),
        ("pre_start", Many, &HOOK),
        ("pre_stop", Many, &HOOK),
        ("provider", Single, &PROVIDER),
        ("secrets", Many, &FILE_REFERENCE),
        ("ulimits", Many, &ULIMIT),
        ("volumes", Many, &MOUNT),
        ("x-fizz", Single, &X_FIZZ),
    ],
    is_capitalized: false,
};

static X_FIZZ: KeyOrder =
    KeyOrder { keys: &[], nested: &[("http", Many, &HTTP_ROUTE)], is_capitalized: false };

static HTTP_ROUTE: KeyOrder = KeyOrder { keys: &ROUTE_KEYS, nested: &[], is_capitalized: false };

static BUILD: KeyOrder = KeyOrder {
    keys: &[
        "context",
        "dockerfile",
        "dockerfile_inline",
        "entitlements",
        "args",
        "provenance",
        "sbom",
        "ssh",
        "labels",
        "cache_from",
        "cache_to",
        "no_cache",
        "no_cache_filter",
        "additional_contexts",
        "pull",
        "extra_hosts",
        "isolation",
        "network",
        "target",
        "secrets",
        "shm_size",
        "tags",
        "ulimits",
        "platforms",
        "privileged",
    ],
    nested: &[("secrets", Many, &FILE_REFERENCE), ("ulimits", Many, &ULIMIT)],
    is_capitalized: false,
};

static DEVELOP: KeyOrder =
    KeyOrder { keys: &["watch"], nested: &[("watch", Many, &TRIGGER)], is_capitalized: false };

static TRIGGER: KeyOrder = KeyOrder {
    keys: &["path", "action", "target", "exec", "include", "ignore", "initial_sync"],
    nested: &[("exec", Single, &HOOK)],
    is_capitalized: false,
};

static HOOK: KeyOrder = KeyOrder {
    keys: &["command", "image", "user", "privileged", "working_dir", "environment", "per_replica"],
    nested: &[],
    is_capitalized: false,
};

static DEVICE: KeyOrder =
    KeyOrder { keys: &["source", "target", "permissions"], nested: &[], is_capitalized: false };

static DEVICE_REQUEST: KeyOrder = KeyOrder {
    keys: &["capabilities", "driver", "count", "device_ids", "options"],
    nested: &[],
    is_capitalized: false,
};

static ENV_FILE: KeyOrder =
    KeyOrder { keys: &["path", "required", "format"], nested: &[], is_capitalized: false };

static EXTENDS: KeyOrder =
    KeyOrder { keys: &["file", "service"], nested: &[], is_capitalized: false };

static HEALTHCHECK: KeyOrder = KeyOrder {
    keys: &["test", "timeout", "interval", "retries", "start_period", "start_interval", "disable"],
    nested: &[],
    is_capitalized: false,
};

static LOGGING: KeyOrder =
    KeyOrder { keys: &["driver", "options"], nested: &[], is_capitalized: false };

static PROVIDER: KeyOrder =
    KeyOrder { keys: &["type", "options"], nested: &[], is_capitalized: false };

static CREDENTIAL: KeyOrder =
    KeyOrder { keys: &["config", "file", "registry"], nested: &[], is_capitalized: false };

static DEPENDENCY: KeyOrder =
    KeyOrder { keys: &["condition", "restart", "required"], nested: &[], is_capitalized: false };

static DEPLOY: KeyOrder = KeyOrder {
    keys: &[
        "mode",
        "replicas",
        "labels",
        "update_config",
        "rollback_config",
        "resources",
        "restart_policy",
        "placement",
        "endpoint_mode",
    ],
    nested: &[
        ("placement", Single, &PLACEMENT),
        ("resources", Single, &RESOURCES),
        ("restart_policy", Single, &RESTART),
        ("rollback_config", Single, &UPDATE),
        ("update_config", Single, &UPDATE),
    ],
    is_capitalized: false,
};

static UPDATE: KeyOrder = KeyOrder {
    keys: &["parallelism", "delay", "failure_action", "monitor", "max_failure_ratio", "order"],
    nested: &[],
    is_capitalized: false,
};

static RESOURCES: KeyOrder = KeyOrder {
    keys: &["limits", "reservations"],
    nested: &[("limits", Single, &RESOURCE), ("reservations", Single, &RESOURCE)],
    is_capitalized: false,
};

static RESOURCE: KeyOrder = KeyOrder {
    keys: &["cpus", "memory", "pids", "devices", "generic_resources"],
    nested: &[("devices", Many, &DEVICE_REQUEST)],
    is_capitalized: false,
};

static RESTART: KeyOrder = KeyOrder {
    keys: &["condition", "delay", "max_attempts", "window"],
    nested: &[],
    is_capitalized: false,
};

static PLACEMENT: KeyOrder = KeyOrder {
    keys: &["constraints", "preferences", "max_replicas_per_node"],
    nested: &[],
    is_capitalized: false,
};

static SERVICE_MODEL: KeyOrder =
    KeyOrder { keys: &["endpoint_var", "model_var"], nested: &[], is_capitalized: false };

static SERVICE_NETWORK: KeyOrder = KeyOrder {
    keys: &[
        "aliases",
        "driver_opts",
        "gw_priority",
        "interface_name",
        "ipv4_address",
        "ipv6_address",
        "link_local_ips",
        "mac_address",
        "priority",
    ],
    nested: &[],
    is_capitalized: false,
};

static PORT: KeyOrder = KeyOrder {
    keys: &["name", "mode", "host_ip", "target", "published", "protocol", "app_protocol"],
    nested: &[],
    is_capitalized: false,
};

static MOUNT: KeyOrder = KeyOrder {
    keys: &[
        "type",
        "source",
        "target",
        "read_only",
        "consistency",
        "bind",
        "volume",
        "tmpfs",
        "image",
    ],
    nested: &[
        ("bind", Single, &BIND),
        ("tmpfs", Single, &TMPFS),
        ("volume", Single, &MOUNT_VOLUME),
    ],
    is_capitalized: false,
};

static BIND: KeyOrder = KeyOrder {
    keys: &["selinux", "propagation", "create_host_path", "recursive"],
    nested: &[],
    is_capitalized: false,
};

static MOUNT_VOLUME: KeyOrder =
    KeyOrder { keys: &["labels", "nocopy", "subpath"], nested: &[], is_capitalized: false };

static TMPFS: KeyOrder = KeyOrder { keys: &["size", "mode"], nested: &[], is_capitalized: false };

static FILE_REFERENCE: KeyOrder = KeyOrder {
    keys: &["source", "target", "uid", "gid", "mode"],
    nested: &[],
    is_capitalized: false,
};

static ULIMIT: KeyOrder =
    KeyOrder { keys: &["single", "soft", "hard"], nested: &[], is_capitalized: false };

static NETWORK: KeyOrder = KeyOrder {
    keys: &[
        "name",
        "driver",
        "driver_opts",
        "ipam",
        "external",
        "internal",
        "attachable",
        "labels",
        "enable_ipv4",
        "enable_ipv6",
    ],
    nested: &[("ipam", Single, &IPAM)],
    is_capitalized: false,
};

static IPAM: KeyOrder = KeyOrder {
    keys: &["driver", "config", "options"],
    nested: &[("config", Many, &POOL)],
    is_capitalized: false,
};

static POOL: KeyOrder = KeyOrder {
    keys: &["subnet", "gateway", "ip_range", "aux_addresses"],
    nested: &[],
    is_capitalized: false,
};

static VOLUME: KeyOrder = KeyOrder {
    keys: &["name", "driver", "driver_opts", "external", "labels"],
    nested: &[],
    is_capitalized: false,
};

static FILE_OBJECT: KeyOrder = KeyOrder {
    keys: &[
        "name",
        "file",
        "environment",
        "content",
        "external",
        "labels",
        "driver",
        "driver_opts",
        "template_driver",
    ],
    nested: &[],
    is_capitalized: false,
};

static MODEL: KeyOrder = KeyOrder {
    keys: &["name", "model", "context_size", "runtime_flags"],
    nested: &[],
    is_capitalized: false,
};

static WEIGHT: KeyOrder = KeyOrder { keys: &["path", "weight"], nested: &[], is_capitalized: true };

static THROTTLE: KeyOrder = KeyOrder { keys: &["path", "rate"], nested: &[], is_capitalized: true };

static BLKIO: KeyOrder = KeyOrder {
    keys: &[
        "weight",
        "weight_device",
        "device_read_bps",
        "device_read_iops",
        "device_write_bps",
        "device_write_iops",
    ],
    nested: &[
        ("weight_device", Many, &WEIGHT),
        ("device_read_bps", Many, &THROTTLE),
        ("device_read_iops", Many, &THROTTLE),
        ("device_write_bps", Many, &THROTTLE),
        ("device_write_iops", Many, &THROTTLE),
    ],
    is_capitalized: false,
};
