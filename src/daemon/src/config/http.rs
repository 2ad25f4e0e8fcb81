//! The settings of the HTTP proxy.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use ipnet::IpNet;

use super::{error::ConfigError, file::HttpFile};
use crate::args::DaemonArgs;

/// The HTTP proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpSettings {
    /// Whether this node serves HTTP routes.
    pub enabled: bool,
    /// The address for HTTP.
    pub listen: SocketAddr,
    /// The address for HTTPS.
    pub listen_tls: SocketAddr,
    /// The port at which clients reach `listen_tls`, which redirects name.
    pub redirect_port: u16,
    /// The proxies in front of this one, whose `X-Forwarded-*` headers are believed.
    pub trusted_proxies: Vec<IpNet>,
    /// Whether connections from those proxies begin with a header of the PROXY protocol.
    pub proxy_protocol: bool,
    /// The path at which the proxy answers the health checks of a load balancer.
    pub health_path: Option<String>,
}

impl HttpSettings {
    pub(super) fn new(file: HttpFile, args: &DaemonArgs) -> Result<Self, ConfigError> {
        let any = |port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        let trusted_proxies = args.http_trusted_proxies.clone().or(file.trusted_proxies);
        let settings = Self {
            enabled: args.http_enabled.or(file.enabled).unwrap_or(true),
            listen: args.http_listen.or(file.listen).unwrap_or(any(80)),
            listen_tls: args.http_listen_tls.or(file.listen_tls).unwrap_or(any(443)),
            redirect_port: args.http_redirect_port.or(file.redirect_port).unwrap_or(443),
            trusted_proxies: parse_ranges(&trusted_proxies.unwrap_or_default())?,
            proxy_protocol: args.http_proxy_protocol.or(file.proxy_protocol).unwrap_or(false),
            health_path: args
                .http_health_path
                .clone()
                .or(file.health_path)
                .filter(|path| !path.is_empty()),
        };
        if settings.proxy_protocol && settings.trusted_proxies.is_empty() {
            let message = "`http.proxy_protocol` applies only to trusted proxies; list the addresses of the load balancer in \
                           `http.trusted_proxies`";
            return Err(ConfigError::Invalid(message.to_owned()));
        }
        if let Some(path) = settings.health_path.as_ref().filter(|path| !is_plain_path(path)) {
            let message = format!(
                "`http.health_path`: `{path}` is not a plain path; use one like `/fizz-health`"
            );
            return Err(ConfigError::Invalid(message));
        }
        let port = settings.listen.port();
        let tls_port = settings.listen_tls.port();
        if [port, tls_port, settings.redirect_port].contains(&0) || port == tls_port {
            let message = "`http.listen` and `http.listen_tls` must use different ports, and no `http` port may be 0";
            return Err(ConfigError::Invalid(message.to_owned()));
        }
        Ok(settings)
    }
}

fn is_plain_path(path: &str) -> bool {
    path.starts_with('/')
        && !path.contains("//")
        && path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_".contains(&byte))
}

/// Parses addresses and ranges with commas between them.
fn parse_ranges(list: &str) -> Result<Vec<IpNet>, ConfigError> {
    list.split(',').map(str::trim).filter(|text| !text.is_empty()).map(parse_range).collect()
}

fn parse_range(text: &str) -> Result<IpNet, ConfigError> {
    let range = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    range.map_err(|_| {
            ConfigError::Invalid(format!(
                "`http.trusted_proxies`: `{text}` is not an address or range; use a list like `10.0.0.0/8, 192.0.2.7`"
            ))
        })
}
