//! Checks whether a binary may run on this node: its minisign signature, and whether it is Fizz for this machine's
//! architecture.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    process::{Output, Stdio},
    time::Duration,
};

use fizz_model::BlobDigest;
use minisign_verify::{PublicKey, Signature};
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

use super::{BinaryStore, tasks};

/// How long a binary may take to print its version.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two attempts to execute a file that another process has open for writing.
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(50);

/// How many bytes are read at a time.
const CHUNK_BYTES: usize = 1 << 20;

impl BinaryStore {
    /// Checks a binary, and returns the version that it prints. It is executed only after its signature is verified.
    /// Without trusted keys no signature is needed, as the replicated record of the upgrade has the binary's digest.
    pub(crate) async fn check(
        &self,
        binary: BlobDigest,
        signature: Option<&str>,
        keys: &[PublicKey],
    ) -> Result<String, String> {
        let path = self.path(binary);
        if !keys.is_empty() {
            let text = signature.ok_or(
                "the binary is not signed, and this node requires a signature (`upgrades.trusted_keys`); sign it with \
                 `minisign -S`",
            )?;
            let text = text.to_owned();
            let keys = keys.to_vec();
            let path = path.clone();
            let checked = tasks::blocking(move || {
                let file = File::open(&path).map_err(|error| error.to_string())?;
                check_signature(file, &text, &keys)
            });
            checked.await.map_err(|error| error.to_string())??;
        }
        let answer = match timeout(ANSWER_TIMEOUT, ask_version(&path)).await {
            Ok(answer) => {
                answer.map_err(|why| format!("the binary does not run on this machine: {why}"))?
            }
            Err(_) => return Err("the binary did not report its version".to_owned()),
        };
        let text = String::from_utf8_lossy(&answer.stdout);
        match text.trim().strip_prefix("fizz ") {
            Some(version) if answer.status.success() => Ok(version.to_owned()),
            Some(_) | None => Err("the binary is not Fizz".to_owned()),
        }
    }
}

/// Runs a binary with `--version`. Retries on `ETXTBSY`: a child that was forked while the file was being written
/// keeps the file open until it calls exec.
async fn ask_version(binary: &Path) -> io::Result<Output> {
    let mut command = Command::new(binary);
    command.arg("--version").env_clear().stdin(Stdio::null()).kill_on_drop(true);
    loop {
        match command.output().await {
            Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy => {
                sleep(BUSY_RETRY_DELAY).await
            }
            answer => return answer,
        }
    }
}

/// Checks that one of the keys has made the signature.
fn check_signature(mut file: impl Read, text: &str, keys: &[PublicKey]) -> Result<(), String> {
    let signature = Signature::decode(text)
        .map_err(|error| format!("can't read the binary's signature: {error}"))?;
    let verifiers = keys.iter().map(|key| key.verify_stream(&signature));
    let mut verifiers: Vec<_> = verifiers.filter_map(Result::ok).collect();
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = file.read(&mut chunk).map_err(|error| error.to_string())?;
        if read == 0 {
            break;
        }
        for verifier in &mut verifiers {
            verifier.update(chunk.get(..read).unwrap_or_default());
        }
    }
    if verifiers.iter_mut().any(|verifier| verifier.finalize().is_ok()) {
        return Ok(());
    }
    Err("the binary is not signed by a key that this node trusts (`upgrades.trusted_keys`)"
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of `minisign-verify`: a signature of the text `test`.
    const KEY: &str = "RWQf6LRCGA9i53mlYecO4IzT51TGPpvWucNSCh1CBM0QTaLn73Y7GFO3";
    const SIGNATURE: &str = "untrusted comment: signature from minisign secret key
RUQf6LRCGA9i559r3g7V1qNyJDApGip8MfqcadIgT9CuhV3EMhHoN1mGTkUidF/z7SrlQgXdy8ofjb7bNJJylDOocrCo8KLzZwo=
trusted comment: timestamp:1556193335\tfile:test
y/rUw2y8/hOUYjZU71eHp/Wo1KZ40fGy2VJEDl34XMJM+TX48Ss/17u3IvIfbVR1FkZZSNCisQbuQY+bHwhEBg==";

    #[test]
    fn only_a_signature_of_a_trusted_key_is_accepted() {
        let key = PublicKey::from_base64(KEY).unwrap();
        assert_eq!(check_signature(&b"test"[..], SIGNATURE, std::slice::from_ref(&key)), Ok(()));
        let changed = check_signature(&b"Test"[..], SIGNATURE, std::slice::from_ref(&key));
        assert!(changed.unwrap_err().contains("not signed by a key that this node trusts"));
        let unreadable = check_signature(&b"test"[..], "signed", &[key]);
        assert!(unreadable.unwrap_err().contains("can't read the binary's signature"));
        assert!(check_signature(&b"test"[..], SIGNATURE, &[]).is_err());
    }
}
