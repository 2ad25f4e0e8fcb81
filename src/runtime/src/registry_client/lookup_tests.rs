//! Tests of lookups, against a registry with the shape of the public ones: indexes with attestations, and pages of tags.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use fizz_io::lock;
use fizz_model::spec::{ImageSeries, UpdateTrack};
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
    task::JoinSet,
};

use super::*;

const TAGS_PER_PAGE: usize = 100;

#[derive(Default)]
struct Content {
    /// By tag and by digest.
    manifests: BTreeMap<String, String>,
    /// In the order of their pushes, as GHCR lists them.
    tags: Vec<String>,
    /// The offset of a page that fails once.
    failing_page: Option<usize>,
    is_limited: bool,
    requests: Vec<String>,
}

impl Content {
    /// The status, the headers and the body of a response.
    fn respond(&mut self, path: &str) -> (u16, String, String) {
        if self.is_limited {
            return (429, String::new(), String::new());
        }
        if let Some(version) = path.strip_prefix("/v2/app/manifests/") {
            let Some(text) = self.manifests.get(version) else {
                return (404, String::new(), String::new());
            };
            return (200, format!("Docker-Content-Digest: {}\r\n", digest(text)), text.clone());
        }
        let start = path.split_once("next=").map_or(0, |(_, start)| start.parse().unwrap());
        if self.failing_page.take_if(|page| *page == start).is_some() {
            return (502, String::new(), String::new());
        }
        let end = self.tags.len().min(start + TAGS_PER_PAGE);
        let link = if end < self.tags.len() {
            format!("Link: </v2/app/tags/list?next={end}>; rel=\"next\"\r\n")
        } else {
            String::new()
        };
        (200, link, json!({"tags": &self.tags[start..end]}).to_string())
    }
}

struct TestRegistry {
    name: String,
    content: Arc<Mutex<Content>>,
    cache: DigestCache,
    _server: JoinSet<()>,
}

fn digest(text: &str) -> String {
    Digest::of(text.as_bytes()).to_string()
}

/// The manifest of a build.
fn manifest(build: &str) -> String {
    json!({"config": {"digest": digest(build)}, "layers": []}).to_string()
}

async fn serve(listener: TcpListener, content: Arc<Mutex<Content>>) {
    loop {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
        let words: Vec<&str> = head.split(' ').collect();
        lock(&content).requests.push(format!("{} {}", words[0], words[1]));
        let (status, headers, body) = lock(&content).respond(words[1]);
        let length = body.len();
        let body = if words[0] == "HEAD" { "" } else { body.as_str() };
        let response = format!(
            "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
        );
        stream.write_all(response.as_bytes()).await.unwrap();
    }
}

impl TestRegistry {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let name = format!("{}/app", listener.local_addr().unwrap());
        let content = Arc::default();
        let mut server = JoinSet::new();
        server.spawn(serve(listener, Arc::clone(&content)));
        Self { name, content, cache: DigestCache::default(), _server: server }
    }

    /// Pushes an index with a build and a new attestation for each architecture, and returns its digest.
    fn push(&self, tag: &str, builds: &[(&str, &str)]) -> String {
        let mut content = lock(&self.content);
        let mut manifests = vec![];
        for (architecture, build) in builds {
            let image = manifest(build);
            let attestation = digest(&format!("{image} {}", content.tags.len()));
            let platform = json!({"os": "linux", "architecture": architecture});
            let unknown = json!({"os": "unknown", "architecture": "unknown"});
            manifests.push(json!({"digest": digest(&image), "platform": platform}));
            manifests.push(json!({"digest": attestation, "platform": unknown}));
            content.manifests.insert(digest(&image), image);
        }
        let index = json!({"manifests": manifests}).to_string();
        content.tags.push(tag.to_owned());
        content.manifests.insert(tag.to_owned(), index.clone());
        content.manifests.insert(digest(&index), index.clone());
        digest(&index)
    }

    /// The repository of the image with this suffix, such as `:stable`.
    fn repository(&self, version: &str) -> Repository<'_> {
        Repository::of(&format!("{}{version}", self.name), None, &self.cache).unwrap()
    }

    async fn can_stand_in(&self, old: &str, new: &str, machines: &[&str]) -> bool {
        let platforms: BTreeSet<String> = machines.iter().map(|it| format!("linux/{it}")).collect();
        self.repository(":stable").can_stand_in(old, new, &platforms).await.unwrap()
    }

    async fn newest_patch(&self, tag: &str) -> Result<(String, String), LookupError> {
        let series = ImageSeries::of(&format!("{}:{tag}", self.name), UpdateTrack::Patch).unwrap();
        newest_image(&series, None).await
    }
}

#[tokio::test]
async fn digests_are_the_same_image_if_the_platforms_in_use_have_not_changed() {
    let registry = TestRegistry::start().await;
    let first = registry.push("stable", &[("amd64", "a1"), ("arm64", "b1")]);
    let attested = registry.push("stable", &[("amd64", "a1"), ("arm64", "b1")]);
    let rebuilt = registry.push("stable", &[("amd64", "a1"), ("arm64", "b2")]);
    let dropped = registry.push("stable", &[("arm64", "b1")]);
    let only_amd64 = digest(&manifest("a1"));
    for (old, new, machines, is_same) in [
        (&first, &attested, &["x86_64", "aarch64", "riscv64"][..], true),
        (&first, &rebuilt, &["x86_64"][..], true),
        (&first, &rebuilt, &["aarch64"][..], false),
        (&first, &rebuilt, &["x86_64", "aarch64"][..], false),
        (&first, &rebuilt, &["armv7l"][..], false),
        (&first, &dropped, &["x86_64"][..], false),
        (&only_amd64, &rebuilt, &["x86_64"][..], true),
        (&only_amd64, &first, &["x86_64", "aarch64"][..], false),
    ] {
        let result = registry.can_stand_in(old, new, machines).await;
        assert_eq!(result, is_same, "{old} {new} {machines:?}");
    }
    let downloads =
        lock(&registry.content).requests.iter().filter(|it| it.starts_with("GET")).count();
    assert_eq!(downloads, 5, "each digest is downloaded once");
}

#[tokio::test]
async fn a_deleted_digest_stands_in_for_none_and_a_limit_is_no_answer() {
    let registry = TestRegistry::start().await;
    let old = registry.push("stable", &[("amd64", "a1"), ("arm64", "b1")]);
    let new = registry.push("stable", &[("amd64", "a1"), ("arm64", "b2")]);
    assert!(registry.can_stand_in(&old, &new, &["x86_64"]).await);
    lock(&registry.content).manifests.remove(&old);
    assert!(!registry.can_stand_in(&old, &new, &["x86_64"]).await);

    let repository = registry.repository(":stable");
    let platforms = BTreeSet::from(["linux/amd64".to_owned()]);
    assert!(repository.can_stand_in("../../other", &new, &platforms).await.is_err());
    lock(&registry.content).is_limited = true;
    let error = repository.can_stand_in(&old, &new, &platforms).await.unwrap_err();
    assert!(error.pause.is_some(), "{error:?}");
}

#[tokio::test]
async fn the_current_index_is_selected_among_the_digests_of_an_image() {
    let registry = TestRegistry::start().await;
    let old = registry.push("stable", &[("amd64", "a1"), ("arm64", "b1")]);
    let new = registry.push("stable", &[("amd64", "a1"), ("arm64", "b2")]);
    let only_amd64 = digest(&manifest("a1"));
    let all = [only_amd64.as_str(), old.as_str(), new.as_str()];
    let by_tag = registry.repository(":stable");
    assert_eq!(by_tag.select_digest(&all).await, Ok(Some(all[2])));
    assert_eq!(by_tag.select_digest(&all[..2]).await, Ok(Some(all[1])));
    assert_eq!(by_tag.select_digest(&all[..1]).await, Ok(None));
    let by_digest = registry.repository(&format!("@{old}"));
    assert_eq!(by_digest.select_digest(&all).await, Ok(Some(all[1])));
}

#[tokio::test]
async fn a_version_is_found_after_many_pages_of_which_one_fails() {
    let registry = TestRegistry::start().await;
    registry.push("v1.0.0", &[("amd64", "a1")]);
    lock(&registry.content).tags.extend((0..19_998).map(|number| format!("commit-{number}")));
    let newest = registry.push("v1.0.1", &[("amd64", "a2")]);
    lock(&registry.content).failing_page = Some(150 * TAGS_PER_PAGE);
    assert_eq!(registry.newest_patch("v1.0.0").await, Ok(("v1.0.1".to_owned(), newest)));
    // 200 pages, one of them twice, and the digest.
    assert_eq!(lock(&registry.content).requests.len(), 202);
}

#[tokio::test]
async fn only_a_failure_that_a_retry_would_repeat_is_permanent() {
    let registry = TestRegistry::start().await;
    registry.push("v1.0.0", &[("amd64", "a1")]);
    for missing in ["v2.0.0", "v2"] {
        assert!(registry.newest_patch(missing).await.unwrap_err().is_permanent, "{missing}");
    }
    lock(&registry.content).failing_page = Some(0);
    assert!(!registry.newest_patch("v1.0.0").await.unwrap_err().is_permanent);
}
