//! The binary without the daemon and the lab.

use std::process::Command;

struct Outcome {
    is_success: bool,
    /// The command's output and messages.
    output: String,
}

fn run(args: &str) -> Outcome {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fizz-client"));
    command.env_remove("FIZZ_CONTEXT").env("FIZZ_HOST", "/nonexistent/fizz.sock");
    let output = command.args(args.split(' ')).output().expect("the binary runs");
    Outcome {
        is_success: output.status.success(),
        output: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into(),
    }
}

#[test]
fn the_commands_of_a_node_are_hidden_and_explained() {
    let help = run("--help").output;
    assert!(help.contains("\n  forward ") && help.contains("\n  version "), "{help}");
    for name in ["daemon", "lab", "reset"] {
        assert!(!help.contains(&format!("\n  {name} ")), "{help}");
    }
    for args in ["daemon --config x", "lab up", "lab --help", "reset", "doctor --local"] {
        let Outcome { is_success, output } = run(args);
        assert!(!is_success && output.contains("only a client"), "{args}: {output}");
    }
}

#[test]
fn it_is_never_sent_to_a_cluster() {
    let Outcome { is_success, output } = run("cluster upgrade");
    assert!(!is_success && output.contains("`--file`"), "{output}");
    // Daemons check this, if someone passes the client to `--file`.
    assert!(!run("--version").output.starts_with("fizz "));
}
