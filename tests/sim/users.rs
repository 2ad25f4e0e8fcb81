//! Requests of users, and what happens when they are answered.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::{
    gossip::Epoch,
    state::{Change, SealedSecret, SecretPath, Write, WriterId},
};
use fizz_model::{NodeId, Random};
use fizz_node::{DeployRequest, DownRequest, Request};
use serde_json::json;

/// What a request is for, which determines what happens when it is answered.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    /// A user writes this key.
    Write { key: String },
    /// A member that fetches state is readmitted.
    Readmit {
        client: usize,
        run_id: u64,
        stream: u64,
        seen: Arc<fizz_cluster::state::VersionVector>,
    },
    /// A member tries to reconnect. `lockout` is what it still needs, once that is known.
    Reconnect { client: usize, run_id: u64, lockout: Option<fizz_node::Lockout> },
    /// A joining node is admitted.
    Admit { newcomer: usize, writer: WriterId },
    /// A member is removed from the cluster. `leaves`: whether it leaves by itself.
    Remove { node: usize, leaves: bool },
    /// A daemon pauses this container if it may.
    Pause(fizz_model::ContainerId),
    /// Nothing depends on the response.
    Other,
}

/// A request without a response so far.
#[derive(Clone, Debug)]
pub(crate) struct PendingRequest {
    pub(crate) purpose: Purpose,
    /// The write that resulted from it.
    pub(crate) write: Option<Write>,
    /// The epoch of a key that was stored for it. As the daemon does, the machine removes the key after a refusal.
    pub(crate) new_key: Option<Epoch>,
}

/// A secret of random bytes.
pub(crate) fn random_secret(random: &mut Random, bytes: usize) -> SealedSecret {
    // Age files begin like this. Secrets that are wrapped with the cluster's keys begin differently.
    let random = (0..bytes.div_ceil(8)).flat_map(|_| random.next_u64().to_be_bytes());
    let ciphertext = b"age-".iter().copied().chain(random).collect();
    SealedSecret { ciphertext, fingerprint: [0; 16] }
}

/// A random request of a user to a node, and the key that it writes.
pub(crate) fn random_request(me: NodeId, random: &mut Random) -> (Request, String) {
    let number = random.below(5);
    let path = SecretPath::Registry(format!("r{number}"));
    let name = format!("p{}", random.below(3));
    match random.below(12) {
        0..=3 => {
            let bytes = 8 + random.below(64);
            let key = format!("secret {path:?}");
            (Request::PutSecret(path, Some(random_secret(random, bytes))), key)
        }
        4 => {
            let bytes = 1_100 + random.below(4_000);
            let key = format!("secret {path:?}");
            (Request::PutSecret(path, Some(random_secret(random, bytes))), key)
        }
        5 | 6 => {
            let key = format!("secret {path:?}");
            (Request::PutSecret(path, None), key)
        }
        7 | 8 => {
            let value = Some(random.below(1_000).to_string());
            let labels = BTreeMap::from([(format!("l{number}"), value)]);
            (Request::SetLabels(labels), format!("node {me}"))
        }
        9 | 10 => {
            let length = if random.below(3) == 0 { 2_000 } else { 1 };
            let value = format!("{}", random.next_u64()).repeat(length / 20 + 1);
            let model = json!({
                "name": name,
                "services": {"web": {"image": "web", "environment": {"HUE": value}}},
                "networks": {"default": {"name": format!("{name}_default")}},
            });
            let request = DeployRequest { model, ..DeployRequest::default() };
            (Request::Deploy(Box::new(request)), format!("deployment {name}"))
        }
        _ => {
            let request = DownRequest {
                project: name.parse().unwrap(),
                services: vec![],
                volumes: false,
                images: None,
                grace: None,
            };
            (Request::Down(request), format!("deployment {name}"))
        }
    }
}

/// Whether a write changes a key.
pub(crate) fn changes_key(write: &Write, key: &str) -> bool {
    let change: &Change = &write.change;
    crate::write_history::key_of(change).0 == key
}
