//! Verifies a backup by restoring it into a directory of the daemon, and reading all of it.

use fizz_storage::restic::Restic;

use super::{context::Context, error::BackupError, restore::remove_staging};
use crate::{host::file_systems::spare_bytes, persistence::disk};

/// Verifies a snapshot whose files have this size. Returns a warning if it could only be read, and not restored.
pub(super) async fn verify(
    context: &Context,
    restic: &Restic,
    snapshot: &str,
    bytes: u64,
) -> Result<Option<String>, BackupError> {
    let directory = &context.verification_dir;
    remove_staging(directory).await;
    disk::make_directory(directory, 0o700)?;
    let verified = async {
        if bytes <= spare_bytes(directory).map_err(BackupError::io("measure", directory))? {
            restic.restore(snapshot, directory).await?;
            return Ok(None);
        }
        restic.read(snapshot).await?;
        Ok(Some(format!(
            "the whole backup was read, but it was not restored because {} has too little free space",
            directory.display()
        )))
    };
    let result = verified.await;
    remove_staging(directory).await;
    result
}
