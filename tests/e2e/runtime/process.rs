//! A container's process: its command, environment, user, directory and host name.

use crate::harness::{Fixture, command_line};
use fizz_model::spec::CommandLine;

#[tokio::test]
async fn command_and_entrypoint_override_the_images_and_can_be_empty() {
    let fixture = Fixture::new();
    let image = super::images::build_image(
        &fixture,
        "words",
        "ENTRYPOINT [\"echo\", \"entry\"]\nCMD [\"image\"]",
    )
    .await;
    let cases = [
        (CommandLine::Image, CommandLine::Image, "entry image"),
        (CommandLine::Image, command_line(&["mine"]), "entry mine"),
        (CommandLine::Image, command_line(&[]), "entry"),
        (command_line(&["echo", "own"]), CommandLine::Image, "own"),
        (command_line(&["echo", "own"]), command_line(&["mine"]), "own mine"),
        (command_line(&[]), command_line(&["echo", "bare"]), "bare"),
    ];
    for (entrypoint, command, expected) in cases {
        let id = fixture
            .run_with(|request| {
                request.spec.image.clone_from(&image);
                request.spec.entrypoint = entrypoint;
                request.spec.command = command;
            })
            .await;
        assert_eq!(fixture.wait_for_exit(&id).await, 0);
        assert_eq!(fixture.logs(&id).await, expected);
    }
}

#[tokio::test]
async fn variables_are_set_and_removed() {
    let fixture = Fixture::new();
    let image = super::images::build_image(&fixture, "env", "ENV KEPT=1 GONE=1 CHANGED=1").await;
    let removed = ("GONE".to_owned(), None);
    if fixture.is_podman() {
        super::expect_unsupported(&fixture, "GONE", |request| {
            request.spec.image.clone_from(&image);
            request.spec.environment = [removed.clone()].into();
        })
        .await;
    }
    let id = fixture
        .run_with(|request| {
            request.spec.image = image;
            // Every engine can remove a variable that the image does not have.
            let removed = if fixture.is_podman() { ("NEVER".to_owned(), None) } else { removed };
            request.spec.environment = [
                removed,
                ("CHANGED".to_owned(), Some("2=2 ".to_owned())),
                ("EMPTY".to_owned(), Some(String::new())),
            ]
            .into();
        })
        .await;
    let variables =
        fixture.sh(&id, "env | grep -E '^(KEPT|GONE|CHANGED|EMPTY)=' | sort | tr '\\n' '|'").await;
    let inherited = if fixture.is_podman() { "GONE=1|KEPT=1|" } else { "KEPT=1|" };
    assert_eq!(variables, format!("CHANGED=2=2 |EMPTY=|{inherited}"));
}

#[tokio::test]
async fn user_groups_directory_and_host_name_are_applied() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            request.spec.user = Some("app".to_owned());
            request.spec.group_add = vec!["audio".to_owned(), "4242".to_owned()];
            request.spec.working_dir = Some("/work".to_owned());
            request.spec.hostname = Some("web-1".to_owned());
            request.spec.domain_name = (!fixture.is_podman()).then(|| "shop.test".to_owned());
        })
        .await;
    assert_eq!(fixture.sh(&id, "id -u; id -g").await, "1000\n1001");
    let groups = fixture.sh(&id, "grep Groups /proc/self/status").await;
    assert!(groups.contains("29") && groups.contains("4242"), "{groups}");
    assert_eq!(
        fixture.sh(&id, "pwd; hostname; cat /proc/sys/kernel/domainname").await,
        format!("/work\nweb-1\n{}", if fixture.is_podman() { "(none)" } else { "shop.test" })
    );
    if fixture.is_podman() {
        let domain = Some("shop.test".to_owned());
        super::expect_unsupported(&fixture, "domainname", |request| {
            request.spec.domain_name = domain
        })
        .await;
    }
}

#[tokio::test]
async fn labels_of_the_file_are_set_and_cant_override_fizzs_own() {
    let fixture = Fixture::new();
    let id = fixture
        .run_with(|request| {
            request.spec.labels = [
                ("com.example.a".to_owned(), "b c".to_owned()),
                ("fizz.service".to_owned(), "other".to_owned()),
            ]
            .into();
        })
        .await;
    let labels = fixture.inspect_value(&id, "/Config/Labels").await;
    assert_eq!(labels["com.example.a"], "b c");
    // containerd stores Fizz's labels apart from the user's.
    let fizz_labels =
        if fixture.is_containerd() { fixture.inspect_value(&id, "/labels").await } else { labels };
    assert_eq!(fizz_labels["fizz.service"], "web");
    assert_eq!(fizz_labels["fizz.node"], fixture.node.to_string());
    assert_eq!(fizz_labels["fizz.one-off"], "false");
}

#[tokio::test]
async fn an_init_process_runs_if_requested() {
    let fixture = Fixture::new();
    let id = fixture.run_with(|request| request.spec.init = Some(true)).await;
    fixture.wait_for_process(&id, "init").await;
    let id = fixture.run_with(|request| request.spec.init = Some(false)).await;
    fixture.wait_for_process(&id, "sleep").await;
}

#[tokio::test]
async fn a_terminal_and_an_open_input_exist_if_requested() {
    let fixture = Fixture::new();
    let id = fixture.run_with(|request| request.spec.tty = true).await;
    assert!(fixture.sh(&id, "readlink /proc/1/fd/0").await.contains("/dev/pts/"));
    let id = fixture.run_with(|request| request.spec.stdin_open = true).await;
    assert!(fixture.sh(&id, "readlink /proc/1/fd/0").await.contains("pipe:"));
    let stdin_once = if fixture.is_containerd() { "/fizz/stdin_once" } else { "/Config/StdinOnce" };
    assert_eq!(fixture.inspect_value(&id, stdin_once).await, false);
    let id = fixture.run(&fixture.request("web")).await;
    assert_eq!(fixture.sh(&id, "readlink /proc/1/fd/0").await, "/dev/null");
}

#[tokio::test]
async fn the_requested_oci_runtime_is_used() {
    let fixture = Fixture::new();
    if fixture.is_podman() {
        // Podman's service uses one OCI runtime for all containers.
        let runc = Some("runc".to_owned());
        return super::expect_unsupported(&fixture, "runtime", |request| {
            request.spec.oci_runtime = runc
        })
        .await;
    }
    let id = fixture.run_with(|request| request.spec.oci_runtime = Some("runc".to_owned())).await;
    if !fixture.is_containerd() {
        assert_eq!(fixture.inspect_value(&id, "/HostConfig/Runtime").await, "runc");
    }
    let unknown_runtime =
        fixture.request_with(|request| request.spec.oci_runtime = Some("unknown".to_owned()));
    let error = fixture.runtime.create(&unknown_runtime).await.unwrap_err();
    assert!(error.to_string().contains("unknown"), "{error}");
}

#[tokio::test]
async fn the_platform_is_checked_against_the_image() {
    let fixture = Fixture::new();
    let id =
        fixture.run_with(|request| request.spec.platform = Some("linux/amd64".to_owned())).await;
    assert_eq!(fixture.sh(&id, "uname -m").await, "x86_64");
    let other_platform =
        fixture.request_with(|request| request.spec.platform = Some("linux/s390x".to_owned()));
    assert!(fixture.runtime.create(&other_platform).await.is_err());
}

#[tokio::test]
async fn annotations_are_applied_or_the_engine_is_too_old() {
    let fixture = Fixture::new();
    let request = fixture.request_with(|request| {
        request.spec.annotations = [("a.b".to_owned(), "c".to_owned())].into()
    });
    super::expect_supported_since(
        &fixture,
        "annotations",
        (1, 43),
        fixture.runtime.create(&request).await,
    )
    .await;
}
