//! The `fizz` command.

use std::process::ExitCode;

fn main() -> ExitCode {
    fizz::run()
}
