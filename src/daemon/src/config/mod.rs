//! The daemon's configuration. Flags override `FIZZ_*` variables, these override the configuration file, and that
//! overrides the defaults.
//!
//! `examples/config.yaml` documents every key. The tests compare it with the types here.

pub(crate) mod membership;
pub(crate) mod yaml;
mod devices;
mod error;
mod file;
mod http;
mod images;
pub(super) mod values;

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use fizz_cluster::{
    swim,
    topology::{AddressLayout, MTU_BYTES_MIN},
};
use fizz_federation::LINK_PORT;
use fizz_model::{ClusterId, NodeName, check_label};
use ipnet::Ipv4Net;
use minisign_verify::PublicKey;

use super::args::DaemonArgs;
use crate::host::host_info;
pub use devices::DeviceSettings;
pub use error::ConfigError;
use file::{ApiFile, ConfigFile, read_file};
pub use http::HttpSettings;
pub use images::ImageSettings;
pub use values::{DnsOrder, IngressDriver, LogFormat, LogLevel, NetworkDriver, RuntimeKind};

/// The default of `history.max_size`.
const HISTORY_BYTES_DEFAULT: u64 = 1 << 30;

/// The path of the configuration file, if no other is given. It need not exist.
pub const DEFAULT_PATH: &str = "/etc/fizz/config.yaml";

/// The default of `cluster.listen`.
const CLUSTER_LISTEN_DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 7780);

/// The default of `federation.listen`.
const FEDERATION_LISTEN_DEFAULT: SocketAddr =
    SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), LINK_PORT);

/// The defaults of `network.overlay`, `network.node_prefix` and `network.port`.
const MESH_RANGE_DEFAULT: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 100, 0, 0), 16);
const NODE_PREFIX_DEFAULT: u8 = 24;
const NETWORK_PORT_DEFAULT: u16 = 7781;

/// The allowed values of `network.mtu`.
const MTU_BYTES_RANGE: std::ops::RangeInclusive<u32> = MTU_BYTES_MIN..=65_455;

/// The complete configuration, with defaults for everything that is not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This node.
    pub node: NodeSettings,
    /// The cluster.
    pub cluster: ClusterSettings,
    /// Containers' networks.
    pub network: NetworkSettings,
    /// The container runtime.
    pub runtime: RuntimeSettings,
    /// Images.
    pub images: ImageSettings,
    /// The maximum size of the node's history.
    pub history_bytes_max: u64,
    /// GPUs and other devices.
    pub devices: DeviceSettings,
    /// The API.
    pub api: ApiSettings,
    /// The HTTP proxy.
    pub http: HttpSettings,
    /// The TCP address at which this node accepts other clusters, while it is a gateway.
    pub federation_listen: SocketAddr,
    /// The metrics.
    pub metrics: MetricsSettings,
    /// Upgrades of the cluster.
    pub upgrades: UpgradeSettings,
    /// The directory of the state.
    pub data_dir: PathBuf,
    /// The directory of sockets, and of secrets while containers use them.
    pub run_dir: PathBuf,
    /// The log.
    pub logging: LoggingSettings,
}

/// This node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    /// Its name.
    pub name: NodeName,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
}

/// The cluster, and the addresses at which its members (nodes) reach each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSettings {
    /// The name for a new cluster. An existing cluster keeps its name.
    pub name: Option<String>,
    /// The address at which this node listens for other members.
    pub listen: SocketAddr,
    /// The address that other members dial. `None`: it is derived from `listen` and the node's own addresses.
    pub advertise: Option<SocketAddr>,
    /// The timing of the failure detector.
    pub membership: swim::Config,
}

/// Containers' networks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkSettings {
    /// What connects the containers.
    pub driver: NetworkDriver,
    /// The address range of all containers of the cluster.
    pub overlay: Ipv4Net,
    /// The prefix length of the address block that each node gets from that range.
    pub node_prefix: u8,
    /// The UDP port of the WireGuard device of the mesh, the network between all nodes.
    pub port: u16,
    /// The MTU of the mesh's networks. `None`: it is derived from the host's links.
    pub mtu: Option<u32>,
    /// The order of a service's addresses in DNS answers to this node's containers.
    pub dns_order: DnsOrder,
    /// What forwards connections to published ports of the mesh's containers.
    pub ingress: IngressDriver,
}

/// The container runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeSettings {
    /// The kind of runtime.
    pub kind: RuntimeKind,
    /// The path of the runtime's socket, if it is not the default of its package.
    pub socket: Option<PathBuf>,
    /// Credential helpers by registry, like `credHelpers` in Docker's configuration.
    pub credential_helpers: BTreeMap<String, String>,
    /// Whether the daemon itself may make the request of a health check that runs `curl`, `wget` or `nc`.
    pub direct_checks: bool,
}

/// The API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiSettings {
    /// The path of the socket.
    pub socket: PathBuf,
    /// The group that owns the socket, whose members may use the API.
    pub group: String,
    /// The mode of the socket's file.
    pub mode: u32,
    /// The address for remote clients, which use TLS. `None`: there is only the socket.
    pub listen: Option<SocketAddr>,
    /// The certificate for remote clients. `None`: the cluster's own certificate authority issues one.
    pub tls: Option<TlsFiles>,
}

/// A certificate and its key, as PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate, followed by the intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// The metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricsSettings {
    /// The TCP address at which they are served. `None`: only the API serves them.
    pub listen: Option<SocketAddr>,
}

/// Upgrades of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradeSettings {
    /// The keys of which one must have signed a new Fizz binary. If there are none, it needs no signature.
    pub trusted_keys: Vec<PublicKey>,
}

/// The log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoggingSettings {
    /// The lowest severity that is logged.
    pub level: LogLevel,
    /// The format of log lines.
    pub format: LogFormat,
}

impl Config {
    /// Reads the configuration file, if there is one. Flags and environment variables override its values.
    pub fn load(args: &DaemonArgs) -> Result<Self, ConfigError> {
        let file = match &args.config {
            Some(path) => read_file(path)?,
            None => match read_file(Path::new(DEFAULT_PATH)) {
                Err(ConfigError::Read { error, .. }) if error.kind() == io::ErrorKind::NotFound => {
                    ConfigFile::default()
                }
                result => result?,
            },
        };
        Self::new(file, args)
    }

    fn new(file: ConfigFile, args: &DaemonArgs) -> Result<Self, ConfigError> {
        let cluster_listen =
            args.cluster_listen.or(file.cluster.listen).unwrap_or(CLUSTER_LISTEN_DEFAULT);
        let cluster_address = ("cluster.listen", Some(cluster_listen));
        let api = ApiSettings::new(file.api, args, cluster_address)?;
        let used_addresses = [cluster_address, ("api.listen", api.listen)];
        let http = HttpSettings::new(file.http, args)?;
        let federation_listen = args.federation_listen.or(file.federation.listen);
        check_served_address("federation.listen", federation_listen, &used_addresses)?;
        let args = args.clone();
        let path = |flag: Option<PathBuf>, file: Option<PathBuf>, default: &str| {
            absolute_path(flag.or(file).unwrap_or_else(|| default.into()))
        };
        let membership = file.cluster.membership.into_config();
        Ok(Self {
            node: NodeSettings::new(file.node, args.node_name, args.labels)?,
            cluster: ClusterSettings {
                name: args.cluster_name.or(file.cluster.name),
                listen: cluster_listen,
                advertise: args.cluster_advertise.or(file.cluster.advertise),
                membership: membership.map_err(|error| ConfigError::Invalid(error.to_string()))?,
            }
            .validate()?,
            network: NetworkSettings {
                driver: args.network_driver.or(file.network.driver).unwrap_or_default(),
                overlay: args
                    .network_overlay
                    .or(file.network.overlay)
                    .unwrap_or(MESH_RANGE_DEFAULT),
                node_prefix: args
                    .network_node_prefix
                    .or(file.network.node_prefix)
                    .unwrap_or(NODE_PREFIX_DEFAULT),
                port: args.network_port.or(file.network.port).unwrap_or(NETWORK_PORT_DEFAULT),
                mtu: args.network_mtu.or(file.network.mtu),
                dns_order: args.network_dns_order.or(file.network.dns_order).unwrap_or_default(),
                ingress: args.network_ingress.or(file.network.ingress).unwrap_or_default(),
            }
            .validate()?,
            runtime: RuntimeSettings {
                kind: args.runtime.or(file.runtime.kind).unwrap_or_default(),
                socket: args
                    .runtime_socket
                    .or(file.runtime.socket)
                    .map(absolute_path)
                    .transpose()?,
                credential_helpers: file.runtime.credential_helpers.unwrap_or_default(),
                direct_checks: file.runtime.direct_checks.unwrap_or(true),
            },
            images: ImageSettings::new(&file.images)?,
            history_bytes_max: file.history.max_size.unwrap_or(HISTORY_BYTES_DEFAULT),
            devices: DeviceSettings::new(file.devices)?,
            api,
            http,
            federation_listen: federation_listen.unwrap_or(FEDERATION_LISTEN_DEFAULT),
            metrics: MetricsSettings {
                listen: check_served_address(
                    "metrics.listen",
                    args.metrics_listen.or(file.metrics.listen),
                    &used_addresses,
                )?,
            },
            upgrades: UpgradeSettings::new(file.upgrades)?,
            data_dir: path(args.data_dir, file.data_dir, "/var/lib/fizz")?,
            run_dir: path(args.run_dir, file.run_dir, "/run/fizz")?,
            logging: LoggingSettings {
                level: args.log_level.or(file.logging.level).unwrap_or_default(),
                format: args.log_format.or(file.logging.format).unwrap_or_default(),
            },
        })
    }
}

impl NodeSettings {
    /// `name` and `extra_labels` are those of the flags.
    fn new(
        file: file::NodeFile,
        name: Option<NodeName>,
        extra_labels: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let name = name.or(file.name).or_else(host_info::host_name).ok_or_else(|| {
            ConfigError::Invalid(
                "can't derive a node name from the host name; set `node.name`".to_owned(),
            )
        })?;
        let mut labels = file.labels.unwrap_or_default();
        labels.extend(extra_labels);
        for key in labels.keys() {
            check_label(key, None).map_err(ConfigError::Invalid)?;
        }
        Ok(Self { name, labels })
    }
}

impl ApiSettings {
    fn new(
        file: ApiFile,
        args: &DaemonArgs,
        cluster_address: (&str, Option<SocketAddr>),
    ) -> Result<Self, ConfigError> {
        let args = args.clone();
        let socket = args.api_socket.or(file.socket);
        let listen = args.api_listen.or(file.listen);
        let certificate =
            args.api_certificate.or(file.certificate).map(absolute_path).transpose()?;
        let key = args.api_key.or(file.key).map(absolute_path).transpose()?;
        Ok(Self {
            socket: absolute_path(socket.unwrap_or_else(|| "/run/fizz/fizz.sock".into()))?,
            group: args.api_group.or(file.group).unwrap_or_else(|| "fizz".to_owned()),
            mode: args.api_mode.or(file.mode).unwrap_or(0o660),
            listen: check_served_address("api.listen", listen, &[cluster_address])?,
            tls: tls_files(certificate, key)?,
        })
    }
}

impl UpgradeSettings {
    fn new(file: file::UpgradesFile) -> Result<Self, ConfigError> {
        Ok(Self { trusted_keys: parse_trusted_keys(&file.trusted_keys.unwrap_or_default())? })
    }
}

fn absolute_path(path: PathBuf) -> Result<PathBuf, ConfigError> {
    std::path::absolute(&path)
        .map_err(|error| ConfigError::Invalid(format!("`{}`: {error}", path.display())))
}

/// Parses the public keys of minisign.
fn parse_trusted_keys(keys: &BTreeMap<String, String>) -> Result<Vec<PublicKey>, ConfigError> {
    keys.iter().map(|(name, text)| parse_trusted_key(name, text)).collect()
}

fn parse_trusted_key(name: &str, text: &str) -> Result<PublicKey, ConfigError> {
    PublicKey::from_base64(text).map_err(|_| {
            ConfigError::Invalid(format!(
                "`upgrades.trusted_keys.{name}`: `{text}` is not a minisign public key; use the second line of the \
                 `.pub` file"
            ))
        })
}

impl NetworkSettings {
    /// Returns these settings if they are valid.
    fn validate(self) -> Result<Self, ConfigError> {
        if self.port == 0 {
            let message = "`network.port` must be from 1 to 65535, because other nodes send to it";
            return Err(ConfigError::Invalid(message.to_owned()));
        }
        if self.mtu.is_some_and(|mtu| !MTU_BYTES_RANGE.contains(&mtu)) {
            return Err(ConfigError::Invalid(format!(
                "`network.mtu` must be from {} bytes (the minimum for IPv6) to {}",
                MTU_BYTES_RANGE.start(),
                MTU_BYTES_RANGE.end()
            )));
        }
        match AddressLayout::new(ClusterId(0), self.overlay, self.node_prefix) {
            Ok(_) => Ok(self),
            Err(error) => Err(ConfigError::Invalid(error.to_string())),
        }
    }
}

/// Returns the address of `setting` if its port is valid and differs from the ports of other settings.
fn check_served_address(
    setting: &str,
    address: Option<SocketAddr>,
    used_addresses: &[(&str, Option<SocketAddr>)],
) -> Result<Option<SocketAddr>, ConfigError> {
    let Some(port) = address.map(|address| address.port()) else { return Ok(None) };
    let invalid = |message| Err(ConfigError::Invalid(message));
    if port == 0 {
        return invalid(format!("`{setting}` needs a fixed port for clients, from 1 to 65535"));
    }
    let conflict =
        used_addresses.iter().find(|(_, used)| used.is_some_and(|used| used.port() == port));
    match conflict {
        Some((other, _)) => {
            invalid(format!("`{setting}` and `{other}` both use port {port}; change one"))
        }
        None => Ok(address),
    }
}

/// The files for TLS. Either both or none must be set.
fn tls_files(
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<Option<TlsFiles>, ConfigError> {
    match (certificate, key) {
        (Some(certificate), Some(key)) => Ok(Some(TlsFiles { certificate, key })),
        (None, None) => Ok(None),
        (Some(_), None) | (None, Some(_)) => Err(ConfigError::Invalid(
            "set both `api.certificate` and `api.key`, or neither".to_owned(),
        )),
    }
}

impl ClusterSettings {
    /// Returns these settings if they are valid.
    fn validate(self) -> Result<Self, ConfigError> {
        if self.name.as_ref().is_some_and(|name| name.is_empty() || name.len() > 128) {
            let message = "`cluster.name` must have 1 to 128 characters";
            return Err(ConfigError::Invalid(message.to_owned()));
        }
        match self.advertise {
            Some(address) if address.ip().is_unspecified() || address.port() == 0 => {
                Err(ConfigError::Invalid(format!(
                    "other nodes connect to `cluster.advertise`, and can't connect to {address}; use this node's own \
                     address, like 10.0.0.5:7780"
                )))
            }
            Some(_) | None => Ok(self),
        }
    }
}

#[cfg(test)]
mod tests;
