//! The logs of containers.

use fizz_model::WallTime;
use fizz_wire as wire;

use crate::{
    api::{Client, Lines, Route},
    error::Error,
};

/// Which lines [`Client::logs`] returns. Begin with the default, and set a project or a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogOptions {
    /// Only the containers of this project.
    pub project: Option<String>,
    /// Only the containers of these services. If empty, those of all services.
    pub services: Vec<String>,
    /// Only this container.
    pub container: Option<String>,
    /// Continue with new lines, including those of containers that start later.
    pub follow: bool,
    /// Only this number of the last lines of each container.
    pub tail: Option<u64>,
    /// Only the lines that match this regular expression. It applies after `tail`.
    pub grep: Option<String>,
    /// Only the lines since this time.
    pub since: Option<WallTime>,
    /// Only the lines until this time.
    pub until: Option<WallTime>,
    /// Include the containers that were removed.
    pub with_removed: bool,
}

impl LogOptions {
    fn route(&self) -> Route {
        let services = (!self.services.is_empty()).then(|| self.services.join(","));
        Route::new(&["logs"])
            .with_optional("project", self.project.as_ref())
            .with_optional("service", services)
            .with_optional("container", self.container.as_ref())
            .with_flag("follow", self.follow)
            .with_optional("tail", self.tail)
            .with_optional("grep", self.grep.as_ref())
            .with_optional("since_ms", self.since.map(|time| time.0))
            .with_optional("until_ms", self.until.map(|time| time.0))
            .with_flag("removed", self.with_removed)
    }
}

impl Client {
    /// Streams the log lines of containers.
    pub async fn logs(&self, options: &LogOptions) -> Result<Lines<wire::LogLine>, Error> {
        self.get_lines(&options.route()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_become_the_query() {
        let shop = LogOptions { project: Some("shop".into()), ..LogOptions::default() };
        assert_eq!(shop.route().as_str(), "/v1/logs?project=shop");
        let options = LogOptions {
            services: vec!["a".into(), "b".into()],
            follow: true,
            tail: Some(5),
            since: Some(WallTime(60)),
            until: Some(WallTime(100)),
            with_removed: true,
            ..shop
        };
        assert_eq!(
            options.route().as_str(),
            "/v1/logs?project=shop&service=a%2Cb&follow=true&tail=5&since_ms=60&until_ms=100&removed=true"
        );
    }
}
