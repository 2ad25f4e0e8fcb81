//! Requests that change something, and that the daemon can also plan for a dry run.

use std::fmt;

use fizz_wire::ActionPlan;
use futures_util::future::BoxFuture;
use hyper::Method;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use crate::{
    api::{Client, JsonResponse, Route, json_bytes},
    error::Error,
};

/// A request that changes something. Await it to send it and to get the response, a `T`.
#[must_use = "a change is only sent when it is awaited"]
pub struct Change<'a, T> {
    client: &'a Client,
    route: Route,
    request: Request,
    decode: fn(&JsonResponse) -> Result<T, Error>,
}

enum Request {
    /// A POST request with its JSON body, or with the reason why that can't be encoded.
    Post(Result<Vec<u8>, Error>),
    Delete,
}

impl<'a, T: DeserializeOwned> Change<'a, T> {
    /// A POST request.
    pub(crate) fn post(client: &'a Client, route: Route, body: &impl Serialize) -> Self {
        let request = Request::Post(json_bytes(body));
        Self { client, route, request, decode: JsonResponse::decode }
    }

    /// A DELETE request.
    pub(crate) fn delete(client: &'a Client, route: Route) -> Self {
        Self { client, route, request: Request::Delete, decode: JsonResponse::decode }
    }
}

impl<'a> Change<'a, IgnoredAny> {
    /// The same request, for an operation whose response says nothing.
    pub(crate) fn ignoring_response(self) -> Change<'a, ()> {
        let Self { client, route, request, decode: _ } = self;
        let decode = |response: &JsonResponse| response.decode::<IgnoredAny>().map(drop);
        Change { client, route, request, decode }
    }
}

impl<T> Change<'_, T> {
    /// Sends the request, and says yes to what it does to data. See [`Client::with_consent`].
    pub async fn send_with_consent(self) -> Result<T, Error> {
        (self.decode)(&send(&self.client.with_consent(), self.route, self.request).await?)
    }

    /// Asks the daemon what the request would do. Nothing changes.
    #[doc(hidden)]
    pub async fn plan(self) -> Result<ActionPlan, Error> {
        send(self.client, self.route.of_plan(), self.request).await?.decode()
    }
}

impl<'a, T: 'a> IntoFuture for Change<'a, T> {
    type Output = Result<T, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { client, route, request, decode } = self;
        Box::pin(async move { decode(&send(client, route, request).await?) })
    }
}

// The body is left out, because it may hold a secret.
impl<T> fmt::Debug for Change<'_, T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Change").field("route", &self.route).finish_non_exhaustive()
    }
}

#[inline(never)]
fn send(
    client: &Client,
    route: Route,
    request: Request,
) -> BoxFuture<'_, Result<JsonResponse, Error>> {
    Box::pin(async move {
        match request {
            Request::Post(body) => JsonResponse::read(client.post_json(&route, body?).await?).await,
            Request::Delete => client.fetch(Method::DELETE, &route).await,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_read_only_client_sends_the_plan_of_a_change_but_not_the_change() {
        let client = Client::unavailable(&Error::Usage("sent".to_owned()), None).read_only();
        let route = || Route::new(&["volumes", "data"]);
        let post = || Change::post(&client, route(), &()).ignoring_response();
        let delete = || Change::delete(&client, route()).ignoring_response();

        let refusal = post().await.unwrap_err().to_string();
        assert!(refusal.ends_with("POST /v1/volumes/data"), "{refusal}");
        let refusal = delete().await.unwrap_err().to_string();
        assert!(refusal.ends_with("DELETE /v1/volumes/data"), "{refusal}");

        for change in [post(), delete()] {
            let error = change.plan().await.unwrap_err().to_string();
            assert!(error.contains("sent") && !error.contains("dry run"), "{error}");
        }
    }
}
