//! Removes from responses what the client's access token must not learn: values from a `read` token, and the names of
//! other projects from a token for some projects.
//!
//! Every response to a token passes through here, on the node that the client is connected to. So the rules also hold
//! for a new route, and for what other nodes have answered or stored, whichever version they run. Handlers only choose
//! which objects a response lists.

mod other_projects;
mod places;

use std::{io, sync::Arc};

use axum::{
    body::Body,
    extract::{MatchedPath, Request, State},
    http::{HeaderMap, HeaderValue, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use fizz_compose::hide::{HIDDEN, Hide, hide_url_passwords};
use fizz_model::{AccessRole, ProjectSelector};
use fizz_wire as wire;
use futures_util::StreamExt;
use serde_json::Value;

use super::guard::Authenticated;
use crate::{
    app::App,
    backend::DaemonHandle,
    extract::{JSON, NDJSON},
    problem::{ApiError, ApiResult},
};
use other_projects::OtherProjects;
use places::{Place, Rule};

/// Fields with what a project's users or containers have written. Other projects' names in them are not from Fizz.
const QUOTED_FIELDS: [&str; 12] = [
    "after",
    "before",
    "command",
    "definition",
    "file",
    "labels",
    "line",
    "logs",
    "other_files",
    "output",
    "processes",
    "value",
];

/// The middleware that filters the responses to access tokens.
pub(crate) async fn filter(State(app): State<App>, request: Request, next: Next) -> Response {
    let grant = request.extensions().get::<Authenticated>().map(|caller| &caller.grant);
    let grant = grant.filter(|grant| grant.role < AccessRole::Deploy || !grant.projects.is_all());
    let (Some(grant), Some(route)) = (grant.cloned(), request.extensions().get::<MatchedPath>())
    else {
        return next.run(request).await;
    };
    let route = route.clone();
    let method = request.method().clone();
    let response = next.run(request).await;
    let Some(format) = Format::of(response.headers()) else { return response };
    let places = if response.status().is_success() {
        places::of(route.as_str(), &method, response.status())
    } else {
        Some(&[][..])
    };
    let Some(places) = places else { return response };
    let hides_values = grant.role < AccessRole::Deploy;
    let filter = Filter { backend: app.backend, projects: grant.projects, hides_values, places };
    filter.response(format, response).await.unwrap_or_else(IntoResponse::into_response)
}

/// How a body contains JSON documents.
#[derive(Clone, Copy)]
enum Format {
    /// It is one document.
    Document,
    /// Each line with this prefix has one.
    Lines(&'static str),
}

impl Format {
    fn of(headers: &HeaderMap) -> Option<Self> {
        let content_type = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
        match content_type.split(';').next()? {
            JSON | "application/problem+json" => Some(Self::Document),
            NDJSON => Some(Self::Lines("")),
            "text/event-stream" => Some(Self::Lines("data: ")),
            _ => None,
        }
    }
}

/// The filter of one response.
struct Filter {
    backend: Arc<DaemonHandle>,
    projects: ProjectSelector,
    hides_values: bool,
    places: &'static [Place],
}

impl Filter {
    async fn response(self, format: Format, response: Response) -> ApiResult<Response> {
        let (mut head, body) = response.into_parts();
        head.headers.remove(header::CONTENT_LENGTH);
        self.warnings(&mut head.headers);
        let body = match format {
            Format::Lines(prefix) => self.lines(prefix, body),
            Format::Document => {
                let json = axum::body::to_bytes(body, usize::MAX).await;
                let json = json.map_err(|why| ApiError::Internal(why.to_string()))?;
                let json = self.document(&json);
                json.map_err(|why| ApiError::Internal(why.to_string()))?.into()
            }
        };
        Ok(Response::from_parts(head, body))
    }

    fn warnings(&self, headers: &mut HeaderMap) {
        let others = self.other_projects();
        for (_, value) in headers.iter_mut().filter(|(name, _)| *name == wire::header::WARNING) {
            let text = others.hide_in(&String::from_utf8_lossy(value.as_bytes()));
            *value = text.try_into().unwrap_or(HeaderValue::from_static(HIDDEN));
        }
    }

    fn lines(self, prefix: &'static str, body: Body) -> Body {
        let mut unfinished = Vec::new();
        Body::from_stream(body.into_data_stream().map(move |chunk| {
            unfinished.extend_from_slice(&chunk.map_err(io::Error::other)?);
            let end = unfinished.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
            let lines: Vec<u8> = unfinished.drain(..end).collect();
            let mut filtered = Vec::with_capacity(lines.len());
            for line in lines.split_inclusive(|byte| *byte == b'\n') {
                match line.strip_prefix(prefix.as_bytes()) {
                    Some(json) => {
                        filtered.extend([prefix.as_bytes(), &self.document(json)?, b"\n"].concat());
                    }
                    None => filtered.extend_from_slice(line),
                }
            }
            Ok::<_, io::Error>(Bytes::from(filtered))
        }))
    }

    fn document(&self, json: &[u8]) -> serde_json::Result<Vec<u8>> {
        // The response to `HEAD` has no body.
        if json.trim_ascii().is_empty() {
            return Ok(vec![]);
        }
        let mut document: Value = serde_json::from_slice(json)?;
        for place in self.places {
            place.visit(&mut document, &|value| self.apply(place.rule, value));
        }
        self.texts(&self.other_projects(), &mut document);
        serde_json::to_vec(&document)
    }

    fn apply(&self, rule: Rule, value: &mut Value) {
        match rule {
            Rule::Definition(path) if self.hides_values => Hide::Values.apply(path, value),
            Rule::Options if self.hides_values => {
                for (_, option) in value.as_object_mut().into_iter().flatten() {
                    *option = HIDDEN.into();
                }
            }
            Rule::Definition(_) | Rule::Options => {}
            Rule::Service => {
                if let Value::String(service) = value {
                    *service = self.other_projects().hide_in(service);
                }
            }
        }
    }

    /// Filters the sentences that Fizz has written, whichever field they are in.
    fn texts(&self, others: &OtherProjects<'_>, value: &mut Value) {
        match value {
            Value::Object(fields) => {
                for (key, field) in fields {
                    if !QUOTED_FIELDS.contains(&key.as_str()) {
                        self.texts(others, field);
                    }
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.texts(others, item);
                }
            }
            Value::String(text) => {
                if self.hides_values {
                    hide_url_passwords(text);
                }
                // A single word is a name, and the image `library/nginx` is not a service.
                if text.contains(' ') {
                    *text = others.hide_in(text);
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn other_projects(&self) -> OtherProjects<'_> {
        OtherProjects { view: self.backend.view(), visible: &self.projects }
    }
}
