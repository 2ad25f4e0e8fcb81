//! Finds the newest image of a series in its registry, whichever runtime this node has. It repeats no request.

use std::time::Duration;

use fizz_model::{
    registry::{Digest, Reference},
    spec::ImageSeries,
};
use hyper::{
    Method, StatusCode,
    header::{ACCEPT, LINK},
};
use serde::Deserialize;

use super::{
    DIGEST_HEADER, RegistryClient, RegistryError, check_status, http_client::HttpResponse,
    manifest_types, retry::retry_after,
};
use crate::Credentials;

const PAGES_MAX: usize = 100;
const PAGE_BYTES_MAX: usize = 8 << 20;

/// The pause after status 429, if the registry names none.
const RATE_LIMIT_PAUSE: Duration = Duration::from_secs(3_600);

/// Why the newest image is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct LookupError {
    /// The reason.
    pub reason: String,
    /// For how long the registry wants no request.
    pub pause: Option<Duration>,
}

impl From<RegistryError> for LookupError {
    fn from(error: RegistryError) -> Self {
        let pause = if let RegistryError::Temporary { retry_after, .. } = error {
            retry_after
        } else {
            None
        };
        Self { reason: error.message(), pause }
    }
}

#[derive(Deserialize)]
struct TagList {
    tags: Option<Vec<String>>,
}

/// The tag and the digest of the newest image.
#[doc(hidden)]
pub async fn newest_image(
    series: &ImageSeries,
    credentials: Option<Credentials>,
) -> Result<(String, String), LookupError> {
    let reference =
        Reference::parse(&series.name).map_err(|error| RegistryError::Failed(error.to_string()))?;
    let client = RegistryClient::new(reference, credentials);
    let tag = match series.only_tag() {
        Some(tag) => tag.to_owned(),
        None => client.newest_tag(series).await?,
    };
    // Unlike GET, HEAD does not count against the limit of Docker Hub.
    let head = client.request(Method::HEAD, &format!("manifests/{tag}"), &manifest_types()).await?;
    let digest = head
        .headers
        .get(DIGEST_HEADER)
        .and_then(|value| value.to_str().ok()?.parse::<Digest>().ok());
    if head.status.is_success()
        && let Some(digest) = digest
    {
        return Ok((tag, digest.to_string()));
    }
    Ok((tag.clone(), client.request_manifest(&tag).await?.digest))
}

impl RegistryClient {
    async fn request(
        &self,
        method: Method,
        path: &str,
        accept: &str,
    ) -> Result<HttpResponse, LookupError> {
        let response = self.send(method, path, &[(ACCEPT, accept)]).await?;
        if response.status != StatusCode::TOO_MANY_REQUESTS {
            return Ok(response);
        }
        let pause = Some(retry_after(&response.headers).unwrap_or(RATE_LIMIT_PAUSE));
        Err(LookupError {
            reason: format!("{} limits the rate of requests", self.reference.registry),
            pause,
        })
    }

    async fn newest_tag(&self, series: &ImageSeries) -> Result<String, LookupError> {
        let failed = |why: String| LookupError::from(RegistryError::Failed(why));
        let mut newest: Option<String> = None;
        let mut query = "n=1000".to_owned();
        for _ in 0..PAGES_MAX {
            let page = self
                .request(Method::GET, &format!("tags/list?{query}"), "application/json")
                .await?;
            let page = check_status(page).await?;
            // Only the query of the link is used, so that the credentials go nowhere else.
            let link = page.headers.get(LINK).and_then(|value| value.to_str().ok());
            let next =
                link.and_then(|link| Some(link.split_once('>')?.0.split_once('?')?.1.to_owned()));
            let list: TagList = serde_json::from_slice(&page.read_body(PAGE_BYTES_MAX).await?)
                .map_err(|error| {
                    failed(format!("the registry's list of tags is invalid: {error}"))
                })?;
            let tags = list.tags.iter().flatten().chain(&newest).map(String::as_str);
            newest = series
                .newest(tags.filter(|tag| fizz_model::registry::is_tag(tag)))
                .map(str::to_owned);
            match next {
                Some(next) => query = next,
                None => {
                    return newest
                        .ok_or_else(|| failed(format!("the registry has no image {series}")));
                }
            }
        }
        Err(failed(format!("the registry's list of tags has more than {PAGES_MAX} pages")))
    }
}
