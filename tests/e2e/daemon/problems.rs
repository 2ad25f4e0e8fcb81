//! What only a daemon's own machine knows reaches the status: full disks with data, and failed hooks.

use serde_json::Value;

use super::machine::{Machine, request};

/// The problems of a kind in the status.
fn problems(machine: &Machine, kind: &str) -> Vec<Value> {
    let status = request(&machine.socket(), "GET", "/v1/status", None).unwrap();
    let all = status["problems"].as_array().unwrap();
    all.iter().filter(|problem| problem["kind"] == kind).cloned().collect()
}

#[test]
fn full_disks_of_bind_mounts_and_volumes_are_in_the_status_and_the_doctor() {
    let machine = Machine::start();
    let directory = machine.engine().dir().display().to_string();
    for name in ["bind", "bound", "read"] {
        let path = format!("{directory}/{name}");
        let mount = format!("mkdir {path} && mount -t tmpfs -o size=64k,nr_inodes=8 none {path}");
        machine.engine().shell(&mount);
    }
    machine.engine().shell(&format!("head -c 64k /dev/zero > {directory}/read/f"));
    // Podman 4.3 takes the option `size` for a quota, also of a tmpfs.
    let file = format!(
        r#"
name: shop
services:
  db:
    image: busybox
    command: [sh, -c, "cat /dev/zero > /a/f; cd /b; touch 1 2 3 4 5 6 7 8; cat /dev/zero > /c/f; sleep 3600"]
    stop_signal: SIGKILL
    volumes: ["{directory}/bind:/a", "bound:/b", "device:/c", "{directory}/read:/d:ro"]
volumes:
  bound: {{driver_opts: {{type: none, o: bind, device: {directory}/bound}}}}
  device: {{driver_opts: {{type: tmpfs, device: tmpfs, o: nr_blocks=16}}}}
"#
    );
    machine.deploy(&file, &[]);
    let expected = [
        format!("is full ({directory}/bind)"),
        format!("has no inodes left ({directory}/bound)"),
        "shop_device/_data)".to_owned(),
    ];
    let has_all = |document: String| {
        expected.iter().all(|text| document.contains(text))
            && !document.contains(&format!("{directory}/read"))
    };
    machine.wait_until("the status names the three disks", |machine| {
        has_all(Value::from(problems(machine, "disk_full")).to_string())
    });
    let examination = request(&machine.socket(), "GET", "/v1/doctor", None).unwrap();
    assert!(has_all(examination.to_string()), "{examination}");
}

#[test]
fn a_failed_pre_stop_hook_is_a_notice_unless_it_ended_with_its_container() {
    let machine = Machine::start();
    let file = |version: u32| {
        format!(
            r#"
name: shop
x-app: &app
  image: busybox
  command: [sh, -c, "trap exit TERM; sleep 360{version} & wait"]
  deploy: {{update_config: {{monitor: 200ms}}}}
  x-fizz: {{ingress: {{drain: 0s}}}}
services:
  fails:
    <<: *app
    secrets: [password]
    pre_stop: [{{command: [sh, -c, "cat /run/secrets/password; exit 3"]}}]
  hangs: {{<<: *app, pre_stop: [{{command: [sleep, "60"]}}], stop_grace_period: 1s}}
  quits: {{<<: *app, pre_stop: [{{command: [sh, -c, "kill 1; sleep 60"]}}], stop_grace_period: 1m}}
  works: {{<<: *app, pre_stop: [{{command: ["true"]}}]}}
secrets: {{password: {{environment: SHOP_PASSWORD}}}}
"#
        )
    };
    let secrets = [("password", "correct horse")];
    machine.deploy(&file(1), &secrets);
    machine.wait_until_ready("shop");
    let before = machine.running("shop");
    machine.deploy(&file(2), &secrets);
    machine.wait_until("all containers are replaced", |machine| {
        let running = machine.running("shop");
        running.len() == 4 && running.iter().all(|it| !before.contains(it))
    });

    let notices = problems(&machine, "hook_failed");
    let causes: Vec<&str> = notices.iter().map(|it| it["cause"].as_str().unwrap()).collect();
    let [failed, timed_out] = causes[..] else { panic!("{causes:?}") };
    assert!(failed.ends_with("exited with status 3: [secret]"), "{failed}");
    assert!(timed_out.ends_with("`sleep 60` did not end within 1s"), "{timed_out}");

    machine.remove("shop");
    machine.wait_until("the notices are gone", |it| problems(it, "hook_failed").is_empty());
}
