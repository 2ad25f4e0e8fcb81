//! Copies of files into and out of containers, and volumes.

use std::io::Read;

use bytes::Bytes;
use fizz_model::spec::VolumeSpec;
use fizz_runtime::labels;
use http_body_util::Full;
use hyper::Request;
use serde_json::json;

use super::TestApi;

fn tar_archive(name: &str, content: &[u8]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o644);
    tar.append_data(&mut header, name, content).unwrap();
    tar.into_inner().unwrap()
}

/// An upload of an archive.
fn upload(path: &str, body: Vec<u8>) -> Request<Full<Bytes>> {
    let request = Request::put(path).header("host", "fizz");
    request.header("content-type", "application/x-tar").body(Full::new(body.into())).unwrap()
}

#[tokio::test]
async fn files_are_copied_in_and_out_unchanged() {
    let api = TestApi::new();
    let (name, id) = api.run(|_| ()).await;
    // Larger than the API accepts in memory.
    let content: Vec<u8> = (0..20u32 << 20).map(|index| (index % 251) as u8).collect();
    let path = format!("/v1/containers/{name}/archive?path=/tmp");
    let response = api.client.send(upload(&path, tar_archive("big", &content))).await;
    assert_eq!(response.status, 204, "{:?}", response.body);
    let size = api.fixture.sh(&id, "stat -c %s /tmp/big").await;
    assert_eq!(size, content.len().to_string());

    let response = api.client.get(&format!("{path}/big")).await;
    assert_eq!(response.headers["content-type"], "application/x-tar");
    let mut archive = tar::Archive::new(&response.body[..]);
    let mut entry = archive.entries().unwrap().next().unwrap().unwrap();
    let mut copied = Vec::new();
    entry.read_to_end(&mut copied).unwrap();
    assert!(copied == content);

    let missing = api.client.get(&format!("{path}/none")).await;
    missing.expect_problem(404, "not-found");
    let missing = format!("/v1/containers/{name}/archive?path=/no/such/place");
    let missing = api.client.send(upload(&missing, tar_archive("f", b""))).await;
    missing.expect_problem(404, "not-found");
}

#[tokio::test]
async fn volumes_without_fizzs_labels_are_not_removed() {
    let api = TestApi::new();
    let name = format!("{}_data", api.fixture.project);
    let spec = VolumeSpec { name: name.clone(), ..VolumeSpec::default() };
    let mut labels = api.fixture.project_labels();
    labels.insert(labels::RESOURCE.to_owned(), "data".to_owned());
    api.fixture.runtime.ensure_volume(&spec, &labels).await.unwrap();
    let listed = api.client.get(&format!("/v1/volumes?project={}", api.fixture.project)).await;
    assert_eq!(listed.json()[0]["resource"], json!("data"));
    let foreign = format!("{name}-foreign");
    api.fixture.engine.docker(&["volume", "create", &foreign]);
    let path = format!("/v1/volumes/{foreign}");
    assert_eq!(api.client.get(&path).await.json()["project"], json!(null));
    api.client.delete(&path).await.expect_problem(409, "conflict");
    let path = format!("/v1/volumes/{name}");
    api.client.delete(&path).await.expect_problem(409, "unconfirmed");
    let mut confirmed = super::client::request(hyper::Method::DELETE, &path, None);
    confirmed.headers_mut().insert("fizz-yes", "true".parse().unwrap());
    assert_eq!(api.client.send(confirmed).await.status, 204);
    api.client.get(&path).await.expect_problem(404, "not-found");
}
