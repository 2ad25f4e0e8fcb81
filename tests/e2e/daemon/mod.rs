//! A daemon or a container engine that is killed: containers keep running, no change is lost, and no container is created
//! twice.

mod core_dump;
mod disk;
mod library;
mod lost_events;
pub(crate) mod machine;
mod problems;

use std::{fs, process::Command, thread::sleep, time::Duration};

use machine::Machine;

use crate::harness;

const SHOP: &str = r#"
name: shop
services:
  web:
    image: busybox
    command: ["sh", "-c", "mkdir /www && cp /etc/shop.conf /www/ && exec httpd -f -p 80 -h /www"]
    configs: [{source: conf, target: /etc/shop.conf}]
    secrets: [{source: password, mode: 0400, uid: "33"}]
    healthcheck: {test: ["CMD", "wget", "-q", "-O-", "http://127.0.0.1/shop.conf"], interval: 3s, start_interval: 300ms, start_period: 30s}
    depends_on: {db: {condition: service_healthy}}
    deploy: {replicas: 2, update_config: {monitor: 200ms}}
    stop_grace_period: 300ms
  db:
    image: busybox
    command: ["sleep", "3600"]
    volumes: ["data:/data"]
    stop_grace_period: 300ms
    healthcheck: {test: "touch /data/alive", interval: 3s, start_interval: 300ms, start_period: 30s}
volumes: {data: {}}
configs: {conf: {content: "open all day"}}
secrets: {password: {environment: SHOP_PASSWORD}}
"#;

const PASSWORD: &str = "correct horse battery staple";

/// A machine with the project `shop` deployed and ready.
fn start_shop() -> Machine {
    let machine = Machine::start();
    machine.deploy(SHOP, &[("password", PASSWORD)]);
    machine.wait_until_ready("shop");
    machine
}

#[test]
fn the_runtime_that_answers_is_remembered() {
    let machine = Machine::start();
    machine.wait_until("the data directory names the runtime", |machine| {
        let name = fs::read_to_string(machine.data_dir().join("runtime")).unwrap_or_default();
        ["docker\n", "podman\n", "containerd\n"].contains(&name.as_str())
    });
}

#[test]
fn the_trial_under_a_daemon_before_0_7_fails_before_it_opens_the_data_directory() {
    let folder = tempfile::tempdir().unwrap();
    let data_dir = folder.path().join("data");
    let config = folder.path().join("config.yaml");
    fs::write(&config, format!("data_dir: {}\nnode: {{name: here}}", data_dir.display())).unwrap();
    let mut daemon = Command::new(env!("CARGO_BIN_EXE_fizz"));
    let output = daemon
        .args(["daemon", "--config"])
        .arg(config)
        .env("FIZZ_UPGRADE_TRIAL", "15")
        .output()
        .unwrap();
    let error = harness::text(&output.stderr);
    assert!(error.contains("first upgrade the cluster to 0.7"), "{error}");
    assert!(!output.status.success() && !data_dir.exists());
}

#[test]
fn a_configuration_is_checked_without_a_daemon() {
    let file = std::env::temp_dir().join(format!("fizz-check-{}.yaml", std::process::id()));
    let check = |text: &str| {
        fs::write(&file, text).unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_fizz"))
            .args(["daemon", "--check", "--node-name", "here", "--config"])
            .arg(&file)
            .output()
            .unwrap();
        (output.status.success(), harness::text(&output.stdout), harness::text(&output.stderr))
    };
    let valid = check("network: {mtu: 1400}\n");
    assert_eq!(valid, (true, "the configuration is valid".to_owned(), String::new()));
    let (is_valid, _, error) = check("network: {mtu: 40}\n");
    assert!(!is_valid && error.contains("`network.mtu` must be from"), "{error}");
    fs::remove_file(&file).unwrap();
}

#[test]
fn a_restarted_daemon_finds_its_containers_and_replaces_missing_ones() {
    let mut machine = start_shop();
    let before = machine.running("shop");
    assert_eq!(before.len(), 3);
    machine.kill_daemon();
    machine.start_daemon();
    machine.wait_until_ready("shop");
    assert_eq!(machine.running("shop"), before, "a container was restarted");

    machine.kill_daemon();
    machine.engine().docker(&["rm", "-f", "shop-web-1"]);
    machine.start_daemon();
    machine.wait_until("the missing container is there again", |machine| {
        machine.running("shop").iter().any(|container| container.0 == "shop-web-1")
    });
    machine.wait_until_ready("shop");
    let after = machine.running("shop");
    let is_unchanged = |name: &str| {
        before.iter().find(|container| container.0 == name)
            == after.iter().find(|container| container.0 == name)
    };
    assert!(is_unchanged("shop-db-1") && is_unchanged("shop-web-2") && !is_unchanged("shop-web-1"));
}

#[test]
fn a_stopped_daemon_removes_its_socket_and_its_containers_keep_running() {
    let mut machine = start_shop();
    let before = machine.running("shop");
    machine.stop_daemon();
    assert!(!machine.socket().exists());
    assert_eq!(machine.running("shop"), before);
    machine.start_daemon();
    machine.wait_until_ready("shop");
    assert_eq!(machine.running("shop"), before);
}

#[test]
fn a_daemon_killed_during_a_deployment_loses_nothing_and_creates_nothing_twice() {
    let mut machine = Machine::start();
    let is_full_run = std::env::var_os("FIZZ_TEST_ALL").is_some();
    let kills_after_ms: &[u64] =
        if is_full_run { &[1, 20, 60, 120, 250, 500, 900] } else { &[20, 250, 900] };
    for (round, after_ms) in kills_after_ms.iter().copied().enumerate() {
        let replicas = 3 + round % 2 * 3;
        let model = SHOP.replace("replicas: 2", &format!("replicas: {replicas}"));
        // Each round has a new config, so that every container is replaced.
        let model = model.replace("open all day", &format!("open until {round}"));
        machine.deploy(&model, &[("password", PASSWORD)]);
        sleep(Duration::from_millis(after_ms));
        machine.kill_daemon();
        machine.start_daemon();
        let label = "label=fizz.project=shop";
        // Old containers are stopped first, and then removed.
        machine.wait_until("all replicas run, and no other container exists", |machine| {
            let ids = machine.engine().docker(&["ps", "-aq", "--filter", label]);
            let counts = (machine.running("shop").len(), ids.lines().count());
            machine.is_ready("shop") && counts == (replicas + 1, replicas + 1)
        });
        let config = machine.engine().docker(&["exec", "shop-web-1", "cat", "/etc/shop.conf"]);
        assert_eq!(config, format!("open until {round}"));
    }
}

#[test]
fn a_daemon_killed_during_a_pull_continues_it_after_its_restart() {
    let mut machine = Machine::start();
    let image = machine.push_large_image();
    machine.deploy(
        &format!("name: remote\nservices: {{web: {{image: {image}, command: [sleep, '3600']}}}}"),
        &[],
    );
    machine.wait_until("it pulls", |machine| machine.activities("remote") == ["pulling"]);
    machine.kill_daemon();
    let image_ids = machine.engine().docker(&["images", "-q", &image]);
    assert!(image_ids.is_empty(), "the image was pulled before the daemon was killed");
    machine.start_daemon();
    machine.wait_until_ready("remote");
    let running = machine.running("remote");
    machine.kill_daemon();
    machine.start_daemon();
    machine.wait_until_ready("remote");
    assert_eq!((running.len(), machine.running("remote")), (1, running));
}

#[test]
fn the_daemon_survives_a_crash_and_a_hang_of_the_engine() {
    let machine = start_shop();
    let before = machine.running("shop");
    machine.engine().kill_daemon();
    machine.wait_until("the daemon reports it", |machine| machine.runtime_problem().is_some());
    machine.engine().start_daemon();
    machine
        .wait_until("the daemon reports no problem", |machine| machine.runtime_problem().is_none());
    machine.wait_until_ready("shop");
    assert_eq!(machine.running("shop"), before, "a container was restarted");

    machine.engine().set_frozen(true);
    machine.wait_until("the daemon reports it", |machine| machine.runtime_problem().is_some());
    let states = machine.states("shop");
    machine.engine().set_frozen(false);
    assert!(
        states.iter().all(|state| state == "healthy"),
        "the states of containers must not change while the engine hangs: {states:?}"
    );
    machine
        .wait_until("the daemon reports no problem", |machine| machine.runtime_problem().is_none());
    assert_eq!(machine.running("shop"), before, "a container was restarted");
}

#[test]
fn a_secret_is_only_in_memory_and_readable_only_in_its_container() {
    let machine = start_shop();
    let engine = machine.engine();
    let run_in_container =
        |script: &str| engine.docker(&["exec", "shop-web-1", "sh", "-c", script]);
    assert_eq!(run_in_container("cat /run/secrets/password"), PASSWORD);
    assert_eq!(run_in_container("stat -c '%a %u' /run/secrets/password"), "400 33");
    assert!(run_in_container("grep /run/secrets/password /proc/mounts").contains("tmpfs"));
    let container = engine.docker(&["inspect", "shop-web-1"]);
    assert!(!container.contains(PASSWORD));
    let files_with_password = engine.shell(&format!(
        "grep -rlF '{PASSWORD}' {} {} || true",
        machine.data_dir().display(),
        machine.log().display()
    ));
    assert_eq!(files_with_password, "");
    assert_eq!(engine.shell("stat -c %a /run/fizz/secrets"), "700");
    assert!(run_in_container("! touch /run/secrets/password 2>&1").contains("Read-only"));
}

#[test]
fn a_removed_project_leaves_nothing() {
    let machine = start_shop();
    machine.remove("shop");
    machine.wait_until("the containers are removed", |machine| machine.states("shop").is_empty());
    machine.wait_until("the deployment is removed", |machine| !machine.is_deployed("shop"));
    let engine = machine.engine();
    for args in [
        &["ps", "-aq", "--filter", "label=fizz.project=shop"][..],
        &["network", "ls", "-q", "--filter", "label=fizz.project=shop"],
        &["volume", "ls", "-q", "--filter", "label=fizz.project=shop"],
    ] {
        assert_eq!(engine.docker(args), "", "{args:?}");
    }
    let files =
        engine.shell(&format!("ls {}/configs /run/fizz/secrets", machine.data_dir().display()));
    assert!(files.lines().all(|file| file.is_empty() || file.ends_with(':')), "{files}");
}
