//! `fizz logs`: the output of containers.

use clap::Args;
use fizz_client::Route;
use fizz_model::WallTime;
use fizz_wire::{ContainerExit, LogLine, Service};

use super::{
    self as containers,
    follow::{LineStyle, LineWriter, print_lines},
};
use crate::{
    deployment::watch::interrupt_error,
    error::CliError,
    invocation::Invocation,
    output::format::{now, parse_time},
    projects::deployments,
    signals::ShutdownSignals,
};

/// `fizz logs`.
#[derive(Args, Debug)]
pub(crate) struct LogsArgs {
    /// Services to show logs for [default: all]
    pub(crate) services: Vec<String>,
    /// Follow log output
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Index of the container if service has multiple replicas
    #[arg(long)]
    pub(crate) index: Option<u32>,
    /// Show logs since a timestamp (2026-01-02T13:23:37Z) or a relative time (42m), also of removed containers
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Show logs before a timestamp (2026-01-02T13:23:37Z) or a relative time (42m)
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// Only show lines that match a regular expression
    #[arg(long, value_name = "PATTERN")]
    pub(crate) grep: Option<String>,
    /// Number of lines to show from the end of the logs of each container, or `all`
    #[arg(short = 'n', long, default_value = "all", value_name = "LINES")]
    pub(crate) tail: String,
    /// Show timestamps
    #[arg(short, long)]
    pub(crate) timestamps: bool,
    /// Produce monochrome output
    #[arg(long)]
    pub(crate) no_color: bool,
    /// Don't print prefix in logs
    #[arg(long)]
    pub(crate) no_log_prefix: bool,
}

/// `fizz logs`.
pub(crate) async fn logs(invocation: &Invocation, mut args: LogsArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    if args.index.is_some() && args.services.len() != 1 {
        return Err(CliError::Usage("--index needs exactly one service".into()));
    }
    if args.index.is_none() && !args.services.is_empty() {
        let deployment = invocation.client.deployment(&project).await?;
        let init_containers = deployment
            .map(|deployment| deployments::init_containers_of(&deployment, &args.services));
        args.services.extend(init_containers.unwrap_or_default());
    }
    let with_removed = args.index.is_none() && (args.since.is_some() || args.until.is_some());
    let containers =
        match containers::find_or_empty(invocation, &project, &args.services, true).await {
            Err(_) if with_removed && have_existed(invocation, &project, &args.services).await => {
                vec![]
            }
            result => result?,
        };
    // `--index` is the replica number, which the API calls `slot`.
    let container_id = args.index.map(|index| {
        let container =
            containers.iter().find(|container| container.slot == index && !container.one_off);
        container.map(|container| container.id.clone()).ok_or_else(|| {
            CliError::Failed(format!(
                "service \"{}\" has no container with index {index}",
                args.services[0]
            ))
        })
    });
    let route = logs_route(&args, &project, container_id.transpose()?.as_deref(), now())?;
    let mut lines = match invocation
        .client
        .get_lines::<LogLine>(&route.clone().with_flag("removed", with_removed))
        .await
    {
        // A daemon of an earlier release does not know the parameter.
        Err(CliError::Refused(problem)) if with_removed && problem.status == 400 => {
            invocation.client.get_lines(&route).await?
        }
        result => result?,
    };
    let style = LineStyle {
        prefix: !args.no_log_prefix,
        timestamps: args.timestamps,
        colour: invocation.output.colour && !args.no_color,
        project,
    };
    let names = containers
        .iter()
        .filter(|container| !container.one_off)
        .map(|container| container.name.as_str());
    let mut writer = LineWriter::new(style, names);
    let mut signals = ShutdownSignals::new()?;
    loop {
        tokio::select! {
            has_more = print_lines(&mut lines, &mut writer, &invocation.output) => {
                if !has_more? {
                    return Ok(());
                }
            }
            status = signals.next() => return Err(interrupt_error(status)),
        }
    }
}

/// Whether each of the services is deployed, or has containers in the history.
async fn have_existed(invocation: &Invocation, project: &str, services: &[String]) -> bool {
    for service in services {
        let route = Route::new(&["history", "exits"])
            .with_param("project", project)
            .with_param("service", service);
        let has_exits = invocation
            .client
            .get::<Vec<ContainerExit>>(&route)
            .await
            .is_ok_and(|exits| !exits.is_empty());
        let route = Route::new(&["deployments", project, "services", service]);
        if !has_exits && invocation.client.get::<Service>(&route).await.is_err() {
            return false;
        }
    }
    !services.is_empty()
}

/// The request for the logs that the options select.
fn logs_route(
    args: &LogsArgs,
    project: &str,
    container_id: Option<&str>,
    now: WallTime,
) -> Result<Route, CliError> {
    let tail = match args.tail.as_str() {
        "all" | "-1" => None,
        text => Some(text.parse::<u64>().map_err(|_| {
            CliError::Usage(format!("invalid line count `{text}`; use --tail 100 or --tail all"))
        })?),
    };
    let parse_option =
        |text: &Option<String>| text.as_deref().map(|text| parse_time(text, now)).transpose();
    let selects_services = container_id.is_none() && !args.services.is_empty();
    let services = selects_services.then(|| args.services.join(","));
    Ok(Route::new(&["logs"])
        .with_param("project", project)
        .with_optional("service", services)
        .with_optional("container", container_id)
        .with_flag("follow", args.follow)
        .with_optional("tail", tail)
        .with_optional("grep", args.grep.as_ref())
        .with_optional("since_ms", parse_option(&args.since)?.map(|since| since.0))
        .with_optional("until_ms", parse_option(&args.until)?.map(|until| until.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        args: LogsArgs,
    }

    fn route(line: &str) -> Result<String, CliError> {
        let args = CommandLine::parse_from(line.split_whitespace()).args;
        logs_route(&args, "shop", None, WallTime(120_000)).map(|route| route.as_str().to_owned())
    }

    #[test]
    fn options_become_the_query() {
        assert_eq!(route("logs").unwrap(), "/v1/logs?project=shop");
        assert_eq!(
            route("logs -f -n 5 --since 1m --until 100 web").unwrap(),
            "/v1/logs?project=shop&service=web&follow=true&tail=5&since_ms=60000&until_ms=100000"
        );
        assert_eq!(route("logs a b").unwrap(), "/v1/logs?project=shop&service=a%2Cb");
        assert!(route("logs --tail many").is_err());
        assert!(route("logs --since tomorrow").is_err());
    }
}
