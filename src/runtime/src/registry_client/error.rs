//! The error of a request to a registry.

use std::time::Duration;

use fizz_model::registry::Reference;

use crate::RuntimeError;

/// The error of a request to a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RegistryError {
    /// The registry refused the credentials, or asks for some.
    Unauthorized(String),
    /// The requested object does not exist in the registry.
    NotFound,
    /// An error that may not occur again, so that a retry is useful.
    Temporary {
        why: String,
        /// How long the registry asks to wait.
        retry_after: Option<Duration>,
    },
    /// Any other error.
    Failed(String),
}

impl RegistryError {
    /// Converts the error into the one that the caller sees.
    pub(crate) fn into_runtime_error(self, reference: &Reference, image: &str) -> RuntimeError {
        match self {
            Self::Unauthorized(why) => RuntimeError::Unauthorized {
                registry: reference.registry.clone(),
                image: image.to_owned(),
                why,
            },
            Self::NotFound => RuntimeError::NotFound { kind: "image", name: image.to_owned() },
            Self::Temporary { why, .. } | Self::Failed(why) => {
                RuntimeError::Failed { operation: format!("pull image {image}"), why }
            }
        }
    }

    /// The message of the error.
    pub(super) fn message(self) -> String {
        match self {
            Self::NotFound => "it no longer exists".to_owned(),
            Self::Unauthorized(why) | Self::Temporary { why, .. } | Self::Failed(why) => why,
        }
    }
}
