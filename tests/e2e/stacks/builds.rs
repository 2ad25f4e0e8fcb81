//! Builds of several services, and what decides whether they happen. `tests/differential` compares the images with Docker's.

use serde_json::json;

use super::*;

const IDLE: &str = "command: sleep 600, stop_grace_period: 0s";

#[test]
fn a_base_image_is_built_first_and_a_change_within_a_second_is_seen() {
    let file = format!(
        r#"
services:
  app: {{build: {{context: ., dockerfile_inline: "FROM bases-base:1\nRUN cp /files/word /seen"}}, {IDLE}}}
  base: {{image: "bases-base:1", build: ., scale: 0}}
"#
    );
    let stack = Stack::new("bases", &file);
    stack.write("Dockerfile", "FROM busybox AS unused\nRUN false\nFROM busybox\nCOPY . /files\n");
    stack.write(".dockerignore", "Dockerfile\n.dockerignore\n");
    for word in ["one", "two"] {
        stack.write("word", word);
        let file = fs::File::open(stack.folder.join("word")).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        stack.fizz(&["up", "-d", "--build"]).expect_success();
        assert_eq!(stack.exec("app-1", "cat /seen"), word);
    }
    assert_eq!(stack.exec("app-1", "ls -A /files"), "compose.yaml\nword");
    let before = stack.running();
    stack
        .fizz(&["up", "-d", "--build"])
        .expect_success()
        .stderr_contains(&["app: built, and replaced if its image changes"]);
    assert_eq!(stack.changed_since(&before), [""; 0]);
    stack.down();
}

#[test]
fn two_builds_under_one_name_keep_their_images_and_a_build_secret_is_needed_only_to_build() {
    let service = |name: &str| {
        format!("  {name}: {{image: 'twins:1', build: {{context: ., target: {name}}}, {IDLE}}}\n")
    };
    let mut stack =
        Stack::new("twins", &format!("services:\n{}{}", service("web"), service("worker")));
    stack.write("Dockerfile", "FROM busybox AS web\nRUN echo web >/role\nFROM busybox AS worker\nRUN echo worker >/role\n");
    stack.fizz(&["build"]).expect_success();
    stack
        .fizz(&["up", "-d", "--no-build"])
        .expect_failure()
        .stderr_contains(&["twins:1 may have been built for another service"]);
    stack
        .fizz(&["up", "-d"])
        .expect_success()
        .stderr_contains(&["build different images under the name twins:1"]);
    let before = stack.running();
    stack.edit("compose.yaml", "target: web", "target: web, secrets: [npm]");
    stack.edit(
        "compose.yaml",
        "services:",
        "secrets: {npm: {environment: UNSET_NPM_TOKEN}}\nservices:",
    );
    stack.fizz(&["up", "--wait", "--no-build"]).expect_success();
    assert_eq!(stack.changed_since(&before), [""; 0]);
    assert_eq!(["web-1", "worker-1"].map(|name| stack.exec(name, "cat /role")), ["web", "worker"]);

    stack.set("DOCKER_BUILDKIT", "0");
    let step = if is_podman() { "STEP 2/" } else { "Step 2/" };
    stack
        .fizz(&["--progress", "plain", "build", "worker"])
        .expect_success()
        .stderr_contains(&[step]);
    stack.down();
}

#[test]
fn new_containers_get_dockers_proxies_and_other_proxies_replace_none() {
    let service = format!("{{image: busybox, environment: {{HTTPS_PROXY: own}}, {IDLE}}}");
    let mut stack = Stack::new("proxied", &format!("services:\n  app: {service}\n"));
    let folder = stack.folder.display().to_string();
    stack.set("DOCKER_CONFIG", &folder);
    let configure = |url: &str| {
        let proxies = json!({"httpProxy": url, "httpsProxy": url, "noProxy": "localhost"});
        stack.write("config.json", &json!({"proxies": {"default": proxies}}).to_string());
    };
    let variables =
        |name: &str| stack.exec(name, "echo $HTTP_PROXY $https_proxy $HTTPS_PROXY $no_proxy");
    let first = "http://one.invalid http://one.invalid own localhost";
    configure("http://one.invalid");
    stack.up();
    assert_eq!(variables("app-1"), first);

    let before = stack.running();
    configure("http://two.invalid");
    stack.up();
    stack.write("config.json", "{}");
    stack.up();
    assert_eq!(stack.changed_since(&before), [""; 0]);
    stack.fizz(&["up", "--wait", "--scale", "app=2"]).expect_success();
    assert_eq!([variables("app-1"), variables("app-2")], [first; 2]);

    configure("http://two.invalid");
    stack.fizz(&["up", "--wait", "--force-recreate"]).expect_success();
    assert_eq!(variables("app-1"), first.replace("one", "two"));
    stack.down();
}
