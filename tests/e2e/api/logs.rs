//! Logs of containers (`GET /v1/logs`).

use fizz_model::{ContainerState, WallTime};
use hyper::Method;
use serde_json::Value;

use super::{TestApi, client::request};
use crate::{harness::command_line, wait::poll_until_async};

fn parse_lines(body: &[u8]) -> Vec<Value> {
    body.split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty())
        .map(|line| serde_json::from_slice(line).unwrap())
        .collect()
}

fn line_texts(lines: &[Value]) -> Vec<&str> {
    lines.iter().map(|value| value["line"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn logs_of_several_containers_are_ordered_by_time() {
    let api = TestApi::new();
    let path = format!("/v1/logs?project={}", api.fixture.project);
    let wait_for_lines = async |count: usize| {
        let mut lines = vec![];
        let has_all = poll_until_async(async || {
            let response = api.client.get(&path).await;
            assert_eq!(response.headers["content-type"], "application/x-ndjson");
            lines = parse_lines(&response.body);
            lines.len() == count
        });
        assert!(has_all.await, "timed out waiting for {count} lines: {lines:?}");
        lines
    };
    // A container writes its next line only after the lines before have arrived.
    let (mut names, mut ids) = (Vec::new(), Vec::new());
    for service in ["a", "b"] {
        // Podman's times are in whole seconds, so a container's lines must be a second apart.
        let wait = "sleep 1; until [ $go ]; do sleep 0.05; done";
        let script =
            format!("trap go=1 USR1; echo {service}1; {wait}; echo {service}2 >&2; sleep 60");
        let command = command_line(&["sh", "-c", &script]);
        let (name, id) = api
            .run(|request| {
                (request.service, request.spec.command) = (service.parse().unwrap(), command)
            })
            .await;
        names.push(name);
        ids.push(id);
        wait_for_lines(names.len()).await;
    }
    api.fixture.runtime.kill(&ids[0], "SIGUSR1").await.unwrap();
    wait_for_lines(3).await;
    api.fixture.runtime.kill(&ids[1], "SIGUSR1").await.unwrap();
    let lines = wait_for_lines(4).await;
    let times: Vec<u64> =
        lines.iter().map(|line| line["at_ns"].as_str().unwrap().parse().unwrap()).collect();
    assert!(times.is_sorted(), "{lines:?}");
    for line in &lines {
        let service = line["service"].as_str().unwrap();
        let text = line["line"].as_str().unwrap();
        assert!(text.starts_with(service));
        assert_eq!(line["stream"] == "stderr", text.ends_with('2'), "{line}");
    }
    let tail = api.client.get(&format!("{path}&tail=1&service=b")).await;
    assert_eq!(line_texts(&parse_lines(&tail.body)), ["b2"]);
    let until_ms = (times[1] / 1_000_000).to_string();
    let before = api.client.get(&format!("{path}&until_ms={until_ms}")).await;
    assert!(!line_texts(&parse_lines(&before.body)).contains(&"b2"));
    let after = api.client.get(&format!("{path}&since_ms={}", times[3] / 1_000_000)).await;
    assert!(!line_texts(&parse_lines(&after.body)).contains(&"a1"));
    assert!(line_texts(&parse_lines(&after.body)).contains(&"b2"));
    let of_container = api.client.get(&format!("/v1/logs?container={}", names[0])).await;
    assert_eq!(line_texts(&parse_lines(&of_container.body)), ["a1", "a2"]);
}

#[tokio::test]
async fn followed_logs_include_new_containers_and_restarts_without_duplicates() {
    let mut api = TestApi::new();
    let write_line = |container: &mut fizz_runtime::CreateContainer| {
        let script = "echo >>/runs; echo run $(wc -l </runs); sleep 3600";
        container.spec.command = command_line(&["sh", "-c", script]);
    };
    let (name, id) = api.run(write_line).await;
    let path = format!("/v1/logs?project={}&follow=true", api.fixture.project);
    let mut logs = api.client.open_stream(request(Method::GET, &path, None)).await;
    let first: Value = serde_json::from_str(&logs.next().await.unwrap()).unwrap();
    assert_eq!((&first["name"], &first["line"]), (&name.clone().into(), &"run 1".into()));

    let (other, _) = api
        .run(|request| request.spec.command = command_line(&["sh", "-c", "echo late; sleep 60"]))
        .await;
    let second: Value = serde_json::from_str(&logs.next().await.unwrap()).unwrap();
    assert_eq!((&second["name"], &second["line"]), (&other.into(), &"late".into()));

    api.fixture.runtime.kill(&id, "SIGKILL").await.unwrap();
    api.fixture.wait_for_exit(&id).await;
    api.state.change(&name, |record| {
        (record.state, record.state_since) = (ContainerState::Failed, WallTime(5));
    });
    api.fixture.runtime.start(&id).await.unwrap();
    api.state.change(&name, |record| {
        (record.state, record.state_since, record.restart_count) =
            (ContainerState::Running, WallTime(6), 1);
    });
    let third: Value = serde_json::from_str(&logs.next().await.unwrap()).unwrap();
    assert_eq!((&third["name"], &third["line"]), (&name.into(), &"run 2".into()));
}

#[tokio::test]
async fn the_followed_logs_of_a_container_end_with_it() {
    let mut api = TestApi::new();
    let (name, id) = api
        .run(|request| {
            request.spec.command = command_line(&["sh", "-c", "for n in 1 2 3; do echo $n; done"])
        })
        .await;
    let path = format!("/v1/logs?container={name}&follow=true");
    let mut logs = api.client.open_stream(request(Method::GET, &path, None)).await;
    api.fixture.wait_for_exit(&id).await;
    api.state.change(&name, |record| record.state = ContainerState::Stopped);
    let mut lines = Vec::new();
    while let Some(line) = logs.next().await {
        let line: Value = serde_json::from_str(&line).unwrap();
        lines.push(line["line"].as_str().unwrap().to_owned());
    }
    assert_eq!(lines, ["1", "2", "3"]);
}
