//! Stores in temporary directories, and images for them, for the tests of this layer.

use std::{
    fs,
    io::Write,
    ops::Deref,
    path::PathBuf,
    process::{Command, Stdio},
    sync::atomic::{AtomicU32, Ordering},
};

use fizz_model::registry::oci::{OCI_INDEX, OCI_MANIFEST};
use serde_json::{Value, json};

use super::{Digest, store::Store};

/// A store whose directory is removed with it.
pub(super) struct TestStore {
    pub(super) directory: PathBuf,
    store: Store,
}

impl TestStore {
    pub(super) fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("fizz-registry-{}-{number}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        Self { store: Store::open(&directory).unwrap(), directory }
    }

    pub(super) fn blob_path(&self, digest: &Digest) -> PathBuf {
        self.directory.join("blobs").join(digest.hex())
    }

    /// The number of files in one of the store's folders.
    pub(super) fn count(&self, folder: &str) -> usize {
        fs::read_dir(self.directory.join(folder)).unwrap().count()
    }

    /// Stores a blob, and returns its descriptor.
    fn put(&self, bytes: &[u8]) -> Value {
        json!({ "digest": self.blobs.put(bytes).unwrap().digest(), "size": bytes.len() })
    }

    fn add_document(&self, document: &Value) -> Digest {
        let pin = self.blobs.put(document.to_string().as_bytes()).unwrap();
        self.add(pin.digest()).unwrap();
        pin.digest().clone()
    }

    /// Stores an image with these layers.
    pub(super) fn add_image(&self, architecture: &str, layers: &[&[u8]]) -> Digest {
        let diff_ids: Vec<Digest> = layers.iter().map(|layer| Digest::of(layer)).collect();
        let config = json!({ "os": "linux", "architecture": architecture, "rootfs": { "diff_ids": diff_ids } });
        self.add_document(&json!({
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "config": self.put(config.to_string().as_bytes()),
            "layers": layers.iter().map(|layer| self.put(layer)).collect::<Value>(),
        }))
    }

    pub(super) fn add_index(&self, manifests: &[&Digest]) -> Digest {
        let descriptor =
            |digest| json!({ "digest": digest, "size": self.blobs.size(digest).unwrap() });
        let manifests: Value = manifests.iter().copied().map(descriptor).collect();
        self.add_document(
            &json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": manifests }),
        )
    }

    /// Changes one byte of a blob's file.
    pub(super) fn corrupt(&self, digest: &Digest) {
        let mut bytes = fs::read(self.blob_path(digest)).unwrap();
        bytes[10] ^= 1;
        fs::write(self.blob_path(digest), bytes).unwrap();
    }
}

impl Deref for TestStore {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.store
    }
}

impl Drop for TestStore {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.directory).ok();
    }
}

/// Bytes that do not compress, the same for the same seed.
pub(super) fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        bytes.extend_from_slice(&fizz_model::mix(seed << 32 | bytes.len() as u64).to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

/// Passes bytes through a program.
pub(super) fn filter(program: &str, args: &[&str], input: &[u8]) -> Vec<u8> {
    let mut command = Command::new(program);
    let mut child =
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let output = std::thread::scope(|scope| {
        scope.spawn(move || stdin.write_all(input).unwrap());
        child.wait_with_output().unwrap()
    });
    assert!(output.status.success(), "{program}: {}", output.status);
    output.stdout
}
