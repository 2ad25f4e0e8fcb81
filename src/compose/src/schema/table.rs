//! The schema of the top level of a Compose file and of its resources.

use super::{
    common::{OPTIONS, PAIRS, TEXT, TEXT_OR_LIST, named},
    language::{Key, NameRule, Schema, optional, required},
    service::SERVICE,
};

/// The schema of a whole file.
pub static ROOT: Schema = Schema::Mapping(&[
    optional("version", TEXT),
    optional("name", TEXT),
    optional("include", Schema::List(&INCLUDE)),
    optional("services", named(&Schema::Mapping(SERVICE))),
    optional("models", named(&Schema::Mapping(MODEL))),
    optional("networks", named(&Schema::OneOf(&[Schema::Mapping(NETWORK), Schema::Null]))),
    optional("volumes", named(&Schema::OneOf(&[Schema::Mapping(VOLUME), Schema::Null]))),
    optional("secrets", named(&Schema::Mapping(SECRET))),
    optional("configs", named(&Schema::Mapping(CONFIG))),
]);

const INCLUDE: Schema = Schema::OneOf(&[
    TEXT,
    Schema::ClosedMapping(&[
        optional("path", TEXT_OR_LIST),
        optional("env_file", TEXT_OR_LIST),
        optional("project_directory", TEXT),
    ]),
]);

const NETWORK: &[Key] = &[
    optional("name", TEXT),
    optional("driver", TEXT),
    optional("driver_opts", OPTIONS),
    optional(
        "ipam",
        Schema::Mapping(&[
            optional("driver", TEXT),
            optional("config", Schema::List(&Schema::Mapping(ADDRESS_POOL))),
            optional("options", Schema::NamedValues(NameRule::Any, &TEXT)),
        ]),
    ),
    optional("external", EXTERNAL),
    optional("internal", Schema::BoolOrString),
    optional("enable_ipv4", Schema::BoolOrString),
    optional("enable_ipv6", Schema::BoolOrString),
    optional("attachable", Schema::BoolOrString),
    optional("labels", PAIRS),
];

const ADDRESS_POOL: &[Key] = &[
    optional("subnet", TEXT),
    optional("ip_range", TEXT),
    optional("gateway", TEXT),
    optional("aux_addresses", Schema::NamedValues(NameRule::Any, &TEXT)),
];

const VOLUME: &[Key] = &[
    optional("name", TEXT),
    optional("driver", TEXT),
    optional("driver_opts", OPTIONS),
    optional("external", EXTERNAL),
    optional("labels", PAIRS),
];

const SECRET: &[Key] = &[
    optional("name", TEXT),
    optional("environment", TEXT),
    optional("file", TEXT),
    optional("external", EXTERNAL),
    optional("labels", PAIRS),
    optional("driver", TEXT),
    optional("driver_opts", OPTIONS),
    optional("template_driver", TEXT),
];

const CONFIG: &[Key] = &[
    optional("name", TEXT),
    optional("content", TEXT),
    optional("environment", TEXT),
    optional("file", TEXT),
    optional("external", EXTERNAL),
    optional("labels", PAIRS),
    optional("template_driver", TEXT),
];

const MODEL: &[Key] = &[
    optional("name", TEXT),
    required("model", TEXT),
    optional("context_size", Schema::PlainInteger),
    optional("runtime_flags", Schema::List(&TEXT)),
];

const EXTERNAL: Schema =
    Schema::OneOf(&[Schema::Mapping(&[optional("name", TEXT)]), Schema::BoolOrString]);
