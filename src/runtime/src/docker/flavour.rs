//! The kinds of engines, the sockets where each is looked for, and their oldest supported versions.
//!
//! Podman supports Docker's API and one of its own. Code that differs between the engines matches on [`Flavour`] where
//! the difference is. Workarounds for Podman are in [`super::podman`].

use std::{fmt, path::PathBuf};

use hyper::HeaderMap;
use serde::Deserialize;

use crate::RuntimeError;

/// The oldest supported Podman: the first with several networks for each container.
const PODMAN_OLDEST: u32 = 4;

/// A kind of engine that supports Docker's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavour {
    /// Docker, also under its name Moby.
    Docker,
    /// Podman, by its API service.
    Podman,
}

impl Flavour {
    /// The engine's name, as in `runtime.kind`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
        }
    }

    /// The path of the socket in the engine's package.
    #[must_use]
    pub fn socket(self) -> PathBuf {
        match self {
            Self::Docker => "/var/run/docker.sock",
            Self::Podman => "/run/podman/podman.sock",
        }
        .into()
    }
}

impl fmt::Display for Flavour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Docker => "Docker",
            Self::Podman => "Podman",
        })
    }
}

/// The criteria by which an engine is selected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EngineSelector {
    /// Docker or Podman; `None` selects either.
    pub(super) flavour: Option<Flavour>,
    /// The sockets to try, in this order.
    pub(super) sockets: Vec<PathBuf>,
}

impl EngineSelector {
    /// Selects an engine of this kind, or any, behind this socket or the default ones: Docker before Podman.
    pub(super) fn new(flavour: Option<Flavour>, socket: Option<PathBuf>) -> Self {
        let sockets = match (socket, flavour) {
            (Some(socket), _) => vec![socket],
            (None, Some(flavour)) => vec![flavour.socket()],
            (None, None) => vec![Flavour::Docker.socket(), Flavour::Podman.socket()],
        };
        Self { flavour, sockets }
    }

    /// The engine's name for errors, before it has answered.
    pub(super) fn name(&self) -> &'static str {
        self.flavour.map_or("the container runtime", Flavour::name)
    }

    /// An error if the engine that answered at `address` cannot be used.
    pub(super) fn check(&self, address: &str, engine: &EngineVersion) -> Result<(), RuntimeError> {
        let flavour = engine.flavour;
        let version = &engine.version;
        if let Some(required) = self.flavour.filter(|required| *required != flavour) {
            return Err(RuntimeError::Unsupported(format!(
                "found {flavour} {version} at {address}, but {required} is configured; set `runtime.kind: {}`, or point \
                 `runtime.socket` at {required}, and restart fizz",
                flavour.name(),
            )));
        }
        let major = version.split('.').next().and_then(|text| text.parse::<u32>().ok());
        if flavour == Flavour::Podman && major.is_some_and(|major| major < PODMAN_OLDEST) {
            return Err(RuntimeError::Unsupported(format!(
                "Podman {version} at {address} is too old: Fizz works with Podman {PODMAN_OLDEST}.0 or newer; upgrade it, or use Docker",
            )));
        }
        Ok(())
    }

    /// Why an engine was selected, for the log. `unavailable` has the errors of the sockets that were tried before.
    pub(super) fn reason(&self, unavailable: &[String]) -> String {
        match self.flavour {
            Some(flavour) => format!("`runtime.kind` is `{}`", flavour.name()),
            None if self.sockets.len() == 1 => "it responds at `runtime.socket`".to_owned(),
            None if unavailable.is_empty() => "it is first in the search order".to_owned(),
            None => format!("earlier candidates did not respond: {}", unavailable.join("; ")),
        }
    }
}

/// The kind and the versions that an engine reports.
pub(super) struct EngineVersion {
    pub(super) flavour: Flavour,
    pub(super) version: String,
    pub(super) api_version: String,
    /// The oldest API version that it supports. Podman reports none, and supports all that Fizz uses.
    pub(super) api_version_min: Option<String>,
}

impl EngineVersion {
    /// Reads the headers of a response; `None` if they are not Podman's.
    pub(super) fn from_headers(headers: &HeaderMap) -> Option<Self> {
        let text = |name: &str| headers.get(name)?.to_str().ok().map(str::to_owned);
        Some(Self {
            flavour: Flavour::Podman,
            version: text("Libpod-API-Version")?,
            api_version: text("API-Version")?,
            api_version_min: None,
        })
    }

    /// Reads the response to `GET /version`.
    pub(super) fn from_version_response(response: &[u8]) -> Result<Self, serde_json::Error> {
        let Version { version, api_version, api_version_min } = serde_json::from_slice(response)?;
        Ok(Self { flavour: Flavour::Docker, version, api_version, api_version_min })
    }
}

/// The fields of `GET /version` that every engine has.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    version: String,
    api_version: String,
    #[serde(default)]
    #[serde(rename = "MinAPIVersion")]
    api_version_min: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn podman(version: &'static str) -> EngineVersion {
        let mut headers = HeaderMap::new();
        assert!(EngineVersion::from_headers(&headers).is_none());
        headers.insert("api-version", "1.41".parse().unwrap());
        assert!(EngineVersion::from_headers(&headers).is_none(), "it may be Docker's");
        headers.insert("libpod-api-version", version.parse().unwrap());
        EngineVersion::from_headers(&headers).unwrap()
    }

    fn docker() -> EngineVersion {
        let response = br#"{"Version": "20.10.24", "ApiVersion": "1.41", "MinAPIVersion": "1.12"}"#;
        EngineVersion::from_version_response(response).unwrap()
    }

    #[test]
    fn docker_is_detected_before_podman_and_only_at_the_configured_socket() {
        let sockets = |flavour, socket: Option<&str>| {
            let selected = EngineSelector::new(flavour, socket.map(PathBuf::from)).sockets;
            selected.iter().map(|path| path.display().to_string()).collect::<Vec<_>>()
        };
        let docker = "/var/run/docker.sock";
        let podman = "/run/podman/podman.sock";
        assert_eq!(sockets(None, None), [docker, podman]);
        assert_eq!(sockets(Some(Flavour::Podman), None), [podman]);
        assert_eq!(sockets(Some(Flavour::Docker), None), [docker]);
        assert_eq!(sockets(None, Some("/a")), ["/a"]);
        assert_eq!(sockets(Some(Flavour::Podman), Some("/a")), ["/a"]);
    }

    #[test]
    fn too_old_and_unknown_engines_are_refused_with_a_hint() {
        let any = EngineSelector::new(None, None);
        assert_eq!(any.check("/a", &podman("4.0.0")), Ok(()));
        assert_eq!(any.check("/a", &podman("5.6.1-dev")), Ok(()));
        assert_eq!(any.check("/a", &docker()), Ok(()));
        let error = any.check("/a", &podman("3.4.4")).unwrap_err().to_string();
        assert!(
            error.starts_with("Podman 3.4.4 at /a is too old") && error.contains("4.0"),
            "{error}"
        );
        let docker = EngineSelector::new(Some(Flavour::Docker), None);
        let error = docker.check("/a", &podman("4.3.1")).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("set `runtime.kind: podman`"), "{error}");
    }
}
