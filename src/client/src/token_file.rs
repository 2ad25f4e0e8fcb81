//! Reads tokens and secrets from files and from standard input.

use std::{fs::File, io::Read, path::Path};

use crate::error::Error;

/// The maximum number of bytes that are read of a token or secret.
const TOKEN_BYTES_MAX: u64 = 4096;

/// Reads a token or secret from a file.
pub fn read_token_file(path: &Path) -> Result<String, Error> {
    read_credential_file(path, "a token")
}

/// Reads a token or secret. `name` is the name of the source in errors.
pub fn read_token(source: impl Read, name: &str) -> Result<String, Error> {
    read_credential(source, name, "a token")
}

/// Reads a credential from a file. `kind` is what errors call it.
pub fn read_credential_file(path: &Path, kind: &str) -> Result<String, Error> {
    let file = File::open(path).map_err(Error::io(format!("can't read {}", path.display())))?;
    read_credential(file, &path.display().to_string(), kind)
}

/// Reads a credential. `name` is the name of the source in errors, and `kind` what they call the credential.
pub fn read_credential(source: impl Read, name: &str, kind: &str) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let result = source.take(TOKEN_BYTES_MAX).read_to_end(&mut bytes);
    result.map_err(Error::io(format!("can't read {name}")))?;
    let text = fizz_compose::text::decode_whole(&bytes)
        .map_err(|_| Error::Usage(format!("{name} is not a text file: expected {kind}")))?;
    let text = text.trim();
    if text.is_empty() {
        return Err(Error::Usage(format!("{name} is empty: expected {kind}")));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_may_be_saved_by_powershell_or_notepad() {
        for saved in [&b"\xff\xfef\0z\0\r\0\n\0"[..], b"\xef\xbb\xbffz\r\n"] {
            assert_eq!(read_token(saved, "file").unwrap(), "fz");
        }
    }

    #[test]
    fn a_token_is_read_without_white_space_around_it() {
        assert_eq!(read_token(" T\n".as_bytes(), "it").unwrap(), "T");
        let empty = read_token("\n".as_bytes(), "token.txt").unwrap_err().to_string();
        assert_eq!(empty, "token.txt is empty: expected a token");
        let missing = read_token_file(Path::new("/no/such/file")).unwrap_err().to_string();
        assert!(missing.starts_with("can't read /no/such/file: "), "{missing}");
    }
}
