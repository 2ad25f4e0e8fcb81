//! The flags of `fizz daemon`. Each sets a key of the configuration file.

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;
use fizz_model::NodeName;
use ipnet::Ipv4Net;

use super::config::values::{
    DnsOrder, IngressDriver, LogFormat, LogLevel, NetworkDriver, RuntimeKind, parse_address_range,
    parse_file_mode, parse_label, parse_socket_address,
};

/// Runs the Fizz daemon on this machine.
///
/// Flags override environment variables, which override the configuration file.
#[derive(Args, Clone, Debug, Default, PartialEq)]
pub struct DaemonArgs {
    /// Configuration file [default: /etc/fizz/config.yaml, if it exists]
    #[arg(long, value_name = "FILE", env = "FIZZ_CONFIG")]
    pub config: Option<PathBuf>,

    /// Validate the configuration and exit
    #[arg(long)]
    pub check: bool,

    /// Name of this node
    #[arg(long, value_name = "NAME", env = "FIZZ_NODE_NAME")]
    pub node_name: Option<NodeName>,

    /// Node label, added to those in the configuration file
    #[arg(long = "label", value_name = "KEY=VALUE", env = "FIZZ_NODE_LABELS", value_delimiter = ',',
          value_parser = parse_label)]
    pub labels: Vec<(String, String)>,

    /// Name of the cluster
    #[arg(long, value_name = "NAME", env = "FIZZ_CLUSTER_NAME")]
    pub cluster_name: Option<String>,

    /// Address and port to listen on for other nodes
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_CLUSTER_LISTEN", value_parser = parse_socket_address)]
    pub cluster_listen: Option<SocketAddr>,

    /// Address and port that other nodes connect to
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_CLUSTER_ADVERTISE",
          value_parser = parse_socket_address)]
    pub cluster_advertise: Option<SocketAddr>,

    /// Container network driver
    #[arg(long, value_name = "DRIVER", env = "FIZZ_NETWORK_DRIVER")]
    pub network_driver: Option<NetworkDriver>,

    /// Address range for containers; must be the same on all nodes
    #[arg(long, value_name = "RANGE", env = "FIZZ_NETWORK_OVERLAY", value_parser = parse_address_range)]
    pub network_overlay: Option<Ipv4Net>,

    /// Prefix length of each node's address blocks; must be the same on all nodes
    #[arg(long, value_name = "BITS", env = "FIZZ_NETWORK_NODE_PREFIX")]
    pub network_node_prefix: Option<u8>,

    /// UDP port for mesh traffic
    #[arg(long, value_name = "PORT", env = "FIZZ_NETWORK_PORT")]
    pub network_port: Option<u16>,

    /// MTU of container networks
    #[arg(long, value_name = "BYTES", env = "FIZZ_NETWORK_MTU")]
    pub network_mtu: Option<u32>,

    /// Order of a service's addresses in DNS answers
    #[arg(long, value_name = "ORDER", env = "FIZZ_NETWORK_DNS_ORDER")]
    pub network_dns_order: Option<DnsOrder>,

    /// Driver for published ports
    #[arg(long, value_name = "DRIVER", env = "FIZZ_NETWORK_INGRESS")]
    pub network_ingress: Option<IngressDriver>,

    /// Container runtime
    #[arg(long, value_name = "KIND", env = "FIZZ_RUNTIME_KIND")]
    pub runtime: Option<RuntimeKind>,

    /// Path of the container runtime socket
    #[arg(long, value_name = "PATH", env = "FIZZ_RUNTIME_SOCKET")]
    pub runtime_socket: Option<PathBuf>,

    /// Path of the API socket
    #[arg(long, value_name = "PATH", env = "FIZZ_API_SOCKET")]
    pub api_socket: Option<PathBuf>,

    /// Group that can use the API socket
    #[arg(long, value_name = "GROUP", env = "FIZZ_API_GROUP")]
    pub api_group: Option<String>,

    /// File mode of the API socket
    #[arg(long, value_name = "MODE", env = "FIZZ_API_MODE", value_parser = parse_file_mode)]
    pub api_mode: Option<u32>,

    /// Address and port for remote API clients with access tokens
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_API_LISTEN", value_parser = parse_socket_address)]
    pub api_listen: Option<SocketAddr>,

    /// TLS certificate for the API, instead of one from the cluster's own CA
    #[arg(long, value_name = "PATH", env = "FIZZ_API_CERTIFICATE")]
    pub api_certificate: Option<PathBuf>,

    /// Private key for the API's certificate
    #[arg(long, value_name = "PATH", env = "FIZZ_API_KEY")]
    pub api_key: Option<PathBuf>,

    /// Whether this node serves HTTP routes
    #[arg(long, value_name = "BOOL", env = "FIZZ_HTTP_ENABLED")]
    pub http_enabled: Option<bool>,

    /// Address and port on which the proxy listens for HTTP
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_HTTP_LISTEN", value_parser = parse_socket_address)]
    pub http_listen: Option<SocketAddr>,

    /// Address and port on which the proxy listens for HTTPS
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_HTTP_LISTEN_TLS", value_parser = parse_socket_address)]
    pub http_listen_tls: Option<SocketAddr>,

    /// Port to use in redirects from HTTP to HTTPS
    #[arg(long, value_name = "PORT", env = "FIZZ_HTTP_REDIRECT_PORT")]
    pub http_redirect_port: Option<u16>,

    /// Comma-separated addresses of trusted proxies in front of this node
    #[arg(long, value_name = "RANGES", env = "FIZZ_HTTP_TRUSTED_PROXIES")]
    pub http_trusted_proxies: Option<String>,

    /// Whether trusted proxies use the PROXY protocol
    #[arg(long, value_name = "BOOL", env = "FIZZ_HTTP_PROXY_PROTOCOL")]
    pub http_proxy_protocol: Option<bool>,

    /// Path at which the proxy answers a load balancer's health checks
    #[arg(long, value_name = "PATH", env = "FIZZ_HTTP_HEALTH_PATH")]
    pub http_health_path: Option<String>,

    /// Address and port on which a gateway accepts other clusters
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_FEDERATION_LISTEN", value_parser = parse_socket_address)]
    pub federation_listen: Option<SocketAddr>,

    /// Address and port on which to serve Prometheus metrics
    #[arg(long, value_name = "IP:PORT", env = "FIZZ_METRICS_LISTEN", value_parser = parse_socket_address)]
    pub metrics_listen: Option<SocketAddr>,

    /// Directory for persistent state
    #[arg(long, value_name = "DIR", env = "FIZZ_DATA_DIR")]
    pub data_dir: Option<PathBuf>,

    /// Directory for runtime files that need not survive a reboot
    #[arg(long, value_name = "DIR", env = "FIZZ_RUN_DIR")]
    pub run_dir: Option<PathBuf>,

    /// Log level
    #[arg(long, value_name = "LEVEL", env = "FIZZ_LOGGING_LEVEL")]
    pub log_level: Option<LogLevel>,

    /// Log format
    #[arg(long, value_name = "FORMAT", env = "FIZZ_LOGGING_FORMAT")]
    pub log_format: Option<LogFormat>,
}
