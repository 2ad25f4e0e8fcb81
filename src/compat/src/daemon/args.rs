//! The released flags of `fizz daemon`.

use std::{net::SocketAddr, path::PathBuf};

use clap::{ArgMatches, Args, Command, Error, FromArgMatches, Id, error::ErrorKind};
use fizz_daemon::{
    args as inner,
    config::{DnsOrder, IngressDriver, LogFormat, LogLevel, NetworkDriver, RuntimeKind},
};
use fizz_model::NodeName;
use ipnet::Ipv4Net;

use super::settings::released_struct;

released_struct! {
    /// The flags of `fizz daemon`. Each sets a key of the configuration file.
    #[derive(Clone, Debug, Default)]
    pub struct DaemonArgs from inner {
        config: Option<PathBuf>,
        check: bool,
        node_name: Option<NodeName>,
        labels: Vec<(String, String)>,
        cluster_name: Option<String>,
        cluster_listen: Option<SocketAddr>,
        cluster_advertise: Option<SocketAddr>,
        network_driver: Option<NetworkDriver>,
        network_overlay: Option<Ipv4Net>,
        network_node_prefix: Option<u8>,
        network_port: Option<u16>,
        network_mtu: Option<u32>,
        network_dns_order: Option<DnsOrder>,
        network_ingress: Option<IngressDriver>,
        runtime: Option<RuntimeKind>,
        runtime_socket: Option<PathBuf>,
        api_socket: Option<PathBuf>,
        api_group: Option<String>,
        api_mode: Option<u32>,
        api_listen: Option<SocketAddr>,
        api_certificate: Option<PathBuf>,
        api_key: Option<PathBuf>,
        http_enabled: Option<bool>,
        http_listen: Option<SocketAddr>,
        http_listen_tls: Option<SocketAddr>,
        http_redirect_port: Option<u16>,
        http_trusted_proxies: Option<String>,
        http_proxy_protocol: Option<bool>,
        http_health_path: Option<String>,
        federation_listen: Option<SocketAddr>,
        metrics_listen: Option<SocketAddr>,
        data_dir: Option<PathBuf>,
        run_dir: Option<PathBuf>,
        log_level: Option<LogLevel>,
        log_format: Option<LogFormat>,
    }
}

impl DaemonArgs {
    /// Refuses a flag that this type has no field for, as it would have no effect.
    fn from_parsed(parsed: inner::DaemonArgs) -> Result<Self, Error> {
        let released = Self::from_inner(parsed.clone());
        if released.clone().into_inner() != parsed {
            let why = "this program lacks the flags that are newer than Fizz 0.6; set them in the configuration file\n";
            return Err(Error::raw(ErrorKind::UnknownArgument, why));
        }
        Ok(released)
    }
}

impl FromArgMatches for DaemonArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        Self::from_parsed(inner::DaemonArgs::from_arg_matches(matches)?)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        let mut parsed = self.clone().into_inner();
        parsed.update_from_arg_matches(matches)?;
        *self = Self::from_parsed(parsed)?;
        Ok(())
    }
}

impl Args for DaemonArgs {
    fn group_id() -> Option<Id> {
        inner::DaemonArgs::group_id()
    }

    fn augment_args(command: Command) -> Command {
        inner::DaemonArgs::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        inner::DaemonArgs::augment_args_for_update(command)
    }
}
