//! What happens to a command when its client is gone. Each `sleep` is known by its number of seconds.

use super::*;
use crate::harness::TerminalWindow;

const FILE: &str = "services: {web: {image: busybox, command: [sleep, '1000'], tty: true, stdin_open: true, \
                    stop_grace_period: 0s}}";

impl Stack {
    fn open_terminal(&self, args: &[&str]) -> TerminalWindow {
        TerminalWindow::open(&self.command(&machine().socket(), args))
    }

    fn wait_for_processes(&self, expected: &[&str]) {
        let processes = || processes(engine(), &format!("{}-web-1", self.project));
        assert!(poll_until(|| processes() == expected), "{:?} is not {expected:?}", processes());
    }
}

/// The sorted command lines of the interactive shells and the `sleep` commands in a container.
fn processes(engine: &Engine, container: &str) -> Vec<String> {
    let listed = engine.docker(&["exec", container, "ps", "-o", "args"]);
    let is_wanted = |line: &&str| line.starts_with("sleep ") || line.starts_with("sh -i");
    let mut lines: Vec<String> = listed.lines().filter(is_wanted).map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn a_closed_terminal_ends_its_shell_and_its_foreground_command_and_nothing_else() {
    let stack = Stack::new("hangup", FILE);
    stack.up();
    let attached = stack.open_terminal(&["attach", "web"]);
    let piped = stack.open_terminal(&["exec", "-T", "web", "sleep", "1001"]);
    stack.fizz(&["exec", "--detach", "web", "sleep", "1002"]).expect_success();
    let other = stack.open_terminal(&["exec", "web", "sleep", "1003"]);
    let mut shell = stack.open_terminal(&["exec", "web", "sh", "-i"]);
    // The first command does what `nohup` does, which this image lacks.
    shell.type_keys("(trap '' HUP; exec sleep 1004) &\nsleep 1005 | sleep 1006; sleep 1007\n");
    let lasting = ["sleep 1000", "sleep 1001", "sleep 1002", "sleep 1003", "sleep 1004"];
    stack.wait_for_processes(&[&["sh -i"][..], &lasting, &["sleep 1005", "sleep 1006"]].concat());

    drop((attached, piped, shell));
    stack.wait_for_processes(&lasting);
    drop(other);
    stack.wait_for_processes(&["sleep 1000", "sleep 1001", "sleep 1002", "sleep 1004"]);
    stack.down();
}

#[test]
fn the_foreground_command_is_hung_up_even_if_its_shell_survives() {
    let stack = Stack::new("trapped", FILE);
    stack.up();
    let script = "trap 'touch /tmp/hung-up' HUP; sleep 1001; sleep 1002";
    let terminal = stack.open_terminal(&["exec", "--user", "1234", "web", "sh", "-c", script]);
    stack.wait_for_processes(&["sleep 1000", "sleep 1001"]);
    drop(terminal);
    stack.wait_for_processes(&["sleep 1000", "sleep 1002"]);
    stack.exec("web-1", "test -e /tmp/hung-up");
    stack.down();
}

#[test]
fn the_detach_keys_leave_a_command_running() {
    let stack = Stack::new("detach-keys", FILE);
    stack.up();
    let mut detached = stack.open_terminal(&["exec", "web", "sh", "-i"]);
    detached.type_keys("sleep 1001\n");
    let closed = stack.open_terminal(&["exec", "web", "sleep", "1002"]);
    stack.wait_for_processes(&["sh -i", "sleep 1000", "sleep 1001", "sleep 1002"]);
    detached.type_keys("\x10\x11");
    assert!(poll_until(|| detached.has_ended()));
    // Once this later hang-up has happened, one of the detached terminal would have happened, too.
    drop(closed);
    stack.wait_for_processes(&["sh -i", "sleep 1000", "sleep 1001"]);
    stack.down();
}

#[test]
fn a_daemon_that_stops_hangs_up_its_terminals() {
    let mut machine = Machine::start();
    machine.deploy(&format!("name: shop\n{FILE}"), &[]);
    machine.wait_until_ready("shop");
    let mut exec = Command::new(env!("CARGO_BIN_EXE_fizz"));
    exec.env("FIZZ_HOST", format!("unix://{}", machine.socket().display()));
    let _terminal = TerminalWindow::open(exec.args(["-p", "shop", "exec", "web", "sleep", "1001"]));
    let running = |machine: &Machine| processes(machine.engine(), "shop-web-1");
    machine.wait_until("the command runs", |it| running(it) == ["sleep 1000", "sleep 1001"]);
    machine.stop_daemon();
    machine.wait_until("the command has ended", |it| running(it) == ["sleep 1000"]);
}
