//! The application's files, which the build script embeds.

use hyper::{
    StatusCode,
    header::{CACHE_CONTROL, CONTENT_ENCODING, HeaderValue},
};

use crate::response::{Refusal, Response, document};

/// The names and the contents. All files but the page are compressed, and have a hash in their names.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

const PAGE: &str = "index.html";

/// Whether this binary has the application. It does not if npm was missing when it was built.
#[must_use]
pub fn is_built() -> bool {
    find(PAGE).is_some()
}

fn find(name: &str) -> Option<&'static [u8]> {
    FILES.iter().find(|(file, _)| *file == name).map(|(_, bytes)| *bytes)
}

/// A file below `/assets`. Every other path is a view of the page.
pub(crate) fn get(path: &str) -> Result<Response, Refusal> {
    let page = find(PAGE).ok_or(Refusal::NotBuilt)?;
    let Some(name) = path.strip_prefix("/assets/") else {
        return Ok(document(StatusCode::OK, "text/html; charset=utf-8", page));
    };
    let content_type = match name.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        Some((_, "txt")) => "text/plain; charset=utf-8",
        Some(_) | None => return Err(Refusal::NoRoute),
    };
    let mut response = document(StatusCode::OK, content_type, find(name).ok_or(Refusal::NoRoute)?);
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("max-age=31536000, immutable"));
    Ok(response)
}
