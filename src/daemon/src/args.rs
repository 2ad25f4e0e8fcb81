//! The flags of `fizz daemon`. Each sets a key of the configuration file.

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;
use fizz_model::NodeName;
use ipnet::Ipv4Net;

use super::config::values::{
    DnsOrder, IngressDriver, LogFormat, LogLevel, NetworkDriver, RuntimeKind, parse_address_range,
    parse_file_mode, parse_label, parse_socket_address,
};

/// Runs this machine's part of the cluster.
///
/// Flags override environment variables, and these override the configuration file.
#[derive(Args, Clone, Debug, Default)]
pub struct DaemonArgs {
    /// Configuration file [default: /etc/fizz/config.yaml, if it is there]
    #[arg(long, value_name = "FILE", env = "FIZZ_CONFIG")]
    pub config: Option<PathBuf>,

    /// Check the configuration, and do nothing else
    #[arg(long)]
    pub check: bool,

    /// Name of this node
    #[arg(long, value_name = "NAME", env = "FIZZ_NODE_NAME")]
    pub node_name: Option<NodeName>,

    /// Label of this node, added to those of the configuration file
    #[arg(long = "label", value_name = "KEY=VALUE", env = "FIZZ_NODE_LABELS", value_delimiter = ',',
          value_parser = parse_label)]
    pub labels: Vec<(String, String)>,

    /// Name of the cluster
    #[arg(long, value_name = "NAME", env = "FIZZ_CLUSTER_NAME")]
    pub cluster_name: Option<String>,

    /// Address and port on which to listen for other members
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_CLUSTER_LISTEN", value_parser = parse_socket_address)]
    pub cluster_listen: Option<SocketAddr>,

    /// Address and port that other members dial
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_CLUSTER_ADVERTISE",
          value_parser = parse_socket_address)]
    pub cluster_advertise: Option<SocketAddr>,

    /// Driver of containers' networks
    #[arg(long, value_name = "DRIVER", env = "FIZZ_NETWORK_DRIVER")]
    pub network_driver: Option<NetworkDriver>,

    /// Addresses of the cluster's containers, the same on all nodes
    #[arg(long, value_name = "RANGE", env = "FIZZ_NETWORK_OVERLAY", value_parser = parse_address_range)]
    pub network_overlay: Option<Ipv4Net>,

    /// Prefix length of the nodes' address blocks, the same on all nodes
    #[arg(long, value_name = "BITS", env = "FIZZ_NETWORK_NODE_PREFIX")]
    pub network_node_prefix: Option<u8>,

    /// Port on which the mesh's device listens
    #[arg(long, value_name = "PORT", env = "FIZZ_NETWORK_PORT")]
    pub network_port: Option<u16>,

    /// Largest packet between containers
    #[arg(long, value_name = "BYTES", env = "FIZZ_NETWORK_MTU")]
    pub network_mtu: Option<u32>,

    /// Order of a service's addresses in DNS answers
    #[arg(long, value_name = "ORDER", env = "FIZZ_NETWORK_DNS_ORDER")]
    pub network_dns_order: Option<DnsOrder>,

    /// Driver of published ports
    #[arg(long, value_name = "DRIVER", env = "FIZZ_NETWORK_INGRESS")]
    pub network_ingress: Option<IngressDriver>,

    /// Container runtime
    #[arg(long, value_name = "KIND", env = "FIZZ_RUNTIME_KIND")]
    pub runtime: Option<RuntimeKind>,

    /// Socket of the container runtime
    #[arg(long, value_name = "PATH", env = "FIZZ_RUNTIME_SOCKET")]
    pub runtime_socket: Option<PathBuf>,

    /// Socket of the API
    #[arg(long, value_name = "PATH", env = "FIZZ_API_SOCKET")]
    pub api_socket: Option<PathBuf>,

    /// Group that may use the API
    #[arg(long, value_name = "GROUP", env = "FIZZ_API_GROUP")]
    pub api_group: Option<String>,

    /// Mode of the API's socket
    #[arg(long, value_name = "MODE", env = "FIZZ_API_MODE", value_parser = parse_file_mode)]
    pub api_mode: Option<u32>,

    /// Address and port where machines may use the API with access tokens
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_API_LISTEN", value_parser = parse_socket_address)]
    pub api_listen: Option<SocketAddr>,

    /// TLS certificate of the API, instead of one of the cluster's own authority
    #[arg(long, value_name = "PATH", env = "FIZZ_API_CERTIFICATE")]
    pub api_certificate: Option<PathBuf>,

    /// Private key of that certificate
    #[arg(long, value_name = "PATH", env = "FIZZ_API_KEY")]
    pub api_key: Option<PathBuf>,

    /// Whether this node serves HTTP routes
    #[arg(long, value_name = "BOOL", env = "FIZZ_HTTP_ENABLED")]
    pub http_enabled: Option<bool>,

    /// Address and port of the HTTP proxy for HTTP
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_HTTP_LISTEN", value_parser = parse_socket_address)]
    pub http_listen: Option<SocketAddr>,

    /// Address and port of the HTTP proxy for HTTPS
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_HTTP_LISTEN_TLS", value_parser = parse_socket_address)]
    pub http_listen_tls: Option<SocketAddr>,

    /// Port that redirects to HTTPS name
    #[arg(long, value_name = "PORT", env = "FIZZ_HTTP_REDIRECT_PORT")]
    pub http_redirect_port: Option<u16>,

    /// Addresses of proxies in front of this node, separated by commas
    #[arg(long, value_name = "RANGES", env = "FIZZ_HTTP_TRUSTED_PROXIES")]
    pub http_trusted_proxies: Option<String>,

    /// Address and port where Prometheus may scrape the metrics
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_METRICS_LISTEN", value_parser = parse_socket_address)]
    pub metrics_listen: Option<SocketAddr>,

    /// Directory of the state
    #[arg(long, value_name = "DIR", env = "FIZZ_DATA_DIR")]
    pub data_dir: Option<PathBuf>,

    /// Directory for files that a reboot may remove
    #[arg(long, value_name = "DIR", env = "FIZZ_RUN_DIR")]
    pub run_dir: Option<PathBuf>,

    /// Log level
    #[arg(long, value_name = "LEVEL", env = "FIZZ_LOGGING_LEVEL")]
    pub log_level: Option<LogLevel>,

    /// Log format
    #[arg(long, value_name = "FORMAT", env = "FIZZ_LOGGING_FORMAT")]
    pub log_format: Option<LogFormat>,
}
