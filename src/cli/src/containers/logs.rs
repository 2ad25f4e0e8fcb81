//! `fizz logs`: the output of containers.

use clap::Args;
use fizz_client::{LogOptions, Period};
use fizz_model::WallTime;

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
    let mut options = log_options(&args, &project, container_id.transpose()?, now())?;
    options.with_removed = with_removed;
    let mut lines = match invocation.client.logs(&options).await {
        // A daemon of an earlier release does not know the parameter.
        Err(CliError::Refused(problem)) if with_removed && problem.status == 400 => {
            options.with_removed = false;
            invocation.client.logs(&options).await?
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
        let exits = invocation.client.container_exits(project, service, Period::default()).await;
        let has_exits = exits.is_ok_and(|(exits, _)| !exits.is_empty());
        if !has_exits && invocation.client.service(project, service).await.is_err() {
            return false;
        }
    }
    !services.is_empty()
}

/// The logs that the arguments select.
fn log_options(
    args: &LogsArgs,
    project: &str,
    container_id: Option<String>,
    now: WallTime,
) -> Result<LogOptions, CliError> {
    let tail = match args.tail.as_str() {
        "all" | "-1" => None,
        text => Some(text.parse::<u64>().map_err(|_| {
            CliError::Usage(format!("invalid line count `{text}`; use --tail 100 or --tail all"))
        })?),
    };
    let parse_option =
        |text: &Option<String>| text.as_deref().map(|text| parse_time(text, now)).transpose();
    let mut options = LogOptions::default();
    options.project = Some(project.to_owned());
    if container_id.is_none() {
        options.services.clone_from(&args.services);
    }
    options.container = container_id;
    options.follow = args.follow;
    options.tail = tail;
    options.grep.clone_from(&args.grep);
    options.since = parse_option(&args.since)?;
    options.until = parse_option(&args.until)?;
    Ok(options)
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

    fn options(line: &str) -> Result<LogOptions, CliError> {
        let args = CommandLine::parse_from(line.split_whitespace()).args;
        log_options(&args, "shop", None, WallTime(120_000))
    }

    #[test]
    fn the_arguments_select_the_logs() {
        let mut expected = LogOptions::default();
        expected.project = Some("shop".into());
        assert_eq!(options("logs").unwrap(), expected);
        expected.services = vec!["a".into(), "b".into()];
        expected.follow = true;
        expected.tail = Some(5);
        expected.since = Some(WallTime(60_000));
        expected.until = Some(WallTime(100_000));
        assert_eq!(options("logs -f -n 5 --since 1m --until 100 a b").unwrap(), expected);
        assert!(options("logs --tail many").is_err());
        assert!(options("logs --since tomorrow").is_err());
    }
}
