//! A daemon whose disk is full or read-only. It refuses changes with the reason, keeps restarting containers, and accepts
//! changes again once the disk does.

use std::{os::unix::net::UnixStream, thread, time::Duration};

use super::machine::Machine;

/// A Compose file with a config of 300 kB, which does not fit into what is left of a full disk.
fn compose_file(replicas: u32) -> String {
    let filler = "x".repeat(300_000);
    format!(
        "name: shop\nservices: {{web: {{image: busybox, command: [sleep, '3600'], stop_grace_period: 100ms, restart: always, \
         deploy: {{replicas: {replicas}, update_config: {{monitor: 200ms}}}}, configs: [text]}}}}\nconfigs: {{text: {{content: '{filler}{replicas}'}}}}\n"
    )
}

fn deploy_on_small_disk() -> Machine {
    let machine = Machine::with_small_disk();
    machine.deploy(&compose_file(1), &[]);
    machine.wait_until_ready("shop");
    machine
}

/// Expects that changes are refused for this reason, and that a container that ends is restarted.
fn expect_refusals_and_restarts(machine: &Machine, reason: &str) {
    machine.wait_until("a change is refused with its reason", |machine| {
        // While the daemon restarts, its only error is that it stops.
        let error = machine.try_deploy(&compose_file(2), &[]).unwrap_err();
        error.contains(reason) && error.contains("can't save changes")
    });
    machine.wait_until("the container runs", |machine| machine.running("shop").len() == 1);
    let before = machine.running("shop");
    machine.engine().docker(&["kill", &before[0].1]);
    machine.wait_until("the container runs again", |machine| {
        let running = machine.running("shop");
        running.len() == 1 && running != before
    });
}

/// Expects that changes are accepted, and still there after a restart of the daemon.
fn expect_changes_accepted(machine: &mut Machine) {
    machine.wait_until("changes are accepted", |machine| {
        machine.try_deploy(&compose_file(3), &[]).is_ok()
    });
    machine.wait_until_ready("shop");
    assert_eq!(machine.running("shop").len(), 3);
    machine.kill_daemon();
    machine.start_daemon();
    machine.wait_until_ready("shop");
    assert_eq!(machine.running("shop").len(), 3, "the change was lost");
}

/// Expects that clients can connect at any time while `work` runs: the daemon restarts after a failed write, and its socket
/// must stay open.
fn expect_reachable_while(machine: &Machine, work: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let thread = scope.spawn(work);
        while !thread.is_finished() {
            UnixStream::connect(machine.socket()).unwrap();
            thread::sleep(Duration::from_millis(1));
        }
    });
}

#[test]
fn a_full_disk_refuses_changes_and_the_daemon_survives() {
    let mut machine = deploy_on_small_disk();
    let data = machine.data_dir();
    let data = data.display();
    expect_reachable_while(&machine, || {
        machine
            .engine()
            .shell(&format!("dd if=/dev/zero of={data}/fill bs=64k 2>/dev/null || true"));
        expect_refusals_and_restarts(&machine, "No space left on device");
    });
    machine.kill_daemon();
    machine.start_daemon();
    expect_refusals_and_restarts(&machine, "No space left on device");
    machine.engine().shell(&format!("rm {data}/fill"));
    expect_changes_accepted(&mut machine);
}

mod deep {
    use super::*;

    #[test]
    fn a_disk_that_became_read_only_refuses_changes_and_the_daemon_survives() {
        let mut machine = deploy_on_small_disk();
        let data = machine.data_dir();
        let data = data.display();
        machine.kill_daemon();
        machine.engine().shell(&format!("mount -o remount,ro {data}"));
        machine.start_daemon();
        expect_refusals_and_restarts(&machine, "Read-only file system");
        machine.engine().shell(&format!("mount -o remount,rw {data}"));
        expect_changes_accepted(&mut machine);
    }
}
