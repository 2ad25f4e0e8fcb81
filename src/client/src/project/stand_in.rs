//! Recognizes the files of a commit that only stand for their content. In a checkout, a tool would have replaced them.

use std::{fs, path::Path};

use serde_json::Value;

/// See `docs/spec.md` of Git LFS.
const LFS_VERSION: &[u8] = b"version https://git-lfs.github.com/spec/v1\n";
const LFS_POINTER_BYTES_MAX: usize = 1024;

const GIT_CRYPT_HEADER: &[u8] = b"\0GITCRYPT\0";

/// What a commit has in place of a file's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandIn {
    /// The pointer to a file in Git LFS.
    LfsPointer,
    /// The ciphertext of SOPS, in any of its formats.
    Sops,
    /// The ciphertext of git-crypt.
    GitCrypt,
}

impl StandIn {
    /// What a file with these bytes is, unless it is its own content.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Option<Self> {
        if bytes.starts_with(LFS_VERSION) && bytes.len() < LFS_POINTER_BYTES_MAX {
            Some(Self::LfsPointer)
        } else if bytes.starts_with(GIT_CRYPT_HEADER) {
            Some(Self::GitCrypt)
        } else {
            str::from_utf8(bytes).is_ok_and(is_sops_file).then_some(Self::Sops)
        }
    }

    /// What is wrong and what to do, as the rest of a sentence that begins with the file.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Self::LfsPointer => {
                "is stored in Git LFS, which Fizz does not support; commit the file itself"
            }
            Self::Sops => {
                "is encrypted with SOPS, which only a source of `fizz git add` decrypts, and only in `secrets` and \
                 `env_file`; move it to `secrets`, with the path in the container as its `target`"
            }
            Self::GitCrypt => {
                "is encrypted with git-crypt, which Fizz does not support; use SOPS or `fizz secret create`"
            }
        }
    }
}

/// Reads a mounted file of the repository at `root`. Fails if it only stands for its content.
pub(super) fn read_content(file: &Path, root: &Path) -> Result<Vec<u8>, String> {
    let name = file.strip_prefix(root).unwrap_or(file).display();
    let content = fs::read(file).map_err(|error| format!("can't read `{name}`: {error}"))?;
    match StandIn::of(&content) {
        Some(stand_in) => Err(format!("`{name}` {}", stand_in.explanation())),
        None => Ok(content),
    }
}

/// Whether a text has the metadata of SOPS as dotenv, YAML, INI or JSON.
fn is_sops_file(text: &str) -> bool {
    if !text.contains("ENC[AES256_GCM,") {
        return false;
    }
    let mut lines = text.lines().map(str::trim_end);
    lines.any(|line| line.starts_with("sops_mac=ENC[") || ["sops:", "[sops]"].contains(&line))
        || text.parse::<Value>().is_ok_and(|document| document["sops"]["mac"].is_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pointers_and_ciphertexts_are_recognized_but_texts_about_them_are_not() {
        let pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:4d7a\nsize 12345\n";
        let mac = "ENC[AES256_GCM,data:AA==,iv:AA==,tag:AA==,type:str]";
        for (text, expected) in [
            (pointer.to_owned(), Some(StandIn::LfsPointer)),
            (format!("A pointer begins with\n{pointer}"), None),
            ("\0GITCRYPT\0nonce".to_owned(), Some(StandIn::GitCrypt)),
            (format!("sops_mac={mac}\n"), Some(StandIn::Sops)),
            (format!("sops:\n    mac: {mac}\n"), Some(StandIn::Sops)),
            (format!("[sops]\nmac = {mac}\n"), Some(StandIn::Sops)),
            (format!(r#"{{"sops": {{"mac": "{mac}"}}}}"#), Some(StandIn::Sops)),
            (format!("A value looks like {mac}\n"), None),
            ("sops:\n  enabled: true\n".to_owned(), None),
        ] {
            assert_eq!(StandIn::of(text.as_bytes()), expected, "{text}");
        }
    }
}
