//! A value for each route.

use axum::http::Method;

/// Values by the path and the method of their routes.
#[derive(Debug)]
pub(crate) struct RouteMap<T>(Vec<(String, Method, T)>);

impl<T> Default for RouteMap<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Copy> RouteMap<T> {
    /// Adds the value of a route.
    pub(crate) fn add(&mut self, path: &str, method: Method, value: T) {
        self.0.push((path.to_owned(), method, value));
    }

    /// The value of a route. A route for GET also answers HEAD.
    pub(crate) fn get(&self, path: &str, method: &Method) -> Option<T> {
        let method = if method == Method::HEAD { &Method::GET } else { method };
        let found =
            self.0.iter().find(|(route, route_method, _)| *route == path && route_method == method);
        found.map(|(_, _, value)| *value)
    }
}
