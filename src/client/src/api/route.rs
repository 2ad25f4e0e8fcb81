//! The paths and queries of requests, percent-encoded (RFC 3986, 2.1).

use std::fmt;

use fizz_model::url::percent_encode;

/// The path and the query of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    text: String,
    has_query: bool,
}

impl Route {
    /// The path `/v1/` and these segments, which are percent-encoded.
    #[must_use]
    pub fn new(segments: &[&str]) -> Self {
        let mut text = "/v1".to_owned();
        for segment in segments {
            text.push('/');
            text.push_str(&percent_encode(segment));
        }
        Self { text, has_query: false }
    }

    /// The route at which the daemon plans a request to this one. A daemon without that plan does not have the route.
    #[doc(hidden)]
    #[must_use]
    pub fn of_plan(&self) -> Self {
        Self { text: self.text.replacen("/v1", "/v1/plans", 1), has_query: self.has_query }
    }

    /// Adds a query parameter.
    #[must_use]
    pub fn with_param(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.text.push(if self.has_query { '&' } else { '?' });
        self.has_query = true;
        self.text.push_str(&percent_encode(name));
        self.text.push('=');
        self.text.push_str(&percent_encode(value.to_string()));
        self
    }

    /// Adds a query parameter, if there is a value.
    #[must_use]
    pub fn with_optional(self, name: &str, value: Option<impl fmt::Display>) -> Self {
        match value {
            Some(value) => self.with_param(name, value),
            None => self,
        }
    }

    /// Adds the query parameter `name=true`, if `is_set`.
    #[must_use]
    pub fn with_flag(self, name: &str, is_set: bool) -> Self {
        self.with_optional(name, is_set.then_some("true"))
    }

    /// The path and the query as they stand in the request line.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_input_stays_in_its_segment() {
        let route = Route::new(&["containers", "a/../b?c"]).with_param("path", "/tmp/ö & co");
        assert_eq!(route.as_str(), "/v1/containers/a%2F..%2Fb%3Fc?path=%2Ftmp%2F%C3%B6%20%26%20co");
    }

    #[test]
    fn absent_parameters_are_not_in_the_query() {
        let none: Option<&str> = None;
        let route =
            Route::new(&["containers"]).with_optional("project", none).with_flag("all", false);
        assert_eq!(route.as_str(), "/v1/containers");
        assert_eq!(
            route.with_flag("all", true).with_param("tail", 5).as_str(),
            "/v1/containers?all=true&tail=5"
        );
    }
}
