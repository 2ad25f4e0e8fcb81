//! The released configuration of the daemon.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

use fizz_cluster::swim;
use fizz_daemon::config::{
    self as inner, ConfigError, DnsOrder, IngressDriver, LogFormat, LogLevel, NetworkDriver,
    RuntimeKind, TlsFiles,
};
use fizz_model::NodeName;
use fizz_runtime::cdi::CdiDirs;
use ipnet::{IpNet, Ipv4Net};
use minisign_verify::PublicKey;

use super::{args::DaemonArgs, settings::released_struct};

impl Config {
    /// Reads the configuration file, if there is one. Flags and environment variables override its values.
    pub fn load(args: &DaemonArgs) -> Result<Self, ConfigError> {
        inner::Config::load(&args.clone().into_inner()).map(Self::from_inner)
    }
}

released_struct! {
    /// The complete configuration, with defaults for everything that is not set.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Config from inner {
        node: NodeSettings as converted,
        cluster: ClusterSettings as converted,
        network: NetworkSettings as converted,
        runtime: RuntimeSettings as converted,
        images: ImageSettings as converted,
        history_bytes_max: u64,
        devices: DeviceSettings as converted,
        api: ApiSettings as converted,
        http: HttpSettings as converted,
        federation_listen: SocketAddr,
        metrics: MetricsSettings as converted,
        upgrades: UpgradeSettings as converted,
        data_dir: PathBuf,
        run_dir: PathBuf,
        logging: LoggingSettings as converted,
    }
}

released_struct! {
    /// This node.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NodeSettings from inner {
        name: NodeName,
        labels: BTreeMap<String, String>,
    }
}

released_struct! {
    /// The cluster, and the addresses at which its members (nodes) reach each other.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ClusterSettings from inner {
        name: Option<String>,
        listen: SocketAddr,
        advertise: Option<SocketAddr>,
        membership: swim::Config,
    }
}

released_struct! {
    /// Containers' networks.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NetworkSettings from inner {
        driver: NetworkDriver,
        overlay: Ipv4Net,
        node_prefix: u8,
        port: u16,
        mtu: Option<u32>,
        dns_order: DnsOrder,
        ingress: IngressDriver,
    }
}

released_struct! {
    /// The container runtime.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RuntimeSettings from inner {
        kind: RuntimeKind,
        socket: Option<PathBuf>,
        credential_helpers: BTreeMap<String, String>,
        direct_checks: bool,
    }
}

released_struct! {
    /// Copies and garbage collection of images.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ImageSettings from inner {
        copies: u8,
        keep: Option<Duration>,
    }
}

released_struct! {
    /// Where this node finds its devices, and its generic resources (countable resources, as in Docker Swarm).
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DeviceSettings from inner {
        cdi_dirs: CdiDirs,
        nvidia_dir: PathBuf,
        generic_resources: BTreeMap<String, u64>,
    }
}

released_struct! {
    /// The API.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ApiSettings from inner {
        socket: PathBuf,
        group: String,
        mode: u32,
        listen: Option<SocketAddr>,
        tls: Option<TlsFiles>,
    }
}

released_struct! {
    /// The HTTP proxy.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct HttpSettings from inner {
        enabled: bool,
        listen: SocketAddr,
        listen_tls: SocketAddr,
        redirect_port: u16,
        trusted_proxies: Vec<IpNet>,
        proxy_protocol: bool,
        health_path: Option<String>,
    }
}

released_struct! {
    /// The metrics.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct MetricsSettings from inner {
        listen: Option<SocketAddr>,
    }
}

released_struct! {
    /// Upgrades of the cluster.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct UpgradeSettings from inner {
        trusted_keys: Vec<PublicKey>,
    }
}

released_struct! {
    /// The log.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct LoggingSettings from inner {
        level: LogLevel,
        format: LogFormat,
    }
}
