//! HTTP routes and their requests: `http ls`, `http log`.
//!
//! An [`HttpRoute`] comes from a service's `x-fizz` settings in the Compose file, or from labels for other proxies.

use clap::{Args, Subcommand};
use fizz_client::HttpLogOptions;
use fizz_model::HostName;
use fizz_wire::{HttpListenerState, HttpProxy, HttpRequest, HttpRoute, PathMatch, RouteTls};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing, format::rfc3339_ms, table::columns},
};

/// `fizz http`.
#[derive(Debug, Subcommand)]
pub(crate) enum HttpCommand {
    /// List the HTTP routes of all projects
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Show the requests handled by the proxies on all nodes
    #[command(visible_alias = "logs")]
    Log(LogArgs),
}

/// `fizz http log`.
#[derive(Args, Debug)]
pub(crate) struct LogArgs {
    /// Only show requests for this host
    #[arg(value_name = "HOST")]
    host: Option<HostName>,
    /// Follow new requests
    #[arg(short, long)]
    follow: bool,
    /// Number of recent requests to show
    #[arg(short = 'n', long, value_name = "COUNT", default_value = "100")]
    tail: usize,
    #[command(flatten)]
    listing: Listing,
}

/// `fizz http`.
pub(crate) async fn http(invocation: &Invocation, command: HttpCommand) -> Result<(), CliError> {
    match command {
        HttpCommand::Ls(listing) => ls(invocation, listing).await,
        HttpCommand::Log(args) => log(invocation, args).await,
    }
}

async fn ls(invocation: &Invocation, listing: Listing) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let routes = client.http_routes().await?;
    let (proxies, warnings) = client.http_proxies().await?;
    output.listing(listing.format, &routes, || routes_table(&routes, &proxies))?;
    for warning in warnings.into_iter().chain(problems(&routes, &proxies)) {
        output.warn(&warning);
    }
    Ok(())
}

fn routes_table(routes: &[HttpRoute], proxies: &[HttpProxy]) -> String {
    let rows = routes.iter().map(|route| {
        let traffic = proxies.iter().flat_map(|proxy| &proxy.routes);
        let traffic = traffic
            .filter(|traffic| (&traffic.route, &traffic.service) == (&route.name, &route.service));
        let (requests, errors) = traffic.fold((0, 0), |(requests, errors), traffic| {
            (
                requests + traffic.responses.iter().sum::<u64>(),
                errors + traffic.responses.get(4).unwrap_or(&0),
            )
        });
        [
            url(route),
            match route.denied {
                Some(_) => format!("{} (denied)", route.service),
                None => format!("{}:{}", route.service, route.port),
            },
            route.replicas.to_string(),
            route.certificate.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string),
            requests.to_string(),
            errors.to_string(),
            route.from.clone().unwrap_or_else(|| "x-fizz".to_owned()),
        ]
    });
    columns(["ROUTE", "SERVICE", "REPLICAS", "CERTIFICATE", "REQUESTS", "5XX", "FROM"], rows)
}

/// A route as a URL. `*` ends a `path_prefix`, and `$` a `path_exact`.
pub(crate) fn url(route: &HttpRoute) -> String {
    let scheme = match route.tls {
        RouteTls::Redirect | RouteTls::Other(_) => "https",
        RouteTls::Optional => "http(s)",
        RouteTls::Off => "http",
    };
    let end = match route.path_match {
        PathMatch::Segments | PathMatch::Other(_) => "",
        PathMatch::Prefix => "*",
        PathMatch::Exact => "$",
    };
    format!("{scheme}://{}{end}", route.name)
}

/// The reasons why routes get no requests.
fn problems(routes: &[HttpRoute], proxies: &[HttpProxy]) -> Vec<String> {
    let shadowed = routes.iter().filter_map(|route| {
        let winner = route.shadowed_by.as_ref()?;
        Some(format!(
            "{} of {} receives no requests: {winner} has the same route",
            url(route),
            route.service
        ))
    });
    let mut problems: Vec<String> = shadowed.collect();
    for HttpProxy { node_name, listeners, error, unreachable_services, .. } in proxies {
        problems.extend(unreachable_services.iter().map(|service| {
            format!(
                "{node_name} responds with 503 for {service}, which runs only on other nodes and outside the mesh; run \
                 `fizz doctor` for a fix"
            )
        }));
        let unbound =
            listeners.iter().filter(|listener| listener.state != HttpListenerState::Listening);
        problems.extend(unbound.map(|listener| {
            format!("the proxy of {node_name} does not listen on {}", listener.summary())
        }));
        problems.extend(
            error.iter().map(|error| format!("the proxy of {node_name} is not working: {error}")),
        );
    }
    if !routes.is_empty() && proxies.iter().all(|proxy| !proxy.enabled) {
        problems.push("no node serves these routes: `http.enabled` is off on all nodes".to_owned());
    }
    problems
}

async fn log(invocation: &Invocation, args: LogArgs) -> Result<(), CliError> {
    if let Some(host) = &args.host {
        let routes = invocation.client.http_routes().await?;
        if !routes.iter().any(|route| may_serve(route, host)) {
            invocation
                .output
                .warn(&format!("no route matches {host}; list routes with `fizz http ls`"));
        }
    }
    let host = args.host.as_ref().map(HostName::as_str);
    let options = HttpLogOptions { host, follow: args.follow, tail: args.tail };
    let mut entries = invocation.client.http_log(options).await?;
    while let Some(entry) = entries.next().await? {
        if let Some(warning) = &entry.warning {
            invocation.output.warn(warning);
        }
        let Some(request) = &entry.request else { continue };
        invocation.output.line(&match args.listing.format {
            ListFormat::Json => serde_json::to_string(&entry)
                .map_err(|error| CliError::Failed(error.to_string()))?,
            ListFormat::Table => log_line(&entry.node, request),
        })?;
    }
    Ok(())
}

/// Whether a route may get requests for a host. Either of them may be a wildcard.
fn may_serve(route: &HttpRoute, host: &HostName) -> bool {
    route.host.as_ref().is_none_or(|own| {
        host.covers(own) || own.parse().is_ok_and(|own: HostName| own.covers(host.as_str()))
    })
}

/// A request in one line. Host and path are untrusted, so control characters are replaced.
fn log_line(node: &str, request: &HttpRequest) -> String {
    let HttpRequest { client, method, scheme, host, path, status, .. } = request;
    let time = rfc3339_ms(request.at_ms);
    let millis = request.duration_us as f64 / 1e3;
    let mut line =
        format!("{time} {node} {client} {method} {scheme}://{host}{path} {status} {millis:.1}ms");
    for part in [&request.service, &request.backend, &request.error].into_iter().flatten() {
        line = format!("{line} {part}");
    }
    line.replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use fizz_wire::{HttpScheme, HttpTraffic};

    use super::*;

    #[test]
    fn the_table_adds_up_the_requests_of_all_nodes() {
        let name = "shop.example.com/api".to_owned();
        let service = "shop/api".to_owned();
        let traffic = HttpTraffic {
            route: name.clone(),
            service: service.clone(),
            responses: vec![0, 7, 0, 1, 2],
            ..<_>::default()
        };
        let proxy = HttpProxy { routes: vec![traffic], ..HttpProxy::default() };
        let tls = RouteTls::Off;
        let path_match = PathMatch::Prefix;
        let route = HttpRoute {
            name,
            service,
            port: 80,
            replicas: 3,
            tls,
            path_match,
            ..HttpRoute::default()
        };
        let table = routes_table(&[route], &[proxy.clone(), proxy]);
        let row: Vec<&str> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(
            row,
            ["http://shop.example.com/api*", "shop/api:80", "3", "-", "20", "4", "x-fizz"]
        );
    }

    #[test]
    fn a_request_cannot_control_the_terminal() {
        let request = HttpRequest {
            scheme: HttpScheme::Http,
            path: "/\u{9b}2J\n".to_owned(),
            ..<_>::default()
        };
        assert!(log_line("a", &request).contains("http:///?2J? 0 0.0ms"));
    }
}
