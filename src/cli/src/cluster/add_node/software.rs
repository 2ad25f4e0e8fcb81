//! Where `fizz node add` gets Fizz from: a file of the user, the cluster, or this binary.

use std::{fs, path::Path};

use fizz_client::Client;

use super::machine::{InstallFile, unix_text};
use crate::{edition::Edition, error::CliError};

const UNIT: &str = include_str!("../../../../../packaging/fizz.service");

/// The largest binary that is accepted from a node.
const BINARY_BYTES_MAX: usize = 1 << 30;

/// The first bytes of each kind of file, and its name for `install.sh`.
const KINDS: [(&[u8], &str); 3] =
    [(b"!<arch>\ndebian", "fizz.deb"), (b"\xed\xab\xee\xdb", "fizz.rpm"), (b"\x7fELF", "fizz")];

/// The files that install a package or a binary.
pub(super) fn from_file(path: &Path) -> Result<Vec<InstallFile>, CliError> {
    let content = fs::read(path).map_err(CliError::io(format!("can't read {}", path.display())))?;
    files_for(content).ok_or_else(|| {
        CliError::Usage(format!(
            "{} is not a .deb package, an .rpm package or a Linux binary",
            path.display()
        ))
    })
}

fn files_for(content: Vec<u8>) -> Option<Vec<InstallFile>> {
    let (_, name) = KINDS.into_iter().find(|(start, _)| content.starts_with(start))?;
    let unit = (name == "fizz").then(|| ("fizz.service", unix_text(UNIT).into_bytes()));
    Some([(name, content)].into_iter().chain(unit).collect())
}

/// The files that install the binary of the node that the client is connected to.
pub(super) async fn from_cluster(
    client: &Client,
    architecture: &str,
) -> Result<Vec<InstallFile>, CliError> {
    let version = client.version().await?;
    if version.architecture != architecture {
        let reason = format!("the cluster's binary is for {}", version.architecture);
        return Err(needs_package(&reason, architecture));
    }
    let binary = match client.download_fizz_binary().await {
        Err(CliError::Refused(problem)) if [404, 405].contains(&problem.status) => {
            let reason = format!("Fizz {} can't send its binary", version.version);
            return Err(needs_package(&reason, architecture));
        }
        response => response?.read_body(BINARY_BYTES_MAX).await?,
    };
    files_for(binary).ok_or_else(|| needs_package("the node sent no binary", architecture))
}

/// The files that install this binary.
pub(super) fn from_this_binary(
    edition: Edition,
    architecture: &str,
) -> Result<Vec<InstallFile>, CliError> {
    if edition == Edition::Client || std::env::consts::ARCH != architecture {
        let reason = "there is no cluster to copy Fizz from, and the machine can't run this binary as a node";
        return Err(needs_package(reason, architecture));
    }
    from_file(&std::env::current_exe().map_err(CliError::io("can't find the fizz binary"))?)
}

fn needs_package(reason: &str, architecture: &str) -> CliError {
    CliError::Failed(format!(
        "{reason}; specify a package or a binary for Linux on {architecture} with `--package`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_recognised_by_its_content() {
        let names = |content: &[u8]| {
            files_for(content.to_vec())
                .map(|files| files.iter().map(|file| file.0).collect::<Vec<_>>())
        };
        assert_eq!(names(b"!<arch>\ndebian-binary"), Some(vec!["fizz.deb"]));
        assert_eq!(names(b"\x7fELF\x02"), Some(vec!["fizz", "fizz.service"]));
        assert_eq!(names(b"MZ"), None);
    }
}
