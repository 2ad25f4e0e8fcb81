//! Sessions with processes in containers: exec and attach.

use fizz_wire::frame;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::TestApi;
use crate::harness::command_line;

fn exec_path(name: &str) -> String {
    format!("/v1/containers/{name}/exec")
}

#[tokio::test]
async fn a_command_gets_its_input_and_returns_its_outputs_and_exit_code() {
    let mut api = TestApi::new();
    let (name, _) = api.run(|_| ()).await;
    let script = "cat; echo oops >&2; echo $A $(id -un) $(pwd); exit 3";
    let body = json!({"command": ["sh", "-c", script], "stdin": true, "environment": ["A=b"],
        "user": "app", "working_dir": "/tmp"});
    let mut session = api.client.open_session(&exec_path(&name), Some(body)).await;
    let input = "x".repeat(200_000);
    for chunk in input.as_bytes().chunks(frame::BYTES_MAX) {
        session.send(frame::STDIN, chunk).await;
    }
    session.send(frame::STDIN_END, b"").await;
    let (stdout, stderr, exit_code) = session.wait_for_exit().await;
    assert_eq!((exit_code, stderr.as_str()), (3, "oops\n"));
    assert_eq!(stdout, format!("{input}b app /tmp\n"));
}

#[tokio::test]
async fn a_terminal_starts_with_its_size_and_can_be_resized() {
    let mut api = TestApi::new();
    let (name, _) = api.run(|_| ()).await;
    // Before version 1.42 of its API, Docker sets the size only after the command has started. `stty` then succeeds without
    // output at first.
    let script = "until stty size 2>/dev/null | grep .; do sleep 0.02; done; \
        until stty size | grep -v '^40 100'; do sleep 0.02; done";
    let body = json!({"command": ["sh", "-c", script], "stdin": true, "tty": true,
        "columns": 100, "rows": 40});
    let mut session = api.client.open_session(&exec_path(&name), Some(body)).await;
    let (kind, output) = session.receive().await.unwrap();
    assert_eq!((kind, String::from_utf8(output).unwrap().trim()), (frame::STDOUT, "40 100"));
    session.send(frame::RESIZE, &[0, 120, 0, 50]).await;
    let (stdout, _, exit_code) = session.wait_for_exit().await;
    assert!(exit_code == 0 && stdout.contains("50 120"), "{stdout}");
}

#[tokio::test]
async fn a_detached_command_continues() {
    let api = TestApi::new();
    let (name, id) = api.run(|_| ()).await;
    let body = json!({"command": ["touch", "/tmp/done"], "detach": true});
    assert_eq!(api.client.post(&exec_path(&name), body).await.status, 204);
    while api.fixture.try_sh(&id, "test -e /tmp/done").await.1 != 0 {}
}

#[tokio::test]
async fn closing_the_connection_closes_the_commands_input() {
    let mut api = TestApi::new();
    let (name, id) = api.run(|_| ()).await;
    let body = json!({"command": ["sh", "-c", "cat; touch /tmp/ended"], "stdin": true});
    let mut session = api.client.open_session(&exec_path(&name), Some(body)).await;
    session.send(frame::STDIN, b"hello").await;
    assert_eq!(session.receive().await, Some((frame::STDOUT, b"hello".to_vec())));
    drop(session);
    while api.fixture.try_sh(&id, "test -e /tmp/ended").await.1 != 0 {}
}

#[tokio::test]
async fn invalid_frames_end_the_session_with_a_problem() {
    let mut api = TestApi::new();
    let (name, _) = api.run(|_| ()).await;
    let invalid: [&[u8]; 4] = [
        &[frame::STDIN, 0xff, 0xff, 0xff, 0xff],
        &[frame::STDOUT, 0, 0, 0, 0],
        &[frame::RESIZE, 0, 0, 0, 3],
        &[99, 0, 0, 0, 1],
    ];
    for bytes in invalid {
        let body = json!({"command": ["cat"], "stdin": true});
        let mut session = api.client.open_session(&exec_path(&name), Some(body)).await;
        session.0.write_all(bytes).await.unwrap();
        session.0.flush().await.unwrap();
        assert_eq!(session.wait_for_error().await.kind.as_str(), "urn:fizz:frame");
    }
    let mut without_input =
        api.client.open_session(&exec_path(&name), Some(json!({"command": ["sleep", "60"]}))).await;
    without_input.send(frame::STDIN, b"x").await;
    assert_eq!(without_input.wait_for_error().await.kind.as_str(), "urn:fizz:frame");
    // An incomplete frame, and then a closed connection: the server waits for nothing more.
    let body = json!({"command": ["cat"], "stdin": true});
    let mut incomplete = api.client.open_session(&exec_path(&name), Some(body)).await;
    incomplete.0.write_all(&[frame::STDIN, 0, 0]).await.unwrap();
    drop(incomplete);
    api.client.expect_healthy().await;
}

#[tokio::test]
async fn a_one_off_container_starts_once_a_client_has_attached() {
    let mut api = TestApi::new();
    for round in 0..5 {
        let script = format!("echo first {round}; read word; echo got $word >&2; exit 7");
        let name = api
            .prepare(|request| {
                request.spec.command = command_line(&["sh", "-c", &script]);
                request.spec.stdin_open = true;
            })
            .await;
        let path = format!("/v1/containers/{name}/attach?stdin=true");
        let mut session = api.client.open_session(&path, None).await;
        session.send(frame::STDIN, b"word\n").await;
        let (stdout, stderr, exit_code) = session.wait_for_exit().await;
        assert_eq!(
            (stdout, stderr, exit_code),
            (format!("first {round}\n"), "got word\n".to_owned(), 7)
        );
        api.client.get(&format!("/v1/containers/{name}")).await.expect_problem(404, "not-found");
    }
}

#[tokio::test]
async fn a_missing_command_returns_its_exit_code() {
    let mut api = TestApi::new();
    let (name, _) = api.run(|_| ()).await;
    let session =
        api.client.open_session(&exec_path(&name), Some(json!({"command": ["/no/such"]}))).await;
    let (_, _, exit_code) = session.wait_for_exit().await;
    assert!(exit_code == 126 || exit_code == 127, "{exit_code}");
}
