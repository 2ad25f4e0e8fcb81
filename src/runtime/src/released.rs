//! Released methods that Fizz itself does not call.

use crate::{Docker, InspectedContainer, Runtime, RuntimeError, RuntimeId};

impl dyn Runtime {
    /// The same as [`Runtime::docker_api`].
    #[must_use]
    #[doc(hidden)]
    pub fn as_docker(&self) -> Option<&Docker> {
        self.docker_api()
    }
}

impl Docker {
    /// The same as [`Self::inspect_container`].
    #[doc(hidden)]
    pub async fn observe_with_hook(
        &self,
        id: &RuntimeId,
    ) -> Result<Option<InspectedContainer>, RuntimeError> {
        self.inspect_container(id).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NoRuntime;

    #[test]
    fn only_docker_offers_its_api_by_each_name() {
        // It does not connect before its first request.
        let docker: &dyn Runtime = &Docker::new("/nonexistent");
        assert!(docker.docker_api().is_some() && docker.as_docker().is_some());
        assert!(docker.as_any().is_some_and(<dyn std::any::Any>::is::<Docker>));
        let other: &dyn Runtime = &NoRuntime;
        assert!(other.docker_api().is_none() && other.as_docker().is_none());
    }
}
