//! The types of the configuration file. All keys are optional, and unknown keys are refused.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use fizz_compose::units;
use fizz_history::SIZE_MIN;
use fizz_model::{Millis, NodeName};
use ipnet::Ipv4Net;
use serde::{Deserialize, Deserializer};

use super::{
    error::ConfigError,
    values::{
        DnsOrder, IngressDriver, LogFormat, LogLevel, NetworkDriver, RuntimeKind,
        parse_address_range, parse_file_mode, parse_socket_address,
    },
};
use crate::config::{
    membership::{MembershipFile, parse_duration},
    yaml::{self, YamlError, optional_section},
};

/// The largest size of the file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ConfigFile {
    #[serde(deserialize_with = "optional_section")]
    pub(super) node: NodeFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) cluster: ClusterFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) network: NetworkFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) runtime: RuntimeFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) images: ImagesFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) history: HistoryFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) devices: DevicesFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) api: ApiFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) http: HttpFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) federation: FederationFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) metrics: MetricsFile,
    #[serde(deserialize_with = "optional_section")]
    pub(super) upgrades: UpgradesFile,
    #[serde(deserialize_with = "absolute_path")]
    pub(super) data_dir: Option<PathBuf>,
    #[serde(deserialize_with = "absolute_path")]
    pub(super) run_dir: Option<PathBuf>,
    #[serde(deserialize_with = "optional_section")]
    pub(super) logging: LoggingFile,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct NodeFile {
    #[serde(deserialize_with = "node_name")]
    pub(super) name: Option<NodeName>,
    pub(super) labels: Option<BTreeMap<String, String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ClusterFile {
    pub(super) name: Option<String>,
    #[serde(deserialize_with = "address")]
    pub(super) listen: Option<SocketAddr>,
    #[serde(deserialize_with = "address")]
    pub(super) advertise: Option<SocketAddr>,
    #[serde(deserialize_with = "optional_section")]
    pub(super) membership: MembershipFile,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct NetworkFile {
    pub(super) driver: Option<NetworkDriver>,
    #[serde(deserialize_with = "address_range")]
    pub(super) overlay: Option<Ipv4Net>,
    pub(super) node_prefix: Option<u8>,
    pub(super) port: Option<u16>,
    pub(super) mtu: Option<u32>,
    pub(super) dns_order: Option<DnsOrder>,
    pub(super) ingress: Option<IngressDriver>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct RuntimeFile {
    pub(super) kind: Option<RuntimeKind>,
    #[serde(deserialize_with = "absolute_path")]
    pub(super) socket: Option<PathBuf>,
    pub(super) credential_helpers: Option<BTreeMap<String, String>>,
    pub(super) direct_checks: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ImagesFile {
    pub(super) copies: Option<u8>,
    #[serde(deserialize_with = "parse_duration")]
    pub(super) keep: Option<Millis>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct HistoryFile {
    #[serde(deserialize_with = "history_size")]
    pub(super) max_size: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct DevicesFile {
    pub(super) cdi_dirs: Option<String>,
    #[serde(deserialize_with = "absolute_path")]
    pub(super) nvidia_dir: Option<PathBuf>,
    pub(super) generic_resources: Option<BTreeMap<String, u64>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ApiFile {
    #[serde(deserialize_with = "absolute_path")]
    pub(super) socket: Option<PathBuf>,
    pub(super) group: Option<String>,
    #[serde(deserialize_with = "file_mode")]
    pub(super) mode: Option<u32>,
    #[serde(deserialize_with = "address")]
    pub(super) listen: Option<SocketAddr>,
    #[serde(deserialize_with = "absolute_path")]
    pub(super) certificate: Option<PathBuf>,
    #[serde(deserialize_with = "absolute_path")]
    pub(super) key: Option<PathBuf>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct HttpFile {
    pub(super) enabled: Option<bool>,
    #[serde(deserialize_with = "address")]
    pub(super) listen: Option<SocketAddr>,
    #[serde(deserialize_with = "address")]
    pub(super) listen_tls: Option<SocketAddr>,
    pub(super) redirect_port: Option<u16>,
    pub(super) trusted_proxies: Option<String>,
    pub(super) proxy_protocol: Option<bool>,
    pub(super) health_path: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct FederationFile {
    #[serde(deserialize_with = "address")]
    pub(super) listen: Option<SocketAddr>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct MetricsFile {
    #[serde(deserialize_with = "address")]
    pub(super) listen: Option<SocketAddr>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct UpgradesFile {
    pub(super) trusted_keys: Option<BTreeMap<String, String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct LoggingFile {
    pub(super) level: Option<LogLevel>,
    pub(super) format: Option<LogFormat>,
}

pub(super) fn read_file(path: &Path) -> Result<ConfigFile, ConfigError> {
    let read_error = |error| ConfigError::Read { path: path.to_owned(), error };
    let bytes = std::fs::metadata(path).map_err(read_error)?.len();
    if bytes > FILE_BYTES_MAX {
        let message = format!("the file is {bytes} bytes, and the limit is {FILE_BYTES_MAX}");
        return Err(ConfigError::InvalidFile { position: path.display().to_string(), message });
    }
    parse_file(std::fs::read(path).map_err(read_error)?, &path.display().to_string())
}

/// Parses the text of a configuration file. `name` is the file's name for errors.
pub(super) fn parse_file(bytes: impl AsRef<[u8]>, name: &str) -> Result<ConfigFile, ConfigError> {
    yaml::read(bytes.as_ref(), name)
        .map_err(|YamlError { position, why }| ConfigError::InvalidFile { position, message: why })
}

fn node_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<NodeName>, D::Error> {
    yaml::parse_optional(deserializer, |text| {
        text.parse::<NodeName>().map_err(|error| error.to_string())
    })
}

fn address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SocketAddr>, D::Error> {
    yaml::parse_optional(deserializer, parse_socket_address)
}

fn address_range<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Ipv4Net>, D::Error> {
    yaml::parse_optional(deserializer, parse_address_range)
}

fn file_mode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    yaml::parse_optional(deserializer, parse_file_mode)
}

fn history_size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    yaml::parse_optional(deserializer, |text| {
        let bytes = units::parse_bytes(text).and_then(|bytes| u64::try_from(bytes).ok());
        bytes.filter(|bytes| *bytes >= SIZE_MIN).ok_or_else(|| {
            format!(
                "`{text}` is not a size of at least {}MiB; use a value like 256MiB or 2GiB",
                SIZE_MIN >> 20
            )
        })
    })
}

fn absolute_path<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<PathBuf>, D::Error> {
    yaml::parse_optional(deserializer, |text| {
        if Path::new(text).is_absolute() {
            Ok(text.into())
        } else {
            Err(format!("`{text}` must be an absolute path"))
        }
    })
}
