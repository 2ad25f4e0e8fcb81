//! Creates encrypted backups of the cluster, and new clusters from a backup.

use age::{Encryptor, Recipient, x25519};
use fizz_cluster::{
    secrets::{Vault, WrappingKeys},
    state::WriterId,
};
use fizz_io::random;
use fizz_model::ClusterId;
use fizz_node::Refusal;
use fizz_wire::Backup;
use zeroize::Zeroizing;

use super::{ClusterAdmin, requests::new_cluster};
use crate::{
    backup::{Origin, RestoringNode, collect, restore},
    store::Store,
    tasks,
};

impl ClusterAdmin {
    /// Creates a backup of everything that users have created. It is a file in the format of age (age-encryption.org)
    /// that each of the recipients can decrypt. The plain text never leaves the daemon.
    pub(super) async fn create_backup(
        &self,
        recipients: Vec<x25519::Recipient>,
    ) -> Result<Vec<u8>, Refusal> {
        let view = self.view();
        if view.cluster.as_ref().is_some_and(|cluster| !cluster.ready) {
            let why = "this node has not synced with the other nodes since it started; try again in a moment, or use \
                 another node";
            return Err(Refusal::Conflict(why.to_owned()));
        }
        let cluster =
            self.store.cluster_name().map_err(|error| Refusal::Conflict(error.to_string()))?;
        let origin = Origin { cluster, now: self.clock.now().wall };
        let vault = self.vault.get().map_err(|error| Refusal::Conflict(error.to_string()))?;
        let cluster_keys = self.keys();
        let result = tasks::blocking(move || {
            let keys = WrappingKeys { cluster: &cluster_keys, locks: &view.lock_keys };
            let backup = collect(&view.state, &view.outcomes(), keys, &vault, origin)?;
            encrypt(&backup, &recipients)
                .map_err(|error| format!("can't encrypt the backup: {error}"))
        });
        result.await.map_err(|error| error.to_string()).flatten().map_err(Refusal::Conflict)
    }

    /// Creates a cluster with the content of a backup, or changes nothing. Takes effect when the node restarts.
    pub(super) async fn restore_cluster(
        &self,
        backup: Backup,
    ) -> Result<(ClusterId, Zeroizing<String>), Refusal> {
        self.require_no_cluster()?;
        self.require_no_deployments()?;
        let name = self.config.cluster.name.clone().unwrap_or_else(|| backup.cluster.clone());
        let identity = String::from_utf8_lossy(&backup.secrets_key.0).into_owned();
        let identity = Zeroizing::new(identity);
        let (credentials, secret) = new_cluster(name);
        let id = credentials.id;
        let restorer = RestoringNode {
            id: self.identity.id(),
            name: self.config.node.name.clone(),
            writer: WriterId(random::number()),
            now: self.clock.now().wall,
        };
        let data_dir = self.config.data_dir.clone();
        let result = tasks::blocking(move || {
            let invalid_backup = |why: String| format!("the backup can't be restored: {why}");
            let vault = Vault::new(&identity, &credentials.name);
            let vault = vault.map_err(|error| invalid_backup(error.to_string()))?;
            let updates = restore(&backup, &vault, &restorer).map_err(invalid_backup)?;
            let writer = restorer.writer;
            let result = Store::create_joined(&data_dir, &credentials, &identity, writer, &updates);
            result.map_err(|error| error.to_string())
        });
        result.await.map_err(|error| error.to_string()).flatten().map_err(Refusal::Conflict)?;
        Ok((id, secret))
    }
}

fn encrypt(backup: &Backup, recipients: &[x25519::Recipient]) -> Result<Vec<u8>, String> {
    let recipients = recipients.iter().map(|recipient| recipient as &dyn Recipient);
    let encryptor = Encryptor::with_recipients(recipients).map_err(|error| error.to_string())?;
    write_encrypted(backup, encryptor).map_err(|error| error.to_string())
}

fn write_encrypted(backup: &Backup, encryptor: Encryptor) -> std::io::Result<Vec<u8>> {
    let mut output = encryptor.wrap_output(vec![])?;
    serde_json::to_writer_pretty(&mut output, backup)?;
    output.finish()
}
