//! Deploys projects without a user: from their sources, and when a registry has a newer image
//! (`docs/protocol/delivery.md`). `fizz_node::sources` decides what is due, and which node does it.

mod attempts;
mod export;
mod failed_rollouts;
mod image_report;
mod image_updates;
mod job;
mod loader;
mod log;
mod plan;
mod polls;
mod repository;
mod sealed_values;
mod sops;
pub(crate) mod webhooks;
mod worker;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

pub(crate) use attempts::Attempts;
pub(crate) use failed_rollouts::FailedRollouts;
use fizz_api::{DaemonHandle, Deployer};
use fizz_cluster::state::{
    Change, RepositoryRecord, SOURCES, SealedSecret, SecretPath, SourceSecret,
};
use fizz_model::{ProjectName, ProjectSelector, WallTime, git::GitUrl};
use fizz_node::{RecordRequest, Request};
use fizz_runtime::Credentials;
use fizz_wire as wire;
use futures_util::future::BoxFuture;
pub(crate) use image_updates::ImageUpdates;
pub(crate) use polls::Polls;
use tokio::sync::{Notify, Semaphore};
pub use worker::run_loader;
use zeroize::Zeroizing;

use crate::{
    clock::Clock, containers::executor::Logins, node_handle::NodeHandle, services::Services,
    shared_vault::SharedVault,
};

/// How many plans this node computes at a time.
const PLANS_MAX: usize = 2;

/// What the duties and the API share.
pub(crate) struct Delivery {
    this: Weak<Self>,
    node: NodeHandle,
    vault: Arc<SharedVault>,
    clock: Clock,
    deployer: Deployer,
    logins: Logins,
    exports: export::Exports,
    logs: Mutex<BTreeMap<ProjectName, Arc<log::Log>>>,
    plans: Semaphore,
    /// The repositories whose webhooks have arrived, and the signal for that.
    pushed: (Mutex<BTreeSet<GitUrl>>, Notify),
}

/// Why an attempt has failed, in words for the user.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
enum Failure {
    /// The cause may pass by itself.
    Temporary(String),
    /// The same attempt would fail again.
    Permanent(String),
}

impl Failure {
    fn into_text(self) -> String {
        let (Self::Temporary(text) | Self::Permanent(text)) = self;
        text
    }
}

impl Delivery {
    pub(crate) fn new(services: &Services, backend: DaemonHandle) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            node: services.node.clone(),
            vault: Arc::clone(&services.vault),
            clock: services.clock,
            deployer: Deployer::new(backend),
            logins: Logins::new(services),
            exports: export::Exports::new(services.me),
            logs: Mutex::default(),
            plans: Semaphore::new(PLANS_MAX),
            pushed: Default::default(),
        })
    }

    fn now(&self) -> WallTime {
        self.clock.now().wall
    }

    /// Decrypts a secret of a source.
    fn open(&self, secret: SourceSecret) -> Result<Option<Zeroizing<String>>, String> {
        let opened = self.vault.open_stored(&self.node.view(), &SecretPath::Source(secret));
        let opened = opened.map_err(|error| error.to_string())?;
        Ok(opened.map(|bytes| Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned())))
    }

    /// Writes or removes a record that only duties change. They try again if it is refused.
    async fn write(&self, change: Change) {
        let request = RecordRequest { change, feature: SOURCES, check: polls::require_repository };
        if let Err(error) = self.node.request(Request::Record(Box::new(request))).await {
            tracing::warn!(%error, "can't record the result of a check");
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fizz_api::Delivery for Delivery {
    fn prepare_repository<'a>(
        &'a self,
        url: &'a GitUrl,
        token: Option<String>,
        host_keys: Vec<String>,
    ) -> BoxFuture<'a, Result<(RepositoryRecord, SealedSecret), String>> {
        Box::pin(repository::prepare(self, url, token, host_keys))
    }

    fn webhook_secret(&self, url: &GitUrl) -> Result<String, String> {
        Ok(self.keys(url)?.webhook_secret.clone())
    }

    fn plan<'a>(
        &'a self,
        project: &'a ProjectName,
        changes: wire::PlanSource,
    ) -> BoxFuture<'a, Result<wire::SourcePlan, String>> {
        Box::pin(
            async move { plan::plan(self, project, changes).await.map_err(Failure::into_text) },
        )
    }

    fn log(&self, project: &ProjectName, since: u64) -> Option<wire::SourceLog> {
        lock(&self.logs).get(project).map(|log| log.read(since))
    }

    fn check_images(&self, projects: ProjectSelector) -> BoxFuture<'_, Vec<wire::ImageStatus>> {
        Box::pin(image_report::report(self, projects))
    }

    fn registry_login<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Option<Credentials>> {
        Box::pin(self.logins.credentials(image))
    }
}
