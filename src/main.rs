//! The `fizz` command.

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    return fizz::entrypoint::run();
    #[cfg(not(target_os = "linux"))]
    return fizz::cli::run_client();
}
