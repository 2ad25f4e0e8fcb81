//! Finds the newest image of a series in its registry, whichever runtime this node has.

use std::{fmt::Display, time::Duration};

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

/// Real repositories have up to 200,000 tags, and Quay lists 100 on a page.
const PAGES_MAX: usize = 10_000;
const PAGE_BYTES_MAX: usize = 8 << 20;

/// The pause after status 429, if the registry names none.
const RATE_LIMIT_PAUSE: Duration = Duration::from_secs(3_600);

/// Why the newest image is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LookupError {
    /// The reason.
    pub reason: String,
    /// For how long the registry wants no request.
    pub pause: Option<Duration>,
    /// Whether asking again would give the same result.
    pub is_permanent: bool,
}

impl LookupError {
    /// An error that asking again would repeat.
    pub fn permanent(reason: impl Display) -> Self {
        Self { reason: reason.to_string(), pause: None, is_permanent: true }
    }
}

impl From<RegistryError> for LookupError {
    fn from(error: RegistryError) -> Self {
        let pause = if let RegistryError::Temporary { retry_after, .. } = error {
            retry_after
        } else {
            None
        };
        let is_permanent = error == RegistryError::NotFound;
        Self { reason: error.message(), pause, is_permanent }
    }
}

#[derive(Deserialize)]
struct TagList {
    tags: Option<Vec<String>>,
}

/// The tag and the digest of the newest image.
pub async fn newest_image(
    series: &ImageSeries,
    credentials: Option<Credentials>,
) -> Result<(String, String), LookupError> {
    let reference = Reference::parse(&series.name).map_err(LookupError::permanent)?;
    let client = RegistryClient::new(reference, credentials);
    let tag = match series.only_tag() {
        Some(tag) => tag.to_owned(),
        None => client.newest_tag(series).await?,
    };
    let digest = match client.head_digest(&tag).await? {
        Some(digest) => digest,
        None => client.request_manifest(&tag).await?.digest,
    };
    Ok((tag, digest))
}

impl RegistryClient {
    /// Sends a request once. Status 429 is an error.
    pub(super) async fn request(
        &self,
        method: Method,
        path: &str,
        accept: &str,
    ) -> Result<HttpResponse, LookupError> {
        let response = self.send(method, path, &[(ACCEPT, accept)]).await?;
        self.check_rate_limit(response)
    }

    fn check_rate_limit(&self, response: HttpResponse) -> Result<HttpResponse, LookupError> {
        if response.status != StatusCode::TOO_MANY_REQUESTS {
            return Ok(response);
        }
        Err(LookupError {
            reason: format!("{} limits the rate of requests", self.reference.registry),
            pause: Some(retry_after(&response.headers).unwrap_or(RATE_LIMIT_PAUSE)),
            is_permanent: false,
        })
    }

    /// The digest of a tag, if the registry reports it. Unlike GET, HEAD does not count against the limit of Docker Hub.
    pub(super) async fn head_digest(&self, tag: &str) -> Result<Option<String>, LookupError> {
        let path = format!("manifests/{tag}");
        let head = self.request(Method::HEAD, &path, &manifest_types()).await?;
        if !head.status.is_success() {
            return Ok(None);
        }
        let digest = head.headers.get(DIGEST_HEADER).and_then(|value| value.to_str().ok());
        Ok(digest.and_then(|text| text.parse::<Digest>().ok()).map(|digest| digest.to_string()))
    }

    /// Reads all tags, as some registries list them in the order of their pushes.
    async fn newest_tag(&self, series: &ImageSeries) -> Result<String, LookupError> {
        let mut newest: Option<String> = None;
        let mut query = "n=1000".to_owned();
        for number in 0..PAGES_MAX {
            let page = self.tag_page(&query, number > 0).await?;
            // Only the query of the link is used, so that the credentials go nowhere else.
            let link = page.headers.get(LINK).and_then(|value| value.to_str().ok());
            let next =
                link.and_then(|link| Some(link.split_once('>')?.0.split_once('?')?.1.to_owned()));
            let list: TagList = serde_json::from_slice(&page.read_body(PAGE_BYTES_MAX).await?)
                .map_err(|error| {
                    LookupError::permanent(format!(
                        "the registry's list of tags is invalid: {error}"
                    ))
                })?;
            let tags = list.tags.iter().flatten().chain(&newest).map(String::as_str);
            newest = series
                .newest(tags.filter(|tag| fizz_model::registry::is_tag(tag)))
                .map(str::to_owned);
            let Some(next) = next else {
                return newest.ok_or_else(|| {
                    LookupError::permanent(format!("the registry has no image {series}"))
                });
            };
            query = next;
        }
        Err(LookupError::permanent(format!(
            "the registry's list of tags has more than {PAGES_MAX} pages; use `track: digest`"
        )))
    }

    /// Requests a page of tags. A later page is requested again after a temporary error, so that the earlier ones are not lost.
    async fn tag_page(&self, query: &str, is_later: bool) -> Result<HttpResponse, LookupError> {
        let path = format!("tags/list?{query}");
        let mut retries = self.retries();
        loop {
            let sent = self.send(Method::GET, &path, &[(ACCEPT, "application/json")]).await;
            let page = match sent {
                Ok(response) => check_status(self.check_rate_limit(response)?).await,
                Err(error) => Err(error),
            };
            match page {
                Ok(page) => return Ok(page),
                Err(error) if is_later => retries.wait_after(error).await?,
                Err(error) => return Err(error.into()),
            }
        }
    }
}
