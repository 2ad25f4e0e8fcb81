//! Which daemon a command connects to: its options decide, then the environment, then the current context.

use super::file::DEFAULT_CONTEXT;

/// The environment variable for `--host`.
pub const HOST_VARIABLE: &str = "FIZZ_HOST";

/// The environment variable for `--context`.
pub const CONTEXT_VARIABLE: &str = "FIZZ_CONTEXT";

/// The environment variable for the file with the access token, which applies if the context names none.
pub const TOKEN_FILE_VARIABLE: &str = "FIZZ_TOKEN_FILE";

/// `--host` and `--context`, or their environment variables.
#[derive(Clone, Debug, Default)]
pub struct DaemonOptions {
    /// The daemon's socket, or the nodes that serve its API by TLS.
    pub host: Option<String>,
    /// The name of a context.
    pub context: Option<String>,
}

/// The selected daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DaemonChoice {
    /// The daemon with this socket, or on these nodes, as `--host` names them.
    Host(String),
    /// The daemon of the context with this name.
    Context(String),
    /// The daemon of the current context, as neither options nor environment name one.
    Current,
}

impl DaemonChoice {
    /// The name of the context in use. A daemon that `--host` names is shown as the default context.
    pub fn context_name<'a>(&'a self, current: &'a str) -> &'a str {
        match self {
            Self::Host(_) => DEFAULT_CONTEXT,
            Self::Context(name) => name,
            Self::Current => current,
        }
    }
}

/// The nodes in a value of `--host` such as `https://node1,node2:443`. `None` if it is no such URL.
pub fn tls_nodes(host: &str) -> Option<Vec<String>> {
    let nodes = host.strip_prefix("https://")?.trim_end_matches('/');
    Some(nodes.split(',').map(str::to_owned).collect())
}

/// Selects the daemon. Options take precedence over the environment, and the environment over the current context. It
/// is an error if the options name both a host and a context, or if the environment does.
pub fn choose_daemon(
    options: DaemonOptions,
    environment: DaemonOptions,
) -> Result<DaemonChoice, String> {
    let conflict = |host: &str, context: &str, remedy: &str| {
        format!("{host} and {context} both select a daemon; {remedy}")
    };
    match (options, environment) {
        (DaemonOptions { host: Some(host), context: Some(context) }, _) => Err(conflict(
            &format!("`--host {host}`"),
            &format!("`--context {context}`"),
            "use only one",
        )),
        (DaemonOptions { host: Some(host), .. }, _) => Ok(DaemonChoice::Host(host)),
        (DaemonOptions { context: Some(context), .. }, _) => Ok(DaemonChoice::Context(context)),
        (_, DaemonOptions { host: Some(host), context: Some(context) }) => Err(conflict(
            &format!("{HOST_VARIABLE}={host}"),
            &format!("{CONTEXT_VARIABLE}={context}"),
            "unset one, or pass `--host` or `--context`",
        )),
        (_, DaemonOptions { host: Some(host), .. }) => Ok(DaemonChoice::Host(host)),
        (_, DaemonOptions { context: Some(context), .. }) => Ok(DaemonChoice::Context(context)),
        _ => Ok(DaemonChoice::Current),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(host: &str, context: &str) -> DaemonOptions {
        let non_empty = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        DaemonOptions { host: non_empty(host), context: non_empty(context) }
    }

    #[test]
    fn options_precede_the_environment_and_that_precedes_the_current_context() {
        let host = |text: &str| DaemonChoice::Host(text.into());
        let context = |text: &str| DaemonChoice::Context(text.into());
        for (options, environment, expected) in [
            (options("", ""), options("", ""), DaemonChoice::Current),
            (options("", ""), options("", "b"), context("b")),
            (options("", ""), options("/b", ""), host("/b")),
            (options("", "a"), options("/b", ""), context("a")),
            (options("/a", ""), options("", "b"), host("/a")),
            (options("/a", ""), options("/b", "b"), host("/a")),
        ] {
            assert_eq!(choose_daemon(options, environment), Ok(expected));
        }
        assert_eq!(DaemonChoice::Current.context_name("prod"), "prod");
        assert_eq!(host("/a").context_name("prod"), DEFAULT_CONTEXT);
    }

    #[test]
    fn only_an_https_host_names_nodes() {
        assert_eq!(tls_nodes("unix:///run/x"), None);
        let nodes = ["a".to_owned(), "b:1".to_owned()];
        assert_eq!(tls_nodes("https://a,b:1/").as_deref(), Some(&nodes[..]));
    }

    #[test]
    fn a_host_and_a_context_conflict_and_the_error_names_both() {
        let error = choose_daemon(options("/a", "a"), DaemonOptions::default()).unwrap_err();
        assert!(error.contains("`--host /a` and `--context a`"), "{error}");
        let error = choose_daemon(DaemonOptions::default(), options("/b", "b")).unwrap_err();
        assert!(error.contains("FIZZ_HOST=/b and FIZZ_CONTEXT=b"), "{error}");
    }
}
