//! `fizz port`: the address at which a container's port is published.

use clap::Args;

use super::ports::bracketed_address;
use crate::{containers::running_container, error::CliError, invocation::Invocation};

/// `fizz port`.
#[derive(Args, Debug)]
pub(crate) struct PortArgs {
    /// The service
    pub(crate) service: String,
    /// The container's port
    pub(crate) private_port: u16,
    /// tcp or udp
    #[arg(long, default_value = "tcp")]
    pub(crate) protocol: String,
    /// Index of the container if service has multiple replicas
    #[arg(long)]
    pub(crate) index: Option<u32>,
}

/// `fizz port`.
pub(crate) async fn port(invocation: &Invocation, args: PortArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let container =
        running_container(&invocation.client, &project, &args.service, args.index).await?;
    let published = container.ports.iter().find(|port| {
        port.target == args.private_port
            && port.protocol.as_str() == args.protocol
            && port.published != 0
    });
    match published {
        Some(port) => invocation.output.line(&format!(
            "{}:{}",
            bracketed_address(&port.host_ip),
            port.published
        )),
        None => Err(CliError::Failed(format!(
            "no port {}/{} for container {}",
            args.private_port, args.protocol, container.name
        ))),
    }
}
