//! The zones of the Hetzner Cloud API, where each change is an action that finishes later.

use std::{collections::BTreeSet, time::Duration};

use hyper::Method;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::{
    sync::OnceCell,
    time::{sleep, timeout},
};

use crate::{
    DnsError, DnsErrorKind, RecordKind,
    http::{Api, PAGES_MAX, Provider},
    record::{Edit, Listing, too_large},
    txt::{self, Radix},
};

const PROVIDER: Provider = Provider {
    name: "Hetzner",
    url: "https://api.hetzner.cloud/v1",
    if_denied: "use a Read & Write API token of the zone's project in Hetzner Console",
    if_no_zone: "check the zone's name, and that it is a primary zone in the token's project",
};

const ACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval doubles up to the maximum, which leaves half of a project's 3,600 requests per hour to others.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(250);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Hetzner {
    api: Api,
    /// The API takes the name wherever it takes the zone's ID.
    zone: String,
    default_ttl_secs: OnceCell<u32>,
}

#[derive(Deserialize)]
struct Page {
    rrsets: Vec<RrSet>,
    meta: Meta,
}

#[derive(Deserialize)]
struct Meta {
    pagination: Pagination,
}

#[derive(Deserialize)]
struct Pagination {
    next_page: Option<usize>,
    total_entries: Option<usize>,
}

#[derive(Deserialize)]
struct RrSet {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    ttl: Option<u32>,
    records: Vec<Record>,
}

#[derive(Deserialize)]
struct Record {
    value: String,
}

#[derive(Deserialize)]
struct ActionResponse {
    action: Action,
}

#[derive(Deserialize)]
struct Action {
    id: u64,
    status: String,
    error: Option<ApiError>,
}

#[derive(Default, Deserialize)]
struct ErrorResponse {
    error: ApiError,
}

#[derive(Default, Deserialize)]
struct ApiError {
    code: String,
    message: String,
}

impl Hetzner {
    pub(crate) fn new(zone: &str, server: Option<&str>, token: &str) -> Result<Self, DnsError> {
        let api = Api::new(&PROVIDER, server, Some(token))?;
        Ok(Self { api, zone: zone.to_owned(), default_ttl_secs: OnceCell::new() })
    }

    pub(crate) async fn list(&self) -> Result<Listing, DnsError> {
        let default_ttl_secs = *self.default_ttl_secs.get_or_try_init(|| self.look_up()).await?;
        let mut listing = Listing::default();
        let mut seen = BTreeSet::new();
        let mut first_count = None;
        for page in 1..=PAGES_MAX {
            let path = format!("/zones/{}/rrsets?sort=id&per_page=100&page={page}", self.zone);
            let Page { rrsets, meta } = self.call(Method::GET, &path, None).await?;
            for set in rrsets {
                if let Some(kind) = RecordKind::parse(&set.kind) {
                    let values = set.records.into_iter().map(|it| self.value(kind, it.value));
                    let ttl_secs = set.ttl.unwrap_or(default_ttl_secs);
                    listing.add(&self.full_name(&set.name), kind, ttl_secs, values.collect())?;
                }
                seen.insert((set.name, set.kind));
            }
            let count = meta.pagination.total_entries;
            let is_last = meta.pagination.next_page.is_none();
            if *first_count.get_or_insert(count) != count || is_last && Some(seen.len()) < count {
                return Err(self.api.shifted_pages());
            }
            if is_last {
                return Ok(listing);
            }
        }
        Err(too_large())
    }

    pub(crate) async fn apply(&self, edits: &[Edit<'_>]) -> Result<(), DnsError> {
        let listing = self.list().await?;
        edits.iter().try_for_each(|edit| edit.check(&listing))?;
        for edit in edits {
            self.write(edit).await?;
        }
        Ok(())
    }

    async fn write(&self, edit: &Edit<'_>) -> Result<(), DnsError> {
        let name = edit.name.strip_suffix(&format!(".{}", self.zone)).unwrap_or("@");
        let sets = format!("/zones/{}/rrsets", self.zone);
        let path = format!("{sets}/{name}/{}", edit.kind);
        let Some(new) = edit.new else { return self.act(Method::DELETE, &path, None).await };
        let records: Value =
            new.values.iter().map(|it| json!({"value": txt::present(edit.kind, it)})).collect();
        let Some(old) = edit.old else {
            let kind = edit.kind.as_str();
            let body = json!({"name": name, "type": kind, "ttl": new.ttl_secs, "records": records});
            return self.act(Method::POST, &sets, Some(body)).await;
        };
        if old.values != new.values {
            let body = json!({"records": records});
            self.act(Method::POST, &format!("{path}/actions/set_records"), Some(body)).await?;
        }
        if old.ttl_secs != new.ttl_secs {
            let body = json!({"ttl": new.ttl_secs});
            self.act(Method::POST, &format!("{path}/actions/change_ttl"), Some(body)).await?;
        }
        Ok(())
    }

    /// The TTL of the sets that have none of their own.
    async fn look_up(&self) -> Result<u32, DnsError> {
        let body: Value = self.call(Method::GET, &format!("/zones/{}", self.zone), None).await?;
        u32::deserialize(&body["zone"]["ttl"]).map_err(|_| self.api.unexpected())
    }

    /// Starts an action, and waits until it has finished.
    async fn act(&self, method: Method, path: &str, body: Option<Value>) -> Result<(), DnsError> {
        let ActionResponse { action } = self.call(method, path, body).await?;
        timeout(ACTION_TIMEOUT, self.wait(action)).await.unwrap_or_else(|_| {
            let words = format!("did not finish a change within {} s", ACTION_TIMEOUT.as_secs());
            Err(self.api.error(DnsErrorKind::Unavailable, &words))
        })
    }

    async fn wait(&self, mut action: Action) -> Result<(), DnsError> {
        let path = format!("/zones/actions/{}", action.id);
        let mut interval = POLL_INTERVAL_MIN;
        while action.status == "running" {
            sleep(interval).await;
            interval = POLL_INTERVAL_MAX.min(interval * 2);
            match self.call(Method::GET, &path, None).await {
                Ok(ActionResponse { action: current }) => action = current,
                Err(error) if matches!(error.kind, DnsErrorKind::RateLimited(_)) => {}
                Err(error) => return Err(error),
            }
        }
        if action.status == "success" {
            return Ok(());
        }
        let words =
            format!("failed to apply a change: {}", action.error.unwrap_or_default().message);
        Err(self.api.error(DnsErrorKind::Other, &words))
    }

    /// A rate limit has no delay here. `RateLimit-Reset` tells when the whole hourly quota is back, but the next request
    /// is allowed after a second.
    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, DnsError> {
        let is_read = method == Method::GET;
        let response = self.api.send_json(method, path, body).await?;
        if response.status().is_success() {
            return self.api.parse(response.body());
        }
        let ErrorResponse { error } = self.api.parse(response.body()).unwrap_or_default();
        let kind = match error.code.as_str() {
            "not_found" if is_read => Some(DnsErrorKind::NoZone),
            "incorrect_zone_mode" => Some(DnsErrorKind::NoZone),
            "not_found" | "uniqueness_error" | "conflict" => Some(DnsErrorKind::Conflict),
            "locked" | "maintenance" => Some(DnsErrorKind::Unavailable),
            // Another token would not help, whatever the status says.
            "protected" | "resource_limit_exceeded" => Some(DnsErrorKind::Other),
            _ => None,
        };
        Err(self.api.failure(&response, kind, &error.message))
    }

    fn value(&self, kind: RecordKind, value: String) -> String {
        match kind {
            RecordKind::A | RecordKind::Aaaa => value,
            RecordKind::Cname | RecordKind::Ns => self.full_name(&value),
            RecordKind::Txt => txt::unquote(&value, Radix::Decimal),
        }
    }

    /// Names are relative to the zone, unless they end with a dot.
    fn full_name(&self, name: &str) -> String {
        match name {
            "@" => self.zone.clone(),
            _ if name.ends_with('.') => name.to_owned(),
            _ => format!("{name}.{}", self.zone),
        }
    }
}
