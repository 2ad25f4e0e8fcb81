//! The client without the daemon and the lab, as `fizz` is on macOS and Windows. This binary lets Linux run it, too.

fn main() -> std::process::ExitCode {
    fizz_cli::run_client()
}
