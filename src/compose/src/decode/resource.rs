//! Decodes the networks, volumes, configs and secrets of a project.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use fizz_model::{
    ProjectName,
    spec::{ConfigSpec, IpamPool, IpamSpec, NetworkSpec, SecretSpec, VolumeSpec},
};

use super::{
    contents::{CONTENT_BASE64, SECRET_VERSION},
    cursor::Cursor,
    declared_names::DeclaredNames,
    text,
};
use crate::x_fizz;

/// Decodes every resource of a top-level section.
pub(super) fn decode_each<T>(
    root: &Cursor<'_>,
    section: &str,
    decode: impl Fn(&Cursor<'_>, &str) -> T,
) -> BTreeMap<String, T> {
    root.key(section)
        .entries()
        .iter()
        .map(|(key, cursor)| ((*key).to_owned(), decode(cursor, key)))
        .collect()
}

/// The name of a resource in the container runtime.
fn name(cursor: &Cursor<'_>, project: &ProjectName, key: &str) -> String {
    cursor.key("name").string().unwrap_or_else(|| {
        if is_external(cursor) { key.to_owned() } else { format!("{project}_{key}") }
    })
}

fn is_external(cursor: &Cursor<'_>) -> bool {
    cursor.key("external").flag().unwrap_or(false)
}

pub(super) fn network(cursor: &Cursor<'_>, project: &ProjectName, key: &str) -> NetworkSpec {
    NetworkSpec {
        name: name(cursor, project, key),
        external: is_external(cursor),
        driver: cursor.key("driver").string(),
        driver_options: cursor.key("driver_opts").pairs(),
        internal: cursor.key("internal").flag().unwrap_or(false),
        attachable: cursor.key("attachable").flag().unwrap_or(false),
        enable_ipv4: cursor.key("enable_ipv4").flag(),
        enable_ipv6: cursor.key("enable_ipv6").flag(),
        ipam: ipam(&cursor.key("ipam")),
        labels: cursor.key("labels").pairs(),
    }
}

fn ipam(cursor: &Cursor<'_>) -> IpamSpec {
    IpamSpec {
        driver: cursor.key("driver").string(),
        pools: cursor.key("config").items().iter().map(ipam_pool).collect(),
        options: cursor.key("options").pairs(),
    }
}

fn ipam_pool(cursor: &Cursor<'_>) -> IpamPool {
    IpamPool {
        subnet: cidr(&cursor.key("subnet")),
        gateway: cursor
            .key("gateway")
            .parse("an IP address", |text| text::address(text).map(|_| text.to_owned())),
        ip_range: cidr(&cursor.key("ip_range")),
        reserved: cursor.key("aux_addresses").pairs(),
    }
}

fn cidr(cursor: &Cursor<'_>) -> Option<String> {
    cursor.parse("a network such as `10.1.0.0/24`", |text| {
        text::is_network(text).then(|| text.to_owned())
    })
}

pub(super) fn volume(cursor: &Cursor<'_>, names: &DeclaredNames<'_>, key: &str) -> VolumeSpec {
    VolumeSpec {
        name: name(cursor, names.project, key),
        x_fizz: x_fizz::volume::decode(cursor, names),
        external: is_external(cursor),
        driver: cursor.key("driver").string(),
        driver_options: cursor.key("driver_opts").pairs(),
        labels: cursor.key("labels").pairs(),
    }
}

pub(super) fn config(cursor: &Cursor<'_>, project: &ProjectName, key: &str) -> ConfigSpec {
    let bytes = cursor.key(CONTENT_BASE64).parse("base64", |text| STANDARD.decode(text).ok());
    let text = cursor.key("content").text().map(|text| text.as_bytes().to_vec());
    let content = bytes.or(text);
    if content.is_none() && !is_external(cursor) {
        cursor.error(
            "has no content; the daemon can't read `file` or `environment`, so send the value in `content`, as \
             `fizz up` does",
        );
    }
    ConfigSpec { name: name(cursor, project, key), content, labels: cursor.key("labels").pairs() }
}

pub(super) fn secret(cursor: &Cursor<'_>, project: &ProjectName, key: &str) -> SecretSpec {
    // Only its problems matter here. `secret_variables::generated_in` has the result.
    crate::x_fizz::secret::generated_length(cursor);
    SecretSpec {
        name: name(cursor, project, key),
        external: is_external(cursor),
        version: cursor.key(SECRET_VERSION).name(),
        labels: cursor.key("labels").pairs(),
    }
}
