//! Resource usage and processes of containers.

use hyper::Method;
use serde_json::{Value, json};

use super::{TestApi, client::request};

#[tokio::test]
async fn usage_is_reported_once_or_as_a_stream() {
    let mut api = TestApi::new();
    let (first, _) = api.run(|_| ()).await;
    let (second, _) = api.run(|_| ()).await;
    let path = format!("/v1/stats?project={}", api.fixture.project);
    let snapshot = api.client.get(&path).await;
    let lines: Vec<Value> = String::from_utf8(snapshot.body.to_vec())
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let names: Vec<_> = lines.iter().map(|value| value["name"].as_str().unwrap()).collect();
    assert_eq!(names, [first.as_str(), second.as_str()]);
    assert!(lines.iter().all(|value| value["pids"].as_u64().unwrap() >= 1), "{lines:?}");

    let path = format!("/v1/containers/{first}/stats?stream=true");
    let mut stream = api.client.open_stream(request(Method::GET, &path, None)).await;
    for _ in 0..2 {
        let line: Value = serde_json::from_str(&stream.next().await.unwrap()).unwrap();
        assert_eq!(line["name"], json!(first));
    }
}

#[tokio::test]
async fn processes_and_the_engines_description_of_a_container_are_returned() {
    let api = TestApi::new();
    let (name, id) = api.run(|_| ()).await;
    // The process of the OCI runtime is listed until it has started the command.
    api.fixture.wait_for_process(&id, "sleep").await;
    let top = api.client.get(&format!("/v1/containers/{name}/top")).await.json();
    assert_eq!(top["name"], json!(name));
    assert!(top["titles"].as_array().unwrap().contains(&json!("PID")), "{top}");
    assert!(top["processes"].to_string().contains("sleep 3600"), "{top}");
    let refused = api.client.get(&format!("/v1/containers/{name}/top?ps=--no-such-option")).await;
    assert_eq!(refused.status, 400, "{:?}", refused.body);
    let inspect = api.client.get(&format!("/v1/containers/{name}/inspect")).await.json();
    assert_eq!(inspect["Id"], json!(&*id.0));
}
