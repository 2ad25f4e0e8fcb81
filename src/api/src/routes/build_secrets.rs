//! Takes the secrets of a build off the front of its archive, and keeps them out of its output. They stay in memory.

use std::io;

use bytes::Bytes;
use fizz_model::SecretTexts;
use fizz_wire::{self as wire, BuildSecrets};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio::io::AsyncReadExt;
use tokio_util::io::StreamReader;
use zeroize::Zeroizing;

use crate::problem::{ApiError, ApiResult};

/// The largest file of secrets.
const FILE_BYTES_MAX: usize = 16 << 20;

/// The unit of a tar archive. A header is one block.
const BLOCK_BYTES: usize = 512;

type Archive = BoxStream<'static, io::Result<Bytes>>;

/// Splits an archive into the secrets in its first file, and the archive of its other files.
pub(super) async fn split(archive: Archive) -> ApiResult<(BuildSecrets, Archive)> {
    let incomplete = |error: io::Error| ApiError::IncompleteBody(error.to_string());
    // The parser's error is left out, as it could quote a secret.
    let invalid = || {
        let path = BuildSecrets::PATH;
        ApiError::Body(format!(
            "its first file must be `{path}`, with `project` and `values` in JSON"
        ))
    };
    let mut reader = StreamReader::new(archive);
    let mut header = tar::Header::new_old();
    reader.read_exact(header.as_mut_bytes()).await.map_err(incomplete)?;
    if *header.path_bytes() != *BuildSecrets::PATH.as_bytes() {
        return Err(invalid());
    }
    let size = header.entry_size().map_err(|_| invalid())?;
    let size = usize::try_from(size).ok().filter(|size| *size <= FILE_BYTES_MAX);
    let size = size.ok_or(ApiError::TooLarge(FILE_BYTES_MAX))?;
    let mut blocks = Zeroizing::new(vec![0; size.next_multiple_of(BLOCK_BYTES)]);
    reader.read_exact(&mut blocks).await.map_err(incomplete)?;
    let secrets = serde_json::from_slice(&blocks[..size]).map_err(|_| invalid())?;
    let (rest, unread) = reader.into_inner_with_chunk();
    Ok((secrets, stream::iter(unread.map(Ok)).chain(rest).boxed()))
}

/// A function that removes the secrets from a step of the build.
pub(super) fn redactor(
    secrets: &BuildSecrets,
) -> impl Fn(wire::Progress) -> wire::Progress + use<> {
    let texts = SecretTexts::of_values(secrets.values.values().map(|value| value.0.as_slice()));
    move |mut step| {
        texts.redact(&mut step.status);
        if let Some(error) = &mut step.error {
            texts.redact(&mut error.detail);
        }
        step
    }
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    const SECRETS: &str = r#"{"project": "shop", "values": {"npm": "hunter2"}}"#;

    fn archive(files: &[(&str, &str)]) -> Vec<u8> {
        let mut tar = tar::Builder::new(vec![]);
        for (path, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            tar.append_data(&mut header, path, text.as_bytes()).unwrap();
        }
        tar.into_inner().unwrap()
    }

    fn in_chunks(bytes: &[u8], size: usize) -> Archive {
        let chunks: Vec<_> = bytes.chunks(size).map(|it| Ok(Bytes::copy_from_slice(it))).collect();
        stream::iter(chunks).boxed()
    }

    #[tokio::test]
    async fn the_context_is_the_archive_without_the_secrets() {
        let dockerfile = ("Dockerfile", "FROM a");
        let whole = archive(&[(BuildSecrets::PATH, SECRETS), dockerfile]);
        for size in [1, 500, BLOCK_BYTES, whole.len()] {
            let (secrets, context) = split(in_chunks(&whole, size)).await.unwrap();
            assert_eq!(*secrets.values["npm"].0, b"hunter2");
            let context: Vec<Bytes> = context.try_collect().await.unwrap();
            assert_eq!(context.concat(), archive(&[dockerfile]));
        }
    }

    #[tokio::test]
    async fn another_beginning_is_refused_without_quoting_it() {
        let mut huge = tar::Header::new_gnu();
        huge.set_path(BuildSecrets::PATH).unwrap();
        huge.set_size(1 << 40);
        for bytes in [
            archive(&[("Dockerfile", SECRETS)]),
            archive(&[(BuildSecrets::PATH, r#"{"project": "shop", "values": "hunter2"}"#)]),
            archive(&[(BuildSecrets::PATH, SECRETS)])[..600].to_vec(),
            huge.as_bytes().to_vec(),
        ] {
            let error = split(in_chunks(&bytes, 100)).await.map(drop).unwrap_err();
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
