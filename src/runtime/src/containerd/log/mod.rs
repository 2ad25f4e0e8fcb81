//! The logs of containers, as files.
//!
//! containerd stores no logs. It starts a program for each container, which reads the container's output (containerd's
//! documentation of runtime v2, "binary"). That program is Fizz itself. So logs are also written while the daemon does
//! not run. The files have the format of Kubernetes's container runtimes (CRI: time, stream, tag, text), with an
//! additional tag for the end of a process's output.

mod entry;
mod lock;
mod reader;
mod writer;

use std::{fs, io, path::Path};

use nix::sys::stat::Mode;

pub(super) use self::writer::{start_log_writer, write_log};
pub(super) use self::{
    entry::EntryTag,
    lock::has_writer,
    reader::{EntryReader, lines},
};

use fizz_model::{spec::LoggingSpec, url::percent_encode_path};

use super::{
    errors::unsupported,
    metadata::{ContainerMetadata, LogSettings},
};
use crate::{RuntimeError, log_rotation};

/// The hidden argument that runs Fizz as the log writer.
pub(super) const WRITE_LOG_ARGUMENT: &str = "container-log";
/// The hidden argument that makes Fizz start the log writer in the background.
pub(super) const START_LOG_WRITER_ARGUMENT: &str = "container-log-beside";

/// The files in a container's directory: the log, its settings, its lock, and the pipes of the process.
pub(super) const LOG_FILE: &str = "log";
const SETTINGS_FILE: &str = "log.json";
const LOCK_FILE: &str = "log.lock";
pub(super) const STDIN_PIPE: &str = "stdin";
/// A file that exists if standard input is closed when the first attached client detaches.
const STDIN_ONCE_FILE: &str = "stdin.once";
pub(super) const STDOUT_PIPE: &str = "stdout";
pub(super) const STDERR_PIPE: &str = "stderr";

/// The log settings of a container, from `logging` of its service.
pub(super) fn log_settings(logging: Option<&LoggingSpec>) -> Result<LogSettings, RuntimeError> {
    let mut settings = LogSettings {
        is_kept: true,
        bytes_max: Some(log_rotation::FILE_BYTES_MAX),
        files_max: log_rotation::FILES_MAX,
    };
    let Some(logging) = logging else { return Ok(settings) };
    match logging.driver.as_deref() {
        // With a size of the service's own, `json-file` keeps one file by default.
        None | Some("" | "json-file") if logging.options.contains_key("max-size") => {
            settings.files_max = 1;
        }
        None | Some("" | "json-file" | "local") => {}
        Some("none") => settings.is_kept = false,
        Some(other) => {
            let instead = "use `json-file`, `local` or `none`, or run this on a node with Docker";
            return Err(unsupported(format!("logging driver `{other}`"), instead));
        }
    }
    for (name, value) in &logging.options {
        let invalid = |form: &str| RuntimeError::Failed {
            operation: format!("read `logging.options.{name}: {value}`"),
            why: format!("write it as `{form}`"),
        };
        match name.as_str() {
            "max-size" if value == "-1" => settings.bytes_max = None,
            "max-size" => {
                settings.bytes_max = Some(parse_size(value).ok_or_else(|| invalid("10m"))?)
            }
            "max-file" => {
                let count = value.parse().ok().filter(|n| (1..=1000).contains(n));
                settings.files_max = count.ok_or_else(|| invalid("3"))?;
            }
            _ => {
                let instead = "use `max-size` and `max-file`";
                return Err(unsupported(format!("logging option `{name}`"), instead));
            }
        }
    }
    Ok(settings)
}

/// Parses a size in bytes: `10m`, `512k`, `1g`, `4096`.
fn parse_size(text: &str) -> Option<u64> {
    let lower = text.trim().to_ascii_lowercase();
    let lower = lower.strip_suffix('b').unwrap_or(&lower);
    let (number, shift) = match lower.as_bytes().last()? {
        b'k' => (&lower[..lower.len() - 1], 10),
        b'm' => (&lower[..lower.len() - 1], 20),
        b'g' => (&lower[..lower.len() - 1], 30),
        _ => (lower, 0),
    };
    number.parse::<u64>().ok()?.checked_mul(1 << shift).filter(|n| *n > 0)
}

/// Creates the files for a container's input and output.
pub(super) fn create_files(directory: &Path, metadata: &ContainerMetadata) -> io::Result<()> {
    fs::write(directory.join(SETTINGS_FILE), serde_json::to_vec(&metadata.log)?)?;
    if metadata.stdin_once {
        fs::write(directory.join(STDIN_ONCE_FILE), "")?;
    }
    fs::write(directory.join(LOCK_FILE), "")?;
    fs::write(directory.join(LOG_FILE), "")?;
    for pipe in [STDIN_PIPE, STDOUT_PIPE, STDERR_PIPE] {
        nix::unistd::mkfifo(&directory.join(pipe), Mode::S_IRUSR | Mode::S_IWUSR)?;
    }
    Ok(())
}

/// The addresses of a process's input and output, in containerd's format.
pub(super) struct StdioAddresses {
    pub(super) stdin: String,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// Whether a container's output reaches the log writer through named pipes. Normally containerd's shim starts the
/// writer from a `binary://` URI, but that mode supports standard input only with a terminal.
pub(super) fn uses_pipes(metadata: &ContainerMetadata) -> bool {
    metadata.stdin && !metadata.terminal
}

pub(super) fn stdio_addresses(
    directory: &Path,
    program: &Path,
    metadata: &ContainerMetadata,
) -> StdioAddresses {
    let path = |name: &str| directory.join(name).display().to_string();
    let stdin = if metadata.stdin { path(STDIN_PIPE) } else { String::new() };
    if uses_pipes(metadata) {
        return StdioAddresses { stdin, stdout: path(STDOUT_PIPE), stderr: path(STDERR_PIPE) };
    }
    let log_writer = format!(
        "binary://{}?{WRITE_LOG_ARGUMENT}={}",
        percent_encode_path(&program.display().to_string()),
        percent_encode_path(&directory.display().to_string())
    );
    let stderr = if metadata.terminal { String::new() } else { log_writer.clone() };
    StdioAddresses { stdin, stdout: log_writer, stderr }
}

/// The field `hooks` of a container's spec. The OCI runtime runs the hook at every start, and it starts the log writer.
pub(super) fn hooks(directory: &Path, program: &Path) -> serde_json::Value {
    let args = ["fizz", START_LOG_WRITER_ARGUMENT, &directory.display().to_string()];
    serde_json::json!({ "createRuntime": [{ "path": program, "args": args, "timeout": 10 }] })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_docker_reads_them() {
        for (text, size) in
            [("10m", Some(10 << 20)), ("1kb", Some(1024)), ("7", Some(7)), ("x", None), ("0", None)]
        {
            assert_eq!(parse_size(text), size, "{text}");
        }
    }

    #[test]
    fn unsupported_log_options_are_refused() {
        let logging = |driver: &str, option: &str| LoggingSpec {
            driver: Some(driver.to_owned()),
            options: [(option.to_owned(), "3".to_owned())].into(),
        };
        assert_eq!(log_settings(Some(&logging("json-file", "max-file"))).unwrap().files_max, 3);
        assert!(log_settings(Some(&logging("syslog", "max-file"))).is_err());
        assert!(
            log_settings(Some(&logging("json-file", "tag")))
                .unwrap_err()
                .to_string()
                .contains("`tag`")
        );
    }
}
